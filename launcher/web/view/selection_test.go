package view_test

import (
	"fmt"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/internal/viewtest"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/web/view"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

func TestSelector(t *testing.T) {
	state := newState(t)
	sweep := &tasks.Sweep{Params: []tasks.Param{
		{Name: "T", Values: []string{"1", "https://me:hunter2@example.org/"}},
		{Name: "seed", Values: []string{"1", "2", "3"}},
	}}
	r := viewtest.NewRun(t, state, record.RunStarted{}, sweep)
	r.At(1, ended("lab", record.TaskEnded{Task: 1}, record.TaskEnded{Task: 2, Exit: 1}, record.TaskEnded{Task: 5, Exit: 1}))
	r.At(2, record.TasksCancelled{Numbers: []int{3}, Dropped: true})
	run := open(t, state, r.Name)

	for text, want := range map[string][]int{
		"2-4":              {2, 4},
		"T=1":              {1, 2},
		"T=1 state=failed": {2},
		"state=waiting":    {4, 6},
		"state=dropped":    {3},
	} {
		check(t, text, numbers(query(t, run, view.Query{Selector: strings.Fields(text)}).Rows), want)
	}
	check(t, "with a filter", numbers(query(t, run, view.Query{Selector: []string{"1-4"}, State: "failed"}).Rows), []int{2})

	for _, word := range []string{"", "7", "T=2", "state=odd"} {
		got := query(t, run, view.Query{Selector: []string{word}})
		if got.Matched != 0 || len(got.SelectorError) == 0 || strings.Contains(fmt.Sprint(got.SelectorError), "hunter2") {
			t.Errorf("%q: %d tasks and the error %v; want none, and an error without the password", word, got.Matched, got.SelectorError)
		}
	}
}

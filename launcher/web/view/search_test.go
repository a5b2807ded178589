package view_test

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/internal/viewtest"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/web/view"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

func TestSearch(t *testing.T) {
	state := newState(t)
	r := viewtest.NewRun(t, state, record.RunStarted{}, array(7))
	r.WriteFile("task-1/stdout", "Diverged in step 7\n")
	r.WriteFile("task-2/stderr", "DIVERGED\n")
	r.At(1, ended("lab",
		record.TaskEnded{Task: 1, Result: `{"epochs": 3, "loss": 0.17, "model": "Large"}`},
		record.TaskEnded{Task: 2, Exit: 1, Reason: "Disk full", Result: "step 7"},
		record.TaskEnded{Task: 3, Result: `{"epochs": 3, "loss": 7}`},
		record.TaskEnded{Task: 4, Result: "found 17 primes"}))
	run := open(t, state, r.Name)

	for text, want := range map[string][]int{"diverged": {1, 2}, "disk": {2}, "LARGE": {1}, "0.17": {1}, "7": {3, 4, 7}} {
		check(t, "search for "+text, numbers(query(t, run, view.Query{Text: text}).Rows), want)
	}
	check(t, "metrics, of which the constant one is last", query(t, run, view.Query{}).Metrics, []string{"loss", "epochs"})

	r.WriteFile("task-2/stderr", "")
	r.At(2, ended("lab", record.TaskEnded{Task: 2}))
	update(t, run)
	check(t, "search after another attempt", numbers(query(t, run, view.Query{Text: "diverged"}).Rows), []int{1})
}

func TestKilledRunLastsUntilItsHeartbeat(t *testing.T) {
	state := newState(t)
	r := viewtest.NewRun(t, state, record.RunStarted{}, array(1))
	r.Kill()
	if err := os.Chtimes(filepath.Join(r.Path, "heartbeat"), time.Time{}, r.Started.Add(7*time.Second)); err != nil {
		t.Fatal(err)
	}
	check(t, "seconds", open(t, state, r.Name).Overview(0).Seconds, 7)
}

func TestSearchReadsLimitedOutput(t *testing.T) {
	const count = 10_003
	state := newState(t)
	r := viewtest.NewRun(t, state, record.RunStarted{}, array(count))
	list := make([]record.TaskEnded, count)
	for i := range list {
		list[i].Task = i + 1
	}
	list[count-1].Exit = 1
	r.WriteFile("task-10003/stdout", "diverged\n")
	for part := range slices.Chunk(list, 1000) {
		r.At(1, ended("lab", part...))
	}

	page := query(t, open(t, state, r.Name), view.Query{Text: "diverged"})
	check(t, "the failed task, which is read first", numbers(page.Rows), []int{count})
	check(t, "tasks whose output was not read", page.Unsearched, 3)
}

func TestSearchKeepsLimitedBytes(t *testing.T) {
	const count = 1030 // with 32 kB each, 1,024 tasks reach the limit
	state := newState(t)
	r := viewtest.NewRun(t, state, record.RunStarted{}, array(count))
	text := strings.Repeat("x", 16<<10)
	list := make([]record.TaskEnded, count)
	for i := range list {
		list[i].Task = i + 1
		r.WriteFile(tasks.Name(i+1)+"/stdout", text)
		r.WriteFile(tasks.Name(i+1)+"/stderr", text)
	}
	r.At(1, ended("lab", list...))
	check(t, "tasks whose output was not read", query(t, open(t, state, r.Name), view.Query{Text: "x"}).Unsearched, 6)
}

func TestFilterOutdated(t *testing.T) {
	state := newState(t)
	sweep := array(2)
	r := viewtest.NewRun(t, state, record.RunStarted{}, sweep)
	dir, err := results.Open(&record.Out{Path: r.Out}, sweep)
	if err != nil {
		t.Fatal(err)
	}
	err = dir.Set(map[int]tasks.Row{0: {State: tasks.Done, Run: r.Name}, 1: {State: tasks.Done, Run: r.Name, Outdated: "sim"}})
	if err := errors.Join(err, dir.Close()); err != nil {
		t.Fatal(err)
	}
	r.At(1, ended("lab", record.TaskEnded{Task: 1}, record.TaskEnded{Task: 2}))
	r.End(2, record.OutcomeOK)

	page := query(t, open(t, state, r.Name), view.Query{State: "outdated"})
	check(t, "tasks", numbers(page.Rows), []int{2})
	check(t, "count", page.Outdated, 1)
}

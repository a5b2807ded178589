package view_test

import (
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/internal/viewtest"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/web/view"
)

func TestCancelledAndDroppedTasks(t *testing.T) {
	state := newState(t)
	r := viewtest.NewRun(t, state, record.RunStarted{}, array(6))
	r.At(1, ended("lab", record.TaskEnded{Task: 1}, record.TaskEnded{Task: 2}, record.TaskEnded{Task: 3, Exit: 1}))
	r.At(2, record.TasksCancelled{Numbers: []int{3, 4, 5}, Failed: 1})
	r.At(3, record.TasksCancelled{Numbers: []int{2, 5}, Dropped: true, Done: 1, Cancelled: 1})
	run := open(t, state, r.Name)

	o := run.Overview(0)
	check(t, "total, done, failed and cancelled", []int{o.Total, o.Done, o.Failed, o.Cancelled}, []int{4, 1, 0, 2})
	check(t, "all tasks", numbers(query(t, run, view.Query{}).Rows), []int{1, 3, 4, 6})
	check(t, "cancelled tasks", numbers(query(t, run, view.Query{State: "cancelled"}).Rows), []int{3, 4})
}

package sweep

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/internal/failure"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner/follow"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// Tasks with the longest results become events that readers accept.
func TestSplitEnded(t *testing.T) {
	whole := record.TasksEnded{Site: "a", Host: "b"}
	result := strings.Repeat("<", tasks.MaxObject)
	for i := range wire.MaxEnded / 8 {
		whole.Tasks = append(whole.Tasks, record.TaskEnded{Task: i, Result: result})
	}
	next := 0
	for _, part := range splitEnded(whole) {
		line, err := json.Marshal(part)
		if err != nil || len(line) > 4<<20 || part.Site != "a" || part.Host != "b" {
			t.Fatalf("event of %d bytes from %q, %q: %v", len(line), part.Site, part.Host, err)
		}
		for _, task := range part.Tasks {
			if task.Task != next {
				t.Fatalf("got task %d, want %d", task.Task, next)
			}
			next++
		}
	}
	if next != len(whole.Tasks) {
		t.Errorf("got %d tasks, want %d", next, len(whole.Tasks))
	}
}

// A pilot may delete its bundle only after the files are synced and the rows are written.
func TestCommitOrder(t *testing.T) {
	job := newSweep(t)
	job.HideTaskOutput = true
	o := open(t, job)
	defer o.Close(ignore)

	var steps []string
	var events []record.EventData
	r := &recorder{
		job:      job,
		table:    o.table,
		pass:     o.pass,
		take:     func(core.TasksDone) *bundle { return nil },
		follower: follow.New(follow.Config{}),
		diagnose: failure.NewExplainer(failure.Job{}).Explain,
		origin:   time.Now,
		sync:     func(...string) error { steps = append(steps, "sync"); return nil },
		setRows:  func(rows map[int]tasks.Row) { steps = append(steps, "rows"); must(t, o.table.dir.Set(rows)) },
		release:  func([]core.TasksDone) { steps = append(steps, "release") },
		emit:     func(e record.EventData) { steps, events = append(steps, "event"), append(events, e) },
		failed:   make(map[int]bool),
	}

	exited := wire.Exit{Reason: wire.ExitProgram}
	ended := []wire.TaskEnd{
		{Index: 0, Exit: exited},
		{Index: 1, Exit: wire.Exit{Reason: wire.ExitProgram, Signal: 9}},
		{Index: 2, Exit: exited, Missing: 1},
	}
	r.commit(t.Context(), []core.TasksDone{{Bundle: wire.Bundle{Ended: ended[:1]}}, {Bundle: wire.Bundle{Ended: ended[1:]}}})
	if want := []string{"sync", "rows", "release", "event", "event"}; !slices.Equal(steps, want) {
		t.Errorf("got the steps %q, want %q", steps, want)
	}
	for index, want := range []tasks.Row{{State: tasks.Done}, {State: tasks.Failed, Exit: exitKilled}, {State: tasks.Failed, Exit: record.ExitSites}} {
		if got := o.table.dir.Row(index); got.State != want.State || got.Exit != want.Exit {
			t.Errorf("index %d: got the row %+v, want %+v", index, got, want)
		}
	}

	events = nil
	r.requeue(core.TasksRequeued{Ended: ended})
	if got := events[0].(record.TasksRequeued); got.Done != 1 || got.Failed != 2 || o.table.dir.Count(tasks.Waiting) != 3 {
		t.Errorf("got the event %+v and %d waiting tasks, want 1 done and 2 failed tasks to wait again", got, o.table.dir.Count(tasks.Waiting))
	}
}

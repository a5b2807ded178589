package sweep

import (
	"context"
	"encoding/json"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/internal/checkpoints"
	"github.com/zorilla-grid/zorilla/launcher/internal/disktest"
	"github.com/zorilla-grid/zorilla/launcher/internal/failure"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner/follow"
	"github.com/zorilla-grid/zorilla/launcher/sites"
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
		diagnose: failure.NewExplainer(failure.Job{}).ExplainOutputs,
		origin:   time.Now,
		sync:     func(...string) error { steps = append(steps, "sync"); return nil },
		setRows:  func(rows map[int]tasks.Row) error { steps = append(steps, "rows"); return o.table.dir.Set(rows) },
		release:  func([]core.TasksDone, []bool) { steps = append(steps, "release") },
		emit: func(e record.EventData) {
			steps = append(steps, "event")
			events = append(events, e)
		},
		failed: make(map[int]bool),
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

// A task that has failed, or whose results were not delivered, may run again, and then needs its checkpoint.
func TestCommitRemovesOnlyCheckpointsOfDoneTasks(t *testing.T) {
	const done, failed, undelivered = 0, 1, 2
	job := newSweep(t)
	job.HideTaskOutput = true
	o := open(t, job)
	defer o.Close(ignore)

	out, err := os.OpenRoot(t.TempDir())
	must(t, err)
	defer out.Close()
	disktest.Write(t, out.Name(), map[string]string{"checkpoints/task-0/a": "", "checkpoints/task-1/a": "", "checkpoints/task-2/a": ""})
	follower := follow.New(follow.Config{})
	follower.Checkpoints = checkpoints.New(t.Context(), checkpoints.Config{
		Sites:   func() []*sites.Site { return nil },
		Tasks:   3,
		Out:     out,
		Name:    func(index uint32) string { return fmt.Sprint("task-", index) },
		Emit:    func(record.EventData) {},
		Peers:   func(context.Context) []wire.Peer { return nil },
		Earlier: &checkpoints.Earlier{Index: func(number int) int { return number }, Done: func(uint32) bool { return false }},
	})

	r := &recorder{
		job:   job,
		table: o.table,
		pass:  o.pass,
		take: func(e core.TasksDone) *bundle {
			if e.Bundle.Ended[0].Index == undelivered {
				return &bundle{undelivered: new(record.Undelivered)}
			}
			return nil
		},
		undelivered: new(undeliveredTasks),
		follower:    follower,
		diagnose:    failure.NewExplainer(failure.Job{}).ExplainOutputs,
		origin:      time.Now,
		sync:        func(...string) error { return nil },
		setRows:     func(map[int]tasks.Row) error { return nil },
		release:     func([]core.TasksDone, []bool) {},
		emit:        func(record.EventData) {},
		failed:      make(map[int]bool),
	}
	ended := []wire.TaskEnd{
		{Index: done, Exit: wire.Exit{Reason: wire.ExitProgram}},
		{Index: failed, Exit: wire.Exit{Reason: wire.ExitProgram, Signal: 9}},
		{Index: undelivered, Exit: wire.Exit{Reason: wire.ExitProgram}},
	}
	r.commit(t.Context(), []core.TasksDone{{Bundle: wire.Bundle{Ended: ended[:undelivered]}}, {Bundle: wire.Bundle{Ended: ended[undelivered:]}}})
	follower.Checkpoints.Close(t.Context())

	got, err := fs.Glob(out.FS(), "checkpoints/*")
	must(t, err)
	if want := []string{"checkpoints/task-1", "checkpoints/task-2"}; !slices.Equal(got, want) {
		t.Errorf("got the checkpoints %q, want %q", got, want)
	}
}

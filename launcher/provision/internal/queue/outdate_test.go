package queue_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/provision/internal/queue"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func TestOutdatedJobsAreReplacedUnlessTheyWork(t *testing.T) {
	q := queue.New(queue.Limits{Pilots: 2, Deaths: 3, Hold: time.Hour, Join: time.Minute})
	now := time.Unix(1e9, 0)
	pilot := wire.NodeID{1}
	replaced := func(id gat.JobID) {
		t.Helper()
		if d := q.Next(now); !slices.Equal(d.Cancel, []gat.JobID{id}) || d.Submit != 1 {
			t.Fatalf("got %+v, want job %s replaced", d, id)
		}
		q.Submitted(now, []gat.JobID{"after-" + id}, 1)
	}
	q.Next(now)
	q.Submitted(now, []gat.JobID{"works", "waits"}, 1)
	q.Up(now, "works", pilot, 1)
	q.Outdate()
	replaced("waits")
	q.Down(now, pilot, queue.Lost)
	replaced("works")
}

// An excused job is left in the queue. It is still cancelled if it runs and its pilot never joins.
func TestExcusedJobThatHangsIsCancelled(t *testing.T) {
	q := queue.New(queue.Limits{Pilots: 1, Hold: time.Hour, Join: time.Minute})
	now := time.Unix(1e9, 0)
	q.Next(now)
	q.Submitted(now, []gat.JobID{"hangs"}, 1)
	q.Excuse()
	if d := q.Next(now); len(d.Cancel) > 0 {
		t.Errorf("got %+v, want no cancellation yet", d)
	}

	q.UpdateStatus(now, gat.JobStatus{ID: "hangs", State: gat.Running})
	now = now.Add(time.Hour)
	q.Next(now)
	q.Fail(now, "hangs", errors.New("late"))
	if d := q.Next(now); !slices.Equal(d.Cancel, []gat.JobID{"hangs"}) {
		t.Errorf("got %+v, want the job cancelled", d)
	}
}

// Two pilots were given up during an outage. One returns when that ends, and may have begun a task.
func TestReturningPilotKeepsItsJob(t *testing.T) {
	x := begin(t, queue.Limits{Pilots: 2})
	ids := x.submit(2)
	for i, id := range ids {
		x.Up(x.now, id, node(byte(i)), 1)
	}

	x.pass(time.Hour)
	for i := range ids {
		x.OutdateJobOf(node(byte(i)), x.now.Add(time.Minute))
		x.Down(x.now, node(byte(i)), queue.Lost)
	}
	if d := x.Next(x.now); len(d.Cancel) > 0 || !d.Next.Equal(x.now.Add(time.Minute)) {
		t.Errorf("got %+v, want no cancellation for a minute", d)
	}

	if isRerun := x.Up(x.now, ids[0], node(0), 1); isRerun {
		t.Error("the return of a pilot counts as a rerun of its job")
	}
	if d := x.pass(time.Minute).next(); !slices.Equal(d.Cancel, ids[1:]) || len(d.Losses) > 0 {
		t.Errorf("got %+v, want only the cancellation of job %s", d, ids[1])
	}
}

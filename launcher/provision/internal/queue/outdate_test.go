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

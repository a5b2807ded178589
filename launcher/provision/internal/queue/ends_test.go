package queue_test

import (
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/provision/internal/queue"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func beginAsking(t *testing.T, pilots int) *trial {
	return begin(t, queue.Limits{Pilots: pilots, Reason: 2 * time.Minute})
}

// lose lets the pilot of a job connect, and die a second later. Nothing happens until the scheduler has answered.
func (x *trial) lose(id gat.JobID) {
	x.Helper()
	x.Up(x.now, id, node(1), 1)
	x.pass(time.Second).Down(x.now, node(1), queue.Lost)
	x.pass(time.Minute).want(queue.Actions{})
	if !x.MayGrow() {
		x.Error("the site seems exhausted while it waits for the scheduler")
	}
}

func TestEvictedPilotsAreReplacedAtOnce(t *testing.T) {
	x := beginAsking(t, 1)
	id := x.submit(1)[0]
	for i := range 30 {
		x.lose(id)
		st := []gat.JobStatus{
			{State: gat.Failed, Eviction: gat.Preempted},
			{State: gat.Failed, Eviction: gat.NodeFailed},
			{State: gat.Queued},
		}[i%3]
		st.ID = id
		x.UpdateStatus(x.now, st)

		want := queue.Actions{Submit: 1, Losses: []queue.JobLoss{{JobStatus: x.Status(id), Pilots: []wire.NodeID{node(1)}}}}
		x.want(want)
		x.Submitted(x.now, []gat.JobID{id + "+"}, 1)
		if st.State == gat.Queued { // only now, because the submission could have failed
			x.want(queue.Actions{Cancel: []gat.JobID{id}})
		}
		id += "+"
	}
}

func TestLostPilotIsReplacedWithoutReason(t *testing.T) {
	x := beginAsking(t, 1)
	x.lose(x.submit(1)[0])
	x.pass(time.Minute).submit(1)
}

func TestOnlySiteThatNeverWorkedIsGivenUp(t *testing.T) {
	for name, worked := range map[string]bool{"worked": true, "never worked": false} {
		t.Run(name, func(t *testing.T) {
			x := beginAsking(t, 1)
			if worked {
				x.Ends.Progress()
			}
			for range 4 {
				id := x.pass(time.Minute).submit(1)[0]
				x.lose(id)
				x.UpdateStatus(x.now, gat.JobStatus{ID: id, State: gat.Failed, Reason: "out of scratch"})
				if x.next().Submit > 0 {
					x.Postpone(x.now)
				}
			}

			err := x.Err()
			if (err == nil) != worked || (err != nil && !strings.Contains(err.Error(), "out of scratch")) {
				t.Errorf("the error is %v", err)
			}
		})
	}
}

func TestCancelledJobIsNotReplaced(t *testing.T) {
	x := beginAsking(t, 2)
	ids := x.submit(2)
	x.lose(ids[0])
	x.setStatus(gat.Cancelled, "", ids[0])
	x.want(queue.Actions{Revoked: ids[:1]})
	x.pass(time.Hour).want(queue.Actions{})
	if x.Err() != nil || x.Wanted() != 1 {
		t.Errorf("the error is %v, and %d pilots are wanted; want one pilot", x.Err(), x.Wanted())
	}

	x.setStatus(gat.Cancelled, "", ids[1])
	if !errors.Is(x.Err(), queue.ErrRevoked) || x.MayGrow() {
		t.Errorf("the error is %v after the last job was cancelled", x.Err())
	}
}

// The site has fewer jobs than it wants, because of a limit. A cancellation does not make room for the next job.
func TestCancellationFreesNoPlace(t *testing.T) {
	x := beginAsking(t, 20)
	x.next()
	ids := []gat.JobID{"a", "b", "c"}
	x.Submitted(x.now, ids, 1)
	x.setStatus(gat.Cancelled, "", ids[0])
	if d := x.pass(time.Hour).next(); d.Submit > 0 || x.Wanted() != 2 {
		t.Errorf("%d pilots are submitted and %d are wanted; want 0 and 2", d.Submit, x.Wanted())
	}
}

// A job that was still queued long after a takeover cannot have been cancelled by the previous hub.
func TestCancellationCountsAfterTakeover(t *testing.T) {
	x := beginAsking(t, 2)
	ids := x.submit(2)
	x.Ends.Unwatch()
	x.Ends.Watch(x.now, false)
	x.pass(10 * time.Minute).next()
	x.setStatus(gat.Cancelled, "", ids[0])
	x.want(queue.Actions{Revoked: ids[:1]})
}

func TestOwnCancellationsDoNotCount(t *testing.T) {
	x := beginAsking(t, 3)
	ids := x.submit(3)
	x.Drop(ids[:1])
	x.setStatus(gat.Cancelled, "", ids[0])

	x.Ends.Unwatch()
	x.setStatus(gat.Cancelled, "", ids[1:]...)
	x.Ends.Revoke(ids[:1])
	x.submit(3)

	x.Ends.Revoke(ids[2:]) // the hub has not cancelled this one
	if x.Wanted() != 2 {
		t.Errorf("%d pilots are wanted, want 2", x.Wanted())
	}
}

// A single job kills each of its pilots after an hour.
func TestJobThatKillsItsPilotsFails(t *testing.T) {
	x := begin(t, queue.Limits{Pilots: 1, Strict: true})
	for range 4 {
		id := x.pass(time.Minute).submit(1)[0]
		x.Up(x.now, id, node(1), 1)
		x.pass(time.Hour).Down(x.now, node(1), queue.Lost)
		if x.next().Submit > 0 {
			x.Postpone(x.now)
		}
	}
	if x.Err() == nil {
		t.Error("the site still replaces the job's pilots")
	}
}

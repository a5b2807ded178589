package queue_test

import (
	"errors"
	"math"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/provision/internal/queue"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// sleep lets d pass unobserved, and checks that the queue then decides nothing.
func (x *trial) sleep(d time.Duration) {
	x.Helper()
	x.Slept(x.now)
	x.pass(d).want(queue.Actions{})
	if !x.MayGrow() {
		x.Errorf("the queue cannot grow after a sleep: %v", x.Err())
	}
}

// resume passes a listing with one state for each job, and resumes the queue.
func (x *trial) resume(ids []gat.JobID, states ...gat.State) {
	x.Helper()
	var listing []gat.JobStatus
	for i, id := range ids {
		listing = append(listing, gat.JobStatus{ID: id, State: states[i]})
	}
	x.Listed(x.now, listing)
	x.want(queue.Actions{})
	x.Resume(x.now)
}

func (x *trial) wantSpent(want time.Duration, estimated bool) {
	x.Helper()
	if got := x.Spent(x.now); got != want || x.Meter.Estimated() != estimated {
		x.Errorf("spent %v, estimated %v; want %v, %v", got, x.Meter.Estimated(), want, estimated)
	}
}

func TestHeldJobAfterSleep(t *testing.T) {
	for state, fails := range map[gat.State]bool{gat.Held: true, gat.Queued: false, gat.Running: false, gat.Done: false, gat.Unknown: false} {
		t.Run(state.String(), func(t *testing.T) {
			x := begin(t, queue.Limits{Pilots: 1})
			ids := x.submit(1)
			x.setStatus(gat.Held, "", ids...)
			x.sleep(12 * time.Minute)
			x.resume(ids, state)

			x.next()
			if failed := x.Err() != nil; failed != fails {
				t.Errorf("Err() = %v, want an error = %v", x.Err(), fails)
			}
		})
	}
}

func TestJoinTimeoutRestartsAfterSleep(t *testing.T) {
	x := begin(t, queue.Limits{Pilots: 1})
	ids := x.submit(1)
	x.setStatus(gat.Running, "", ids...)
	x.sleep(time.Hour)
	x.resume(ids, gat.Running)

	x.pass(59 * time.Second).want(queue.Actions{})
	x.pass(2 * time.Second).want(queue.Actions{Late: ids})
}

// Jobs that ended during a sleep may have done the work, so they are not failures. That includes a job whose
// end the scheduler reports only later.
func TestJobsThatEndDuringSleep(t *testing.T) {
	x := begin(t, queue.Limits{Pilots: 3})
	ids := x.submit(3)
	x.sleep(time.Hour)
	x.resume(ids, gat.Done, gat.Done, gat.Unknown)
	x.submit(2)

	x.pass(5*time.Minute).setStatus(gat.Failed, "", ids[2])
	x.submit(1)
	x.pass(time.Hour).want(queue.Actions{})
}

func TestHubsReplacementIsNotSubmittedAgain(t *testing.T) {
	x := begin(t, queue.Limits{Pilots: 1})
	ids := x.submit(1)
	x.Up(x.now, ids[0], node(1), 1)
	x.sleep(time.Hour)

	x.Down(x.now, node(1), queue.Expired)
	x.want(queue.Actions{})
	x.Adopt(x.now, []gat.JobID{"hub"}, false)
	x.resume(ids, gat.Done)
	x.want(queue.Actions{})
}

func TestSleepDoesNotCountAsRejection(t *testing.T) {
	x := begin(t, queue.Limits{Pilots: 1})
	x.want(queue.Actions{Submit: 1})
	x.Refused(x.now, errors.New("busy"), false)
	x.sleep(time.Hour)
	x.resume(nil)

	x.want(queue.Actions{Submit: 1})
	x.Refused(x.now, errors.New("busy"), false)
	if err := x.Err(); err != nil {
		t.Error(err)
	}
}

// A pilot that left early in a long sleep does not use up the limit.
func TestHubCountsSleep(t *testing.T) {
	x := begin(t, queue.Limits{Pilots: 1, Cores: 4, CoreTime: 2 * time.Hour})
	ids := x.submit(1)
	x.Up(x.now, ids[0], node(1), 2)
	began := x.pass(time.Minute).now
	x.sleep(5 * time.Hour)
	x.sleep(5 * time.Hour)
	if since, ok := x.Meter.Uncounted(); !ok || !since.Equal(began) {
		t.Errorf("Uncounted() = %v, %v; want the start of the first sleep", since, ok)
	}

	x.Count(x.now, wire.PilotUsage{PilotSeconds: 600, CoreSeconds: 1200})
	x.Count(x.now, wire.PilotUsage{PilotSeconds: 600, CoreSeconds: 1200}) // a second answer adds nothing
	x.resume(ids, gat.Running)
	x.pass(time.Minute).want(queue.Actions{})
	x.wantSpent(4*(1+10+1)*time.Minute, false)

	x.sleep(time.Minute)
	x.Count(x.now, wire.PilotUsage{PilotSeconds: math.MaxUint64})
	x.resume(ids, gat.Running)
	x.want(queue.Actions{Drain: true})
}

func TestEstimateOfSleep(t *testing.T) {
	x := begin(t, queue.Limits{Pilots: 4, Cores: 2})
	ids := x.submit(4)
	x.sleep(time.Hour)
	x.resume(ids, gat.Queued, gat.Queued, gat.Held, gat.Queued)
	x.Estimate(x.now, 0)
	x.wantSpent(0, false)

	x.sleep(10 * time.Hour)
	x.Adopt(x.now, []gat.JobID{"hub"}, false)
	x.resume(append(ids, "hub"), gat.Done, gat.Running, gat.Queued, gat.Unknown, gat.Running)
	x.Estimate(x.now, 3*time.Hour)
	x.wantSpent(4*2*3*time.Hour, true)
}

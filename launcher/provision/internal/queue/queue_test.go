package queue_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/launcher/provision/internal/queue"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A trial is a queue with a clock that the test advances.
type trial struct {
	*testing.T
	*queue.Queue
	now time.Time
	ids int
}

func begin(t *testing.T, l queue.Limits) *trial {
	t.Parallel()
	if l.Hold == 0 {
		l.Hold = 10 * time.Minute
	}
	l.Deaths = 3
	if l.Join == 0 {
		l.Join = time.Minute
	}
	return &trial{T: t, Queue: queue.New(l), now: time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)}
}

func (x *trial) pass(d time.Duration) *trial { x.now = x.now.Add(d); return x }

// next returns the actions that are due now, without the time of the next call.
func (x *trial) next() queue.Actions {
	d := x.Next(x.now)
	d.Next = time.Time{}
	return d
}

func (x *trial) want(want queue.Actions) {
	x.Helper()
	if diff := cmp.Diff(want, x.next()); diff != "" {
		x.Errorf("actions (-want +got):\n%s", diff)
	}
}

// submit checks that a submission of n pilots is due, and records one job for each pilot.
func (x *trial) submit(n int) (ids []gat.JobID) {
	x.Helper()
	x.want(queue.Actions{Submit: n})
	for range n {
		x.ids++
		ids = append(ids, gat.JobID(fmt.Sprint(x.ids)))
	}
	x.Submitted(x.now, ids, 1)
	x.want(queue.Actions{})
	return ids
}

func (x *trial) setStatus(s gat.State, reason string, ids ...gat.JobID) {
	for _, id := range ids {
		x.UpdateStatus(x.now, gat.JobStatus{ID: id, State: s, Exit: 0, Reason: reason})
	}
}

func node(n byte) wire.NodeID { return wire.NodeID{n} }

// Until a pilot connects, Counts reports why none has: a rejected submission, an unlisted job, or a failed
// job.
func TestCountsReportWhyNoPilotConnects(t *testing.T) {
	x := begin(t, queue.Limits{Pilots: 1, Hold: time.Hour})
	wantReason := func(want string) {
		t.Helper()
		if c := x.Counts(); !strings.Contains(c.Reason, want) || (want == "" && c.Reason != "") {
			t.Errorf("the reason is %q, want %q", c.Reason, want)
		}
	}
	x.want(queue.Actions{Submit: 1})
	x.Refused(x.now, errors.New("no account"), false)
	wantReason("no account")
	ids := x.pass(time.Hour).submit(1)
	wantReason("no account")
	x.setStatus(gat.Unknown, "", ids...)
	golden.Check(t, "unlisted job", x.Counts().Reason)
	x.setStatus(gat.Queued, "Priority", ids...)
	wantReason("Priority")
	x.setStatus(gat.Failed, "", ids...)
	x.pass(time.Hour).want(queue.Actions{Ended: ids})
	x.Fail(x.now, ids[0], errors.New("setup command failed"))
	wantReason("setup command failed")
	ids = x.pass(time.Hour).submit(1)
	x.Up(x.now, ids[0], node(1), 1)
	wantReason("")
}

// If the scheduler's job limit rejects an array of five, the queue submits as many jobs as the limit
// allows and retries the rest indefinitely.
func TestJobLimitReducesSubmissions(t *testing.T) {
	x := begin(t, queue.Limits{Pilots: 5, Hold: time.Minute})
	allowed := 3
	submitted := 0
	tries := 0
	for range 200 {
		if submitted == 5 {
			break
		}
		d := x.Next(x.now)
		if len(d.Cancel) > 0 {
			t.Fatalf("jobs %v were cancelled, want none", d.Cancel)
		}
		switch {
		case d.Submit == 0:
			if d.Next.IsZero() {
				t.Fatalf("the queue stopped retrying with %d pilots submitted", submitted)
			}
			x.now = d.Next
		case submitted+d.Submit > allowed:
			tries++
			x.Refused(x.now, errors.New("would exceed the limit"), false)
		default:
			var ids []gat.JobID
			for range d.Submit {
				submitted++
				ids = append(ids, gat.JobID(fmt.Sprint(submitted)))
			}
			x.Submitted(x.now, ids, 1)
			x.setStatus(gat.Queued, "", ids...)
		}
		if submitted == 3 && tries > 20 {
			allowed = 5 // other jobs have ended
		}
	}
	if submitted != 5 || x.Err() != nil {
		t.Errorf("%d pilots, error %v; want all 5", submitted, x.Err())
	}
}

// A queued job is never late, and a job that the scheduler does not list is not considered dead.
func TestQueuedJobIsNeverLate(t *testing.T) {
	x := begin(t, queue.Limits{Pilots: 2})
	began := x.now
	ids := x.submit(2)
	x.setStatus(gat.Queued, "Priority", ids...)
	x.pass(300 * time.Hour).want(queue.Actions{})
	if diff := cmp.Diff(queue.Counts{Queued: 2, Reason: "Priority", Since: began}, x.Counts()); diff != "" {
		t.Errorf("(-want +got):\n%s", diff)
	}
	x.Up(x.now, ids[0], node(1), 4)
	x.setStatus(gat.Unknown, "", ids...)
	x.UpdateStatus(x.now, gat.JobStatus{ID: ids[0], State: gat.Failed, Exit: -1, Reason: "no record"})
	x.pass(time.Hour).want(queue.Actions{})
	if c := x.Counts(); c.Up != 1 || c.Queued != 1 || !x.MayGrow() {
		t.Errorf("%+v, may grow %v; want one up and one queued", c, x.MayGrow())
	}
	if diff := cmp.Diff(ids, x.Unfinished()); diff != "" {
		t.Errorf("unfinished (-want +got):\n%s", diff)
	}
}

// A pilot has a minute to connect after its job starts. The time restarts when a suspended job resumes.
func TestJoin(t *testing.T) {
	x := begin(t, queue.Limits{Pilots: 1})
	ids := x.submit(1)
	x.pass(time.Hour).setStatus(gat.Running, "", ids...)
	x.pass(50*time.Second).setStatus(gat.Running, "suspended", ids...)
	x.pass(time.Hour).want(queue.Actions{})
	x.setStatus(gat.Running, "", ids...)
	x.pass(59 * time.Second).want(queue.Actions{})
	x.pass(2 * time.Second).want(queue.Actions{Late: ids})
	x.want(queue.Actions{}) // a late job is reported only once
	x.Fail(x.now, ids[0], errors.New("no call"))
	x.want(queue.Actions{Cancel: ids, Submit: 1})
}

// A job is reported as slow at regular intervals, until it is late.
func TestSlowJoin(t *testing.T) {
	x := begin(t, queue.Limits{Pilots: 2, Slow: time.Minute, Join: 3 * time.Minute})
	ids := x.submit(2)
	x.setStatus(gat.Running, "", ids...)
	x.pass(59 * time.Second).want(queue.Actions{})
	x.pass(2 * time.Second).want(queue.Actions{Slow: ids})
	x.pass(59 * time.Second).want(queue.Actions{})
	x.Up(x.now, ids[0], node(1), 1)
	x.pass(2 * time.Second).want(queue.Actions{Slow: ids[1:]})
	x.pass(time.Minute).want(queue.Actions{Late: ids[1:]})
}

// The queue gives up after three consecutive jobs without a pilot, unless another pilot is connected.
func TestFailedStarts(t *testing.T) {
	x := begin(t, queue.Limits{Pilots: 4})
	ids := x.submit(4)
	x.setStatus(gat.Failed, "", ids[:3]...)
	x.want(queue.Actions{})
	x.pass(11 * time.Second).want(queue.Actions{Ended: ids[:3]})
	for _, id := range ids[:3] {
		x.Fail(x.now, id, errors.New("command not found"))
	}
	x.want(queue.Actions{Cancel: ids[3:]})
	if err := x.Err(); err == nil || !strings.Contains(err.Error(), "command not found") {
		t.Errorf("Err() = %v, want the last failure", err)
	}
	if x.MayGrow() {
		t.Error("MayGrow() = true after the queue gave up")
	}
}

// A site that has had a pilot is never given up for jobs that produce none. They are replaced ever more slowly.
func TestFailedStartsWhileAPilotIsUp(t *testing.T) {
	x := begin(t, queue.Limits{Pilots: 4})
	ids := x.submit(4)
	x.Up(x.now, ids[3], node(1), 1)

	ids = ids[:3]
	for _, delay := range []time.Duration{0, 2, 4, 8, 16, 32} {
		x.setStatus(gat.Failed, "", ids...)
		x.pass(11 * time.Second).want(queue.Actions{Ended: ids})
		for _, id := range ids {
			x.Fail(x.now, id, errors.New("broken node"))
		}
		if delay > 0 {
			x.pass((delay - 1) * time.Second).want(queue.Actions{})
			x.pass(time.Second)
		}
		ids = x.submit(3)
	}
}

// The queue gives up when a job is held for too long, and its error contains the scheduler's reason.
func TestHeld(t *testing.T) {
	x := begin(t, queue.Limits{Pilots: 2, Hold: time.Minute})
	ids := x.submit(2)
	x.pass(time.Hour).setStatus(gat.Held, "PartitionNodeLimit", ids[1])
	x.pass(30*time.Second).setStatus(gat.Queued, "", ids[1]) // released
	x.pass(30*time.Second).setStatus(gat.Held, "PartitionNodeLimit", ids[1])
	if c := x.Counts(); c.Queued != 2 || c.Held != 1 || c.Reason != "PartitionNodeLimit" {
		t.Errorf("counts %+v, want one of two held, with the reason", c)
	}
	x.pass(59 * time.Second).want(queue.Actions{})
	x.pass(time.Second).want(queue.Actions{Cancel: ids})
	if err := x.Err(); err == nil || !strings.Contains(err.Error(), "PartitionNodeLimit") {
		t.Errorf("Err() = %v, want the scheduler's reason", err)
	}
}

// A job that is held for another cause than its size is not replaced by a smaller one, and the error has the scheduler's hint.
func TestHeldWithHint(t *testing.T) {
	const advice = "--set account=NAME"
	x := begin(t, queue.Limits{Pilots: 1, Hold: time.Minute})
	ids := x.submit(1)
	x.UpdateStatus(x.now, gat.JobStatus{ID: ids[0], State: gat.Held, Exit: -1, Hint: advice})
	x.want(queue.Actions{})
	x.pass(time.Minute).want(queue.Actions{Cancel: ids})
	if err := x.Err(); err == nil || !strings.Contains(err.Error(), advice) {
		t.Errorf("Err() = %v, want the hint %q", err, advice)
	}
}

func TestRefused(t *testing.T) {
	down := errors.New("unable to contact slurm controller")
	x := begin(t, queue.Limits{Pilots: 2})
	began := x.now
	for n := range queue.MaxRefused {
		x.want(queue.Actions{Submit: max(1, 2-n)})
		x.want(queue.Actions{}) // only one submission is in progress at a time
		x.Refused(x.now, down, false)
		if n < queue.MaxRefused-1 {
			at := x.Next(x.now).Next
			if wait := at.Sub(x.now); wait < 2*time.Second || wait > time.Minute {
				t.Errorf("the delay is %v after refusal %d, want 2s to 1m", wait, n+1)
			}
			x.now = at
		}
	}
	x.want(queue.Actions{})
	if !errors.Is(x.Err(), down) {
		t.Errorf("Err() = %v, want %v", x.Err(), down)
	}
	if d := x.now.Sub(began); d > 10*time.Minute {
		t.Errorf("the queue gave up after %v, want at most 10m", d)
	}
}

func TestPermanentRefusal(t *testing.T) {
	x := begin(t, queue.Limits{Pilots: 2})
	x.want(queue.Actions{Submit: 2})
	x.Submitted(x.now, []gat.JobID{"1"}, 1)
	x.Refused(x.now, errors.New("invalid partition"), true)
	x.want(queue.Actions{Cancel: []gat.JobID{"1"}})
	if x.Err() == nil || x.MayGrow() {
		t.Errorf("Err() = %v, MayGrow() = %v; want an error and false", x.Err(), x.MayGrow())
	}
}

// Queued jobs are cancelled shortly after the application has all its workers, and submitted again when it
// needs more.
func TestSurplus(t *testing.T) {
	x := begin(t, queue.Limits{Pilots: 3})
	ids := x.submit(3)
	x.Up(x.now, ids[0], node(1), 1)
	x.Full(x.now, true)
	x.pass(time.Second).want(queue.Actions{})
	x.Full(x.now, true)
	x.pass(time.Second).want(queue.Actions{Cancel: ids[1:]})
	x.want(queue.Actions{})
	x.Down(x.now, node(1), queue.Lost)
	x.Full(x.now, false)
	x.submit(3)
}

// The scheduler reruns a job whose lost pilot has already been replaced.
func TestRequeue(t *testing.T) {
	x := begin(t, queue.Limits{Pilots: 2})
	ids := x.submit(2)
	for i, id := range ids {
		x.Up(x.now, id, node(byte(i)), 1)
	}
	x.Down(x.now, node(1), queue.Lost)
	more := x.submit(1)
	x.Up(x.now, ids[1], node(7), 1)
	requeued := gat.JobStatus{ID: ids[1], State: gat.Queued, Exit: -1, Eviction: gat.Requeued}
	x.want(queue.Actions{Cancel: more, Losses: []queue.JobLoss{{JobStatus: requeued, Pilots: []wire.NodeID{node(1)}}}})
	x.Down(x.now, node(7), queue.Restarted) // the job is rerun again before the pilot's exit is noticed
	x.want(queue.Actions{})
}

// A pilot that reaches its wall time is replaced at once, unless pilots keep doing that as soon as they start.
func TestWalltime(t *testing.T) {
	x := begin(t, queue.Limits{Pilots: 1})
	for n := range byte(5) {
		x.Up(x.now, x.submit(1)[0], node(n), 1)
		x.pass(2*time.Minute).Down(x.now, node(n), queue.Expired)
	}
	for range 2 {
		x.Up(x.now, x.submit(1)[0], node(9), 1)
		x.pass(time.Second).Down(x.now, node(9), queue.Expired)
	}
	x.want(queue.Actions{})
}

// The pilots of a multi-node job are counted individually.
func TestMultiNodeJob(t *testing.T) {
	x := begin(t, queue.Limits{Pilots: 3})
	x.want(queue.Actions{Submit: 3})
	x.Submitted(x.now, []gat.JobID{"1"}, 3)
	x.setStatus(gat.Running, "", "1")
	for n := range byte(2) {
		x.Up(x.now, "1", node(n), 1)
	}
	if c := x.Counts(); c.Up != 2 || c.Starting != 1 {
		t.Errorf("counts %+v, want 2 up, 1 starting", c)
	}
	x.setStatus(gat.Done, "", "1") // the third pilot never connected, and the others continue to work
	x.want(queue.Actions{Submit: 1})
}

// Pilots are matched to jobs even if the scheduler does not give jobs their IDs.
func TestPilotWithoutJobID(t *testing.T) {
	x := begin(t, queue.Limits{Pilots: 2})
	ids := x.submit(2)
	x.setStatus(gat.Running, "", ids[1])
	x.Up(x.now, "", node(1), 1)
	x.pass(time.Hour).want(queue.Actions{})
	if c := x.Counts(); c.Up != 1 || c.Queued != 1 || c.Starting != 0 {
		t.Errorf("counts %+v, want 1 up, 1 queued", c)
	}
}

// When the core time limit is reached, the queue drains its pilots and cancels waiting jobs.
func TestCoreTime(t *testing.T) {
	x := begin(t, queue.Limits{Pilots: 3, Cores: 4, CoreTime: 8 * time.Hour})
	ids := x.submit(3)
	x.Up(x.now, ids[0], node(1), 1)
	x.pass(30*time.Minute).Up(x.now, ids[1], node(2), 64)
	x.pass(30 * time.Minute).want(queue.Actions{}) // 6 of 8 hours
	if got := x.Spent(x.now); got != 6*time.Hour {
		t.Errorf("spent %v, want 6h", got)
	}
	if at := x.Next(x.now).Next; at.Sub(x.now) != 15*time.Minute {
		t.Errorf("the next call is due after %v, want 15m", at.Sub(x.now))
	}
	x.pass(15 * time.Minute).want(queue.Actions{Cancel: ids[2:], Drain: true})
	x.Down(x.now, node(1), queue.Lost)
	x.Down(x.now, node(2), queue.Lost)
	x.pass(time.Hour).want(queue.Actions{})
	if !errors.Is(x.Err(), queue.ErrCoreTime) || x.Spent(x.now) != 8*time.Hour {
		t.Errorf("Err() = %v after %v of core time, want ErrCoreTime after 8h", x.Err(), x.Spent(x.now))
	}
}

// Jobs that a hub has submitted count as replacements. The queue does not wait for jobs that the hub has
// cancelled.
func TestAdopt(t *testing.T) {
	x := begin(t, queue.Limits{Pilots: 2})
	ids := x.submit(2)
	x.Adopt(x.now, []gat.JobID{"7"}, false)
	x.Adopt(x.now, []gat.JobID{"7"}, false)
	x.Drop(ids[:1])
	if !x.Dropped(ids[0]) || x.Dropped(ids[1]) {
		t.Error("Dropped does not match the jobs passed to Drop")
	}
	x.want(queue.Actions{})
	if pilots := x.Wanted(); pilots != 2 {
		t.Errorf("Wanted() = %d, want 2", pilots)
	}
	x.Up(x.now, "7", node(1), 1)
	x.Full(x.now, true)
	if pilots := x.Wanted(); pilots != 1 {
		t.Errorf("Wanted() = %d with all workers running, want 1", pilots)
	}
	if diff := cmp.Diff([]gat.JobID{ids[0], ids[1]}, x.Idle()); diff != "" {
		t.Errorf("idle jobs (-want +got):\n%s", diff)
	}
}

// A postponed submission does not count as a refusal.
func TestPostpone(t *testing.T) {
	x := begin(t, queue.Limits{Pilots: 1})
	for range 3 * queue.MaxRefused {
		x.want(queue.Actions{Submit: 1})
		x.Postpone(x.now)
		x.want(queue.Actions{})
		x.pass(5 * time.Second)
	}
	if x.Err() != nil || !x.MayGrow() {
		t.Errorf("Err() = %v, want nil and MayGrow() = true", x.Err())
	}
	x.SetJoin(time.Second)
	ids := x.submit(1)
	x.UpdateStatus(x.now, gat.JobStatus{ID: ids[0], State: gat.Running, Exit: -1, Reason: "node gone"})
	if st := x.Status(ids[0]); st.State != gat.Running || st.Reason != "node gone" || st.Exit != -1 {
		t.Errorf("status %+v", st)
	}
	x.GiveUp(errors.New("the hub died"))
	x.want(queue.Actions{Cancel: ids})
	if x.MayGrow() {
		t.Error("MayGrow() = true after GiveUp")
	}
}

// A pilot may report a job ID that the scheduler has not confirmed, such as the user's own job in which
// the launcher was started. That job must never be cancelled, and the pilot is attributed to a submitted
// job.
func TestForeignJob(t *testing.T) {
	const foreign = gat.JobID("15_7")
	x := begin(t, queue.Limits{Pilots: 1, Join: time.Minute, Hold: time.Hour})
	x.want(queue.Actions{Submit: 1})
	x.Up(x.now, foreign, node(1), 1) // the pilot connects before the submission returns
	if x.Knows(foreign) || len(x.Unfinished()) > 0 {
		t.Errorf("job %s is treated as one of the site's jobs", foreign)
	}
	x.Submitted(x.now, []gat.JobID{"20"}, 1)
	x.want(queue.Actions{})
	if c := x.Counts(); c.Up != 1 || c.Queued != 0 {
		t.Errorf("counts %+v, want 1 up", c)
	}
	x.pass(2 * time.Hour).want(queue.Actions{}) // job 20 has its pilot
	if diff := cmp.Diff([]gat.JobID{"20"}, x.Unfinished()); diff != "" {
		t.Errorf("unfinished (-want +got):\n%s", diff)
	}
	x.Down(x.now, node(1), queue.Lost)
	x.Up(x.now, foreign, node(2), 1) // no job waits for a pilot
	x.GiveUp(errors.New("enough"))
	x.want(queue.Actions{})
	if diff := cmp.Diff([]gat.JobID{"20"}, x.Unfinished()); diff != "" {
		t.Errorf("unfinished in the end (-want +got):\n%s", diff)
	}
}

// A pilot that was attributed to another job moves to its own job once that job is confirmed.
func TestJobConfirmedAfterItsPilot(t *testing.T) {
	x := begin(t, queue.Limits{Pilots: 1, Hold: time.Hour})
	ids := x.submit(1)
	x.Up(x.now, "7", node(1), 1) // a hub submitted job 7, or its submission has not returned yet
	if c := x.Counts(); c.Up != 1 || c.Queued != 0 {
		t.Errorf("counts %+v, want 1 up", c)
	}
	x.Adopt(x.now, []gat.JobID{"7"}, false)
	if c := x.Counts(); c.Up != 1 || c.Queued != 1 {
		t.Errorf("counts %+v, want 1 up, 1 queued", c)
	}
	if diff := cmp.Diff(ids, x.Idle()); diff != "" {
		t.Errorf("idle jobs (-want +got):\n%s", diff)
	}
}

func TestPilotsOfASession(t *testing.T) {
	x := begin(t, queue.Limits{Pilots: 1, Cores: 1, Settle: 10 * time.Minute, CoreTime: 3 * time.Hour})
	x.Up(x.now, x.submit(1)[0], wire.NodeID{1}, 1)
	x.pass(time.Hour).Ending(1)
	next := x.submit(1)[0]
	x.Full(x.now, true)
	x.pass(9 * time.Minute).want(queue.Actions{}) // the queued job is not cancelled in a short pause between two of the session's jobs
	x.Up(x.now, next, wire.NodeID{2}, 1)
	x.Ending(0)
	x.Down(x.now, wire.NodeID{1}, queue.Expired)
	x.pass(time.Hour).Down(x.now, wire.NodeID{2}, queue.Unneeded)
	x.setStatus(gat.Done, "", "1", next)
	x.pass(time.Hour).want(queue.Actions{})

	x.Full(x.now, false) // no pilot was lost, and the core time limit counts all of them
	x.Up(x.now, x.submit(1)[0], wire.NodeID{3}, 1)
	x.pass(51 * time.Minute).want(queue.Actions{Drain: true})
}

// The scheduler's reason is reported once for a job that lost its pilot, and not for one whose pilot left.
func TestReasonOfLostPilot(t *testing.T) {
	x := begin(t, queue.Limits{Pilots: 2})
	ids := x.submit(2)
	x.Up(x.now, ids[0], node(1), 1)
	x.Up(x.now, ids[1], node(2), 1)
	x.Down(x.now, node(1), queue.Lost)
	x.Down(x.now, node(2), queue.Unneeded)
	x.submit(2)
	for _, id := range ids {
		x.UpdateStatus(x.now, gat.JobStatus{ID: id, State: gat.Failed, Exit: -1, Reason: "disk"})
	}
	x.want(queue.Actions{Losses: []queue.JobLoss{{JobStatus: x.Status(ids[0]), Pilots: []wire.NodeID{node(1)}}}})
	x.want(queue.Actions{})
}

// A job gets time to end by itself after its pilot has left.
func TestExitingJobIsNotCancelled(t *testing.T) {
	x := begin(t, queue.Limits{Pilots: 1})
	ids := x.submit(1)
	x.Up(x.now, ids[0], node(1), 1)
	x.Full(x.now, true)
	x.pass(time.Minute)

	x.Down(x.now, node(1), queue.Unneeded)
	x.want(queue.Actions{})
	if got := x.Unwanted(x.now); len(got) > 0 {
		t.Errorf("Unwanted() = %v just after the pilot has left", got)
	}

	x.pass(2 * time.Second).want(queue.Actions{Cancel: ids})
	if diff := cmp.Diff(ids, x.Unwanted(x.now)); diff != "" {
		t.Errorf("unwanted jobs (-want +got):\n%s", diff)
	}
}

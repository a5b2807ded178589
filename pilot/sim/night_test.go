package sim

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// TestNights is the start of what "zorilla-sim night" runs.
func TestNights(t *testing.T) {
	t.Parallel()
	var sum Night
	for seed := range uint64(30) {
		r := RunNight(seed, nil)
		for _, v := range r.Violations {
			t.Errorf("zorilla-sim night --log --seeds 1 --seed %d: %s", seed, v)
		}
		sum.Launchers, sum.Successors, sum.Rivals = sum.Launchers+r.Launchers, sum.Successors+r.Successors, sum.Rivals || r.Rivals
	}
	if sum.Launchers == 0 || sum.Successors == 0 || !sum.Rivals {
		t.Errorf("some faults never happened: %+v", sum)
	}
}

const eveningTasks = 300

// evening is a sweep at two sites with 12 slots in all. No task has ended, so pilots have none ahead.
func evening(t *testing.T, lease time.Duration) *night {
	t.Parallel()
	x := newNight(1, 2, 3, eveningTasks, lease, func(now time.Duration, text string) { t.Logf("%v %s", now, text) })
	x.pass(1500 * time.Millisecond)
	return x
}

func (x *night) pass(d time.Duration) { x.until(x.k.Now() + d) }

// notRun counts the tasks that have not begun anywhere.
func (x *night) notRun() (n int) {
	for _, t := range x.job.sweep.tasks {
		if len(t.ran) == 0 {
			n++
		}
	}
	return n
}

// morning checks that all results come home, and that no more than so many tasks ran twice.
func (x *night) morning(t *testing.T, twice int) Night {
	t.Helper()
	x.resume()
	r := x.finish()
	for _, v := range r.Violations {
		t.Error(v)
	}
	if r.Runs > r.Tasks+twice {
		t.Errorf("%d runs of %d tasks, want %d more at most", r.Runs, r.Tasks, twice)
	}
	x.k.Run(x.k.Now() + 10*nightBeat)
	if n := len(x.managing()); n > 0 {
		t.Errorf("%d nodes manage after the job's end", n)
	}
	return r
}

// TestNightOfNewPilots: all pilots of the evening reach their wall time. Others finish the sweep, and
// give their results to the hubs so that they can leave.
func TestNightOfNewPilots(t *testing.T) {
	for _, how := range []string{"sleeps", "killed"} {
		t.Run(how, func(t *testing.T) {
			x := evening(t, nightLease)
			if how == "sleeps" {
				x.sleep(4 * time.Minute)
			} else {
				x.crash(x.home(), true)
			}
			x.pass(30 * time.Second)
			for _, n := range x.pilots() {
				x.wallTime(n.spot)
			}
			x.pass(3 * time.Minute)
			if n, stay := x.notRun(), len(x.pilots()); n > 0 || stay > 0 {
				t.Errorf("%d tasks have not run, %d pilots hold their nodes", n, stay)
			}
			x.morning(t, 12)
		})
	}
}

// TestWakingAtAnyTime: also while the managers hand out their last tasks, no task runs twice.
func TestWakingAtAnyTime(t *testing.T) {
	for _, d := range []time.Duration{5, 8, 30, 74, 78, 82, 86, 95} {
		t.Run((d * time.Second).String(), func(t *testing.T) {
			x := evening(t, nightLease)
			x.sleep(d * time.Second)
			x.morning(t, 0)
		})
	}
}

// TestKilledAtAnyTime: results that the launcher has fetched and not yet recorded are still at the sites.
// The next launcher waits for a site that it reaches later than the other, so nothing runs in the morning.
func TestKilledAtAnyTime(t *testing.T) {
	for _, d := range []time.Duration{10, 21, 45} {
		t.Run((d * time.Second).String(), func(t *testing.T) {
			x := evening(t, nightLease)
			x.pass(d * time.Second)
			x.crash(x.home(), true)
			x.pass(2 * time.Minute)
			x.cutSite(x.sites[0], 20*time.Second)
			x.mend()
			x.morning(t, 0)
		})
	}
}

// TestPilotsTakenForDead: the launcher drops all pilots, which live. They work for it again.
func TestPilotsTakenForDead(t *testing.T) {
	x := evening(t, nightLease)
	for _, p := range x.pilots() {
		p.spot.trouble = x.k.Now()
		x.input(x.home(), func(n *node) { n.core.Gone(x.local(n), p.id, wire.Reason{Code: wire.ReasonSilent}) })
	}
	x.morning(t, eveningTasks)
}

// TestManagersHostKilled: a pilot takes over, and also runs the tasks of a pilot that dies later.
func TestManagersHostKilled(t *testing.T) {
	x := evening(t, nightLease)
	x.crash(x.home(), true)
	x.pass(20 * time.Second)
	hub := x.spots[1]
	x.crash(hub.node, true)
	x.pass(30 * time.Second)
	for _, n := range x.pilots() {
		if n.spot.site == hub.site && !x.managers[n] {
			x.crash(n, false)
			break
		}
	}
	x.pass(4 * time.Minute)
	runs := x.job.sweep.runs
	x.boot(hub)
	if r := x.morning(t, eveningTasks/6); r.Successors == 0 || r.Runs > runs {
		t.Errorf("%d pilots have managed, %d tasks ran in the morning", r.Successors, r.Runs-runs)
	}
}

// TestMandateRunsOut: work ends, and the results stay.
func TestMandateRunsOut(t *testing.T) {
	x := evening(t, job.DefaultLease)
	x.job.sweep.took = time.Minute
	x.sleep(job.DefaultLease + 3*time.Minute)
	x.pass(job.DefaultLease + 5*time.Second)
	left := x.notRun()
	x.pass(2 * time.Minute)
	if s := x.job.sweep; s.running > 0 || left == 0 || left > eveningTasks-100 || x.notRun() != left || len(x.managing()) > 0 {
		t.Errorf("%d tasks run; %d were left at the mandate's end, %d are now", s.running, left, x.notRun())
	}
	x.job.sweep.took = time.Second
	x.pass(time.Minute)
	x.mend()
	x.morning(t, 12)
}

// TestJobEndsWhileSiteIsCutOff: its manager stops when it meets the launcher again.
func TestJobEndsWhileSiteIsCutOff(t *testing.T) {
	x := evening(t, nightLease)
	x.job.sweep.took = time.Minute
	x.cutSite(x.sites[0], 2*time.Minute)
	x.pass(20 * time.Second)
	x.input(x.home(), func(n *node) { n.core.Cancel(x.local(n), x.job.spec.ID, job.Interrupted, false) })
	x.k.Run(x.k.Now() + 2*time.Minute)
	if len(x.managers) != 1 || len(x.managing()) > 0 || x.job.sweep.running > 0 {
		t.Errorf("%d nodes have managed, %d still do, %d tasks run", len(x.managers), len(x.managing()), x.job.sweep.running)
	}
}

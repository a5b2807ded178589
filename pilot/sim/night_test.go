package sim

import (
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// TestNights runs the first seeds of "zorilla-sim night".
func TestNights(t *testing.T) {
	t.Parallel()
	var sum Night
	for seed := range uint64(30) {
		r := RunNight(seed, nil)
		for _, v := range r.Violations {
			t.Errorf("zorilla-sim night --log --seeds 1 --seed %d: %s", seed, v)
		}
		sum.Launchers = sum.Launchers + r.Launchers
		sum.Successors = sum.Successors + r.Successors
		sum.Rivals = sum.Rivals || r.Rivals
	}
	if sum.Launchers == 0 || sum.Successors == 0 || !sum.Rivals {
		t.Errorf("some faults never happened: %+v", sum)
	}
}

const nightTestTasks = 300

// startNight starts a sweep at two sites with 12 slots in total. No task has ended yet, so the pilots have
// not prefetched any.
func startNight(t *testing.T, lease time.Duration) *night {
	t.Parallel()
	x := newNight(1, 2, 3, nightTestTasks, lease, func(now mono.Instant, text string) { t.Logf("%v %s", now, text) })
	x.pass(1500 * time.Millisecond)
	return x
}

func (nt *night) pass(d time.Duration) { nt.until(nt.k.Now().Add(d)) }

// notRun counts the tasks that have not started anywhere.
func (nt *night) notRun() (n int) {
	for _, t := range nt.job.sweep.tasks {
		if len(t.ran) == 0 {
			n++
		}
	}
	return n
}

// finishNight restarts the launcher if necessary and runs the sweep to its end. It checks that all results
// reach the launcher, and that at most the given number of tasks ran twice.
func (nt *night) finishNight(t *testing.T, twice int) Night {
	t.Helper()
	nt.resume()
	r := nt.finish()
	for _, v := range r.Violations {
		t.Error(v)
	}
	if r.Runs > r.Tasks+twice {
		t.Errorf("%d runs of %d tasks, want at most %d extra runs", r.Runs, r.Tasks, twice)
	}
	nt.k.Run(nt.k.Now().Add(10 * nightBeat))
	if n := len(nt.managing()); n > 0 {
		t.Errorf("%d nodes are still managers after the job's end", n)
	}
	return r
}

// All initial pilots reach their wall time while the launcher is absent. New pilots finish the sweep, and
// hand their results to the hubs so that they can leave.
func TestNewPilotsFinishSweepWithoutLauncher(t *testing.T) {
	for _, how := range []string{"sleeps", "killed"} {
		t.Run(how, func(t *testing.T) {
			x := startNight(t, nightLease)
			if how == "sleeps" {
				x.sleep(4 * time.Minute)
			} else {
				x.crash(x.launcher(), true)
			}
			x.pass(30 * time.Second)
			for _, n := range x.pilots() {
				x.wallTime(n.spot)
			}
			x.pass(3 * time.Minute)
			if n, alive := x.notRun(), len(x.pilots()); n > 0 || alive > 0 {
				t.Errorf("%d tasks have not run, and %d pilots still occupy their nodes; want none", n, alive)
			}
			x.finishNight(t, 12)
		})
	}
}

// No task runs twice, whenever the launcher wakes up. That includes the time when the managers assign
// their last tasks.
func TestLauncherWakesAtAnyTime(t *testing.T) {
	for _, d := range []time.Duration{5, 8, 30, 74, 78, 82, 86, 95} {
		t.Run((d * time.Second).String(), func(t *testing.T) {
			x := startNight(t, nightLease)
			x.sleep(d * time.Second)
			x.finishNight(t, 0)
		})
	}
}

// Results that a killed launcher fetched but did not record are still at the sites. The next launcher
// waits for a site that it reaches late, so no task runs twice.
func TestLauncherKilledAtAnyTime(t *testing.T) {
	for _, d := range []time.Duration{10, 21, 45} {
		t.Run((d * time.Second).String(), func(t *testing.T) {
			x := startNight(t, nightLease)
			x.pass(d * time.Second)
			x.crash(x.launcher(), true)
			x.pass(2 * time.Minute)
			x.cutSite(x.sites[0], 20*time.Second)
			x.restartDeadNodes()
			x.finishNight(t, 0)
		})
	}
}

// The launcher declares all pilots dead although they are alive. They then work for it again.
func TestPilotsDeclaredDeadRejoin(t *testing.T) {
	x := startNight(t, nightLease)
	for _, p := range x.pilots() {
		p.spot.trouble = x.k.Now()
		x.input(x.launcher(), func(n *node) { n.core.Gone(x.local(n), p.id, wire.Reason{Code: wire.ReasonSilent}) })
	}
	x.finishNight(t, nightTestTasks)
}

// When the managing hub's host dies, a pilot takes over. It also runs the waiting tasks of a pilot that dies later. Only
// those that the pilot has run are left to the launcher, because a disk of the site may have their results.
func TestManagersHostKilled(t *testing.T) {
	x := startNight(t, nightLease)
	x.crash(x.launcher(), true)
	x.pass(20 * time.Second)
	hub := x.spots[1]
	x.crash(hub.node, true)
	x.pass(30 * time.Second)

	ranAt := make(map[wire.NodeID]int)
	for _, task := range x.job.sweep.tasks {
		for _, run := range task.ran {
			ranAt[run.at]++
		}
	}
	left := 0
	for _, n := range x.pilots() {
		if n.spot.site == hub.site && !x.managers[n] {
			left = ranAt[n.id]
			x.crash(n, false)
			break
		}
	}
	x.pass(4 * time.Minute)
	runs := x.job.sweep.runs
	x.boot(hub)
	if r := x.finishNight(t, nightTestTasks/6); r.Successors == 0 || r.Runs > runs+left {
		t.Errorf("%d pilots were managers, and %d tasks ran after the launcher returned; want at least 1, and at most %d", r.Successors, r.Runs-runs, left)
	}
}

// The launcher has never seen the pilot that takes over from the hub.
func TestHubAppointsNewPilots(t *testing.T) {
	x := startNight(t, nightLease)
	x.crash(x.launcher(), true)
	x.job.sweep.took = 30 * time.Second
	for _, n := range x.pilots() {
		x.endPilot(n.spot, wire.ReasonSignal)
	}
	x.pass(2 * time.Minute)

	hub := x.spots[1]
	x.crash(hub.node, true)
	x.pass(time.Minute)
	if !slices.ContainsFunc(x.managing(), func(n *node) bool { return n.spot.site == hub.site }) {
		t.Error("no pilot has taken over from the hub")
	}
}

// When the mandate expires, no more tasks run, but the results are retained.
func TestMandateExpires(t *testing.T) {
	x := startNight(t, job.DefaultLease)
	x.job.sweep.took = time.Minute
	x.sleep(job.DefaultLease + 3*time.Minute)
	x.pass(job.DefaultLease + 5*time.Second)
	left := x.notRun()
	x.pass(2 * time.Minute)
	if s := x.job.sweep; s.running > 0 || left == 0 || left > nightTestTasks-100 || x.notRun() != left || len(x.managing()) > 0 {
		t.Errorf("%d tasks are running; %d had not run when the mandate expired, and %d have not run now", s.running, left, x.notRun())
	}
	x.job.sweep.took = time.Second
	x.pass(time.Minute)
	x.restartDeadNodes()
	x.finishNight(t, 12)
}

// If a job ends while a site is disconnected, the site's manager stops when it reaches the launcher again.
func TestJobEndsWhileSiteIsCutOff(t *testing.T) {
	x := startNight(t, nightLease)
	x.job.sweep.took = time.Minute
	x.cutSite(x.sites[0], 2*time.Minute)
	x.pass(20 * time.Second)
	x.input(x.launcher(), func(n *node) { n.core.Cancel(x.local(n), x.job.spec.ID, job.Interrupted, false) })
	x.k.Run(x.k.Now().Add(2 * time.Minute))
	if len(x.managers) != 1 || len(x.managing()) > 0 || x.job.sweep.running > 0 {
		t.Errorf("%d nodes were managers, %d still are, and %d tasks are running; want 1, 0, 0", len(x.managers), len(x.managing()), x.job.sweep.running)
	}
}

package sim

import (
	"fmt"
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// startQueuedNight starts a sweep at sites that reach each other. The pilots of the first site wait in their queue.
// The launcher has divided the tasks, and no pilot has prefetched any.
func startQueuedNight(t *testing.T, seed uint64, sites, tasks int) *night {
	const openSites = 7 // see newNight
	x := newNight(8*seed+openSites, sites, 2, tasks, nightLease, func(now mono.Instant, text string) { t.Logf("%v %s", now, text) })
	for _, n := range x.pilotsAt(x.sites[0]) {
		x.crash(n, false)
	}
	x.linkHubs()
	x.pass(1500 * time.Millisecond)
	return x
}

// linkHubs connects all hubs directly. The simulated transport does not restore their links while the launcher is away.
func (nt *night) linkHubs() {
	hubs := live(nt.spots[1 : 1+nt.hubs])
	for i, a := range hubs {
		for _, b := range hubs[:i] {
			if l := a.links[b.id]; l == nil || l.hops != nil {
				nt.connect(a, b, nil)
			}
		}
	}
}

func (nt *night) pilotsAt(s *siteState) (list []*node) {
	for _, n := range nt.pilots() {
		if n.spot.site == s {
			list = append(list, n)
		}
	}
	return list
}

// needsPilots reports whether the hub of a site would keep pilots in its queue.
func (nt *night) needsPilots(site int) bool {
	hub := nt.spots[1+site].node
	return hub.core.Stats(nt.local(hub)).Jobs > 0
}

// A manager's partners are the other sites that it reaches, and that may run the sweep.
func TestPartners(t *testing.T) {
	t.Parallel()
	cfg := SweepConfig{Sites: 4, Slots: 8, Cores: 2, RTT: 100 * time.Millisecond}
	l := cfg.layout()
	l.Sites[2].Reach = closed
	w := newWorld(worldConfig{Layout: l, Alone: nightLease})
	w.build(time.Second)
	w.k.Run(mono.At(15 * time.Second))

	timeouts := map[string]time.Duration{"site0": time.Minute, "site1": time.Hour}
	got := make(map[string][]string)
	w.onSend = func(_, to *node, m wire.Message) {
		if a, ok := m.(*wire.Appointment); ok {
			var sites []string
			for _, p := range a.Partners {
				sites = append(sites, p.Site)
				if p.Timeout != timeouts[p.Site] {
					t.Errorf("partner %s has the timeout %v, want %v", p.Site, p.Timeout, timeouts[p.Site])
				}
			}
			got[to.spot.site.name] = sites
		}
	}
	var lenders []string
	w.onEvent = func(_ *node, e core.Event) {
		if c, ok := e.(core.SiteCovered); ok && c.Lends {
			lenders = append(lenders, c.Site)
		}
	}
	terms := func(site string) job.Terms {
		if site == "site3" {
			return job.Terms{}
		}
		return job.Terms{Lease: nightLease, Queue: true, Timeout: timeouts[site]}
	}
	spec := job.Spec{ID: w.jobID(), Want: 8, Beat: nightBeat, Sweep: &sweep.Spec{Tasks: 100}, Managers: terms}
	spec.Program = wire.Program{Argv: []string{"app"}, Table: "tasks"}
	w.submit(spec, nightTask)
	w.k.Run(w.k.Now().Add(nightBeat))

	want := map[string][]string{"site0": {"site1"}, "site1": {"site0"}, "site2": nil}
	if !maps.EqualFunc(got, want, slices.Equal) {
		t.Errorf("the partners are %q, want %q", got, want)
	}
	if slices.Sort(lenders); !slices.Equal(lenders, []string{"site0", "site1"}) {
		t.Errorf("the launcher reports partners for %q", lenders)
	}
}

func TestTasksLeaveQueuedSite(t *testing.T) {
	t.Parallel()
	x := startQueuedNight(t, 0, 3, nightTestTasks)
	x.sleep(4 * time.Minute)
	x.pass(90 * time.Second)
	if !x.needsPilots(0) {
		t.Error("the queued site has given up its place in the queue long before the end")
	}

	x.pass(time.Minute)
	n := x.notRun()
	alive := len(x.pilots())
	if n > 0 || alive > 0 || x.needsPilots(0) {
		t.Errorf("%d tasks have not run, %d pilots occupy their nodes, and the queued site needs pilots: %v", n, alive, x.needsPilots(0))
	}
	if !x.spots[1].node.alive {
		t.Error("the queued site's hub has left, so nobody could take its tasks back")
	}
	x.finishNight(t, 0)
}

// The launcher's return at any stage of the loans makes no task run twice.
func TestLauncherWakesDuringLoans(t *testing.T) {
	for _, d := range []time.Duration{45, 50, 60, 72, 78, 84} {
		t.Run((d * time.Second).String(), func(t *testing.T) {
			t.Parallel()
			x := startQueuedNight(t, 0, 2, 100)
			lent := false
			x.onSend = func(_, _ *node, m wire.Message) {
				if loan, ok := m.(*wire.Lend); ok && len(loan.Tasks) > 0 {
					lent = true
				}
			}

			x.sleep(d * time.Second)
			x.finishNight(t, 0)
			if !lent {
				t.Error("no task was lent")
			}
		})
	}
}

// One site loses half of its pilots after the tasks were divided.
func TestTasksLeaveSlowSite(t *testing.T) {
	t.Parallel()
	x := startQueuedNight(t, 0, 3, 150)
	x.sleep(4 * time.Minute)
	x.pass(10 * time.Second)
	x.wallTimeOnce(x.pilotsAt(x.sites[1])[0])

	const workers = 6
	x.pass(time.Duration(x.notRun())*nightTask/workers + 4*nightTask)
	if n := x.notRun(); n > 0 {
		t.Errorf("%d tasks have not run, although the workers had the time", n)
	}
	x.finishNight(t, 2)
}

// wallTimeOnce ends a pilot whose replacement stays in the queue.
func (nt *night) wallTimeOnce(n *node) {
	nt.input(n, func(n *node) {
		n.core.DrainBy(nt.local(n), wire.Reason{Code: wire.ReasonWalltime}, time.Second, 5*time.Second)
	})
}

// A site whose requests get no answer releases its pilots. When it reaches a site that has tasks but no workers, it
// needs new pilots.
func TestUnansweredBorrowerLeaves(t *testing.T) {
	t.Parallel()
	x := startQueuedNight(t, 0, 2, 100)
	x.sleep(5 * time.Minute)
	x.cutSite(x.sites[0], 90*time.Second)
	x.pass(80 * time.Second) // the site's own tasks take half of that
	if n, alive := x.notRun(), len(x.pilots()); n == 0 || alive > 0 {
		t.Errorf("%d tasks have not run, and %d pilots occupy their nodes; want some, and none", n, alive)
	}

	x.pass(15 * time.Second)
	x.linkHubs()
	x.pass(10 * time.Second)
	if !x.needsPilots(0) || !x.needsPilots(1) {
		t.Errorf("the queued site needs pilots: %v; the other site does: %v; want both", x.needsPilots(0), x.needsPilots(1))
	}
	x.boot(x.spots[len(x.spots)-1])
	x.pass(100 * time.Second)
	if n := x.notRun(); n > 0 {
		t.Errorf("%d tasks have not run", n)
	}
	x.finishNight(t, 0)
}

// lastTaskIsStranded reports whether one task is left, the queued site is disconnected from the other hubs, and the
// other sites need no pilots any more. A lender keeps its last task from a site without workers, because it would
// lose its place in its own queue.
func (nt *night) lastTaskIsStranded() bool {
	queued := nt.spots[1].node
	for site := 1; site < nt.hubs; site++ {
		if queued.links[nt.spots[1+site].node.id] != nil || nt.needsPilots(site) {
			return false
		}
	}
	return nt.notRun() == 1
}

// Messages are lost, sites are cut off, and pilots and a borrower's manager die. Every task must run before the
// launcher returns, although the queued site gets a pilot only if it asks for one to run a stranded last task.
func TestLoansUnderFaults(t *testing.T) {
	const recallSeed = 271 // a hub dies just after it has recalled a task
	seeds := []uint64{recallSeed}
	for seed := range long.Amount[uint64](6, 300) {
		if seed != recallSeed {
			seeds = append(seeds, seed)
		}
	}

	for _, seed := range seeds {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			t.Parallel()
			const tasks, night = 150, 6 * time.Minute
			x := startQueuedNight(t, seed, 3, tasks)
			k := x.k
			x.sleep(night + time.Minute)
			x.noise = 0.05

			// Site 1 keeps its hub, and site 2 its pilots, so that each always has a manager.
			faults := []func(){
				func() { x.cutSite(x.sites[k.Rand().IntN(3)], k.Between(time.Second, 40*time.Second)) },
				func() { x.replace(x.spots[3].node) },
				func() {
					if pilots := x.pilotsAt(x.sites[1]); len(pilots) > 0 {
						x.replace(pilots[0])
					}
				},
			}
			for range 4 {
				k.After(k.Between(20*time.Second, 70*time.Second), faults[k.Rand().IntN(len(faults))])
			}
			x.pass(2 * time.Minute)
			x.noise = 0
			stranded := x.lastTaskIsStranded()

			// The hub replaces its pilots while it has tasks.
			for end := k.Now().Add(night).Add(-2 * time.Minute); k.Now() < end && x.notRun() > 0 && len(x.violations) == 0; {
				for _, s := range x.spots {
					if s.site != x.sites[0] {
						x.boot(s)
					}
				}
				x.linkHubs()
				x.pass(5 * time.Second)
			}
			if stranded && x.notRun() == 1 && x.needsPilots(0) {
				x.logf("the queued site gets a pilot for the stranded task")
				x.boot(x.spots[1+x.hubs])
				x.pass(30 * time.Second)
			}
			if n := x.notRun(); n > 0 {
				t.Errorf("%d tasks have not run", n)
			}
			x.pass(x.spots[0].paused.Sub(k.Now()))
			x.restartDeadNodes()
			x.finishNight(t, tasks)
		})
	}
}

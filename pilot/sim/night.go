package sim

import (
	"fmt"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// Night is the result of a sweep whose launcher was absent part of the time.
type Night struct {
	Tasks      int
	Runs       int // task runs; more than Tasks if some ran again
	Faults     int
	Launchers  int  // launchers that took over from a killed one
	Managers   int  // nodes that managed the sweep at their site while the launcher was absent
	Successors int  // managers that were pilots
	Rivals     bool // a site had two managers at the same time
	Violations []string
}

// Durations in [RunNight]. They are short, so that many simulations can be run. The heartbeat interval is
// a fifth of the real one.
const (
	nightBeat  = 2 * time.Second
	nightTask  = 3 * time.Second
	nightLease = time.Hour
)

// night simulates one job whose launcher is absent, as if a laptop were closed overnight. Nodes at the
// sites manage the job meanwhile. The pilots come from batch queues.
type night struct {
	*world
	job      *jobState
	managers map[*node]bool
	result   Night
	restore  func() // updates the job for a new launcher, from the record of the dead one

	hadWallTime bool
}

// RunNight runs a sweep while launchers sleep and are killed, managers and pilots come and go, and sites
// split and heal. Then the faults end, and the result of every task must reach the launcher exactly once.
func RunNight(seed uint64, log func(now mono.Instant, text string)) Night {
	sites := 1 + int(seed%2)
	x := newNight(seed, sites, 4-sites, 100, nightLease, log)
	x.noise = 0.01
	end := x.k.Now().Add(time.Minute)
	at := x.k.Now().Add(x.k.Between(time.Second, 8*time.Second))
	for x.k.At(at, x.interruptLauncher); at < end; at = at.Add(x.k.Between(time.Second, 10*time.Second)) {
		x.k.At(at, x.fault)
	}
	x.until(end)
	x.resume()
	x.endFaults()
	return x.finish()
}

func newNight(seed uint64, sites, pilotsEach, tasks int, lease time.Duration, log func(mono.Instant, string)) *night {
	cfg := SweepConfig{Sites: sites, Slots: 2 * sites * pilotsEach, Cores: 2, RTT: 100 * time.Millisecond}
	l := cfg.layout()
	for i := range l.Sites {
		if seed%8 != 7 { // most sites are connected only through the launcher
			l.Sites[i].Reach = closed
		}
	}
	x := &night{world: newWorld(worldConfig{Seed: seed, Layout: l, Skew: true, Alone: lease, ResultsWait: 3 * 24 * time.Hour, Log: log}), managers: make(map[*node]bool)}
	x.build(time.Second)
	x.k.Run(mono.At(5 * time.Second))
	spec := job.Spec{ID: x.jobID(), Want: tasks, Lease: nodeLease, Alone: lease, Beat: nightBeat, Epoch: 1, Sweep: &sweep.Spec{Tasks: tasks, AwaitRecord: true},
		Program:  wire.Program{Argv: []string{"app"}, Table: "tasks"},
		Managers: func(string) job.Terms { return job.Terms{Lease: lease, Queue: true} }}
	x.job = x.submit(spec, nightTask)
	x.job.steady = false
	x.restore = x.restoreSweep
	return x
}

// until runs the simulation until end, or until the job ends, and records which nodes are managers.
func (nt *night) until(end mono.Instant) {
	for nt.k.Now() < end && !nt.job.ended && len(nt.violations) == 0 {
		nt.k.Run(min(end, nt.k.Now().Add(time.Second)))
		var managed []*siteState
		for _, n := range nt.managing() {
			if !nt.managers[n] {
				nt.logf("%s becomes a manager", n.spot.name())
			}
			nt.managers[n] = true
			nt.result.Rivals = nt.result.Rivals || slices.Contains(managed, n.spot.site)
			managed = append(managed, n.spot.site)
		}
	}
}

func (nt *night) managing() []*node {
	return slices.DeleteFunc(live(nt.spots), func(n *node) bool { return n.core.Stats(nt.local(n)).Manages == 0 })
}

func (nt *night) fault() {
	k := nt.k
	nt.result.Faults++
	pilot := nt.anyPilot()
	switch managers := nt.managing(); k.Rand().IntN(8) {
	case 0:
		nt.interruptLauncher()
	case 1, 2:
		if len(managers) > 0 {
			nt.replace(managers[k.Rand().IntN(len(managers))])
		}
	case 3: // a site splits
		nt.cutSpot(nt.spots[1+k.Rand().IntN(len(nt.spots)-1)], k.Between(time.Second, 30*time.Second))
	case 4:
		nt.cutSite(nt.sites[k.Rand().IntN(len(nt.sites)-1)], k.Between(time.Second, 30*time.Second))
	case 5:
		if pilot != nil {
			nt.replace(pilot.node)
		}
	case 6:
		// Wall times are so short here that a task would fail for outlasting two. Later pilots are preempted.
		if pilot != nil && nt.hadWallTime {
			nt.endPilot(pilot, wire.ReasonSignal)
		} else if pilot != nil {
			nt.wallTime(pilot)
		}
	case 7:
		if pilot != nil && len(pilot.node.order) > 0 {
			nt.breakLink(pilot.node.order[0])
		}
	}
}

// replace kills a node or its host, and starts a replacement later.
func (nt *night) replace(n *node) {
	nt.crash(n, nt.k.Chance(0.5))
	nt.k.After(nt.k.Between(2*time.Second, 30*time.Second), func() { nt.boot(n.spot) })
}

// wallTime ends a pilot as the batch scheduler does at the wall time limit, and then starts the next
// pilot.
func (nt *night) wallTime(s *spot) {
	nt.hadWallTime = true
	nt.endPilot(s, wire.ReasonWalltime)
}

func (nt *night) endPilot(s *spot, why wire.ReasonCode) {
	nt.logf("the scheduler ends %s: %s", s.name(), why)
	nt.input(s.node, func(n *node) {
		n.core.DrainBy(nt.local(n), wire.Reason{Code: why}, time.Second, 5*time.Second)
	})
	nt.k.After(8*time.Second, func() { nt.boot(s) })
}

// interruptLauncher suspends or kills the launcher for a random time.
func (nt *night) interruptLauncher() {
	switch d := nt.k.Between(3*time.Second, 45*time.Second); {
	case !nt.launcher().alive || nt.spots[0].cut: // the launcher is away already
	case nt.k.Chance(0.5):
		nt.sleep(d)
	default:
		nt.crash(nt.launcher(), nt.k.Chance(0.5))
		nt.k.After(d, nt.resume)
	}
}

// resume starts a launcher to replace a dead one. The new launcher knows only the dead one's record.
func (nt *night) resume() {
	j := nt.job
	if nt.launcher().alive || j.ended {
		return
	}
	nt.result.Launchers++
	nt.boot(nt.spots[0])
	nt.restore()
	j.orphaned = 0
	j.spec.Epoch++
	nt.lead(j)
}

// restoreSweep leaves only the tasks whose results have not been collected.
func (nt *night) restoreSweep() {
	j := nt.job
	rest := sweep.Spec{Tasks: len(j.sweep.tasks), AwaitRecord: true, Earlier: nt.siteNames()}
	for i, t := range j.sweep.tasks {
		if t.done == 0 {
			rest.Run = append(rest.Run, wire.Range{First: uint32(i), Count: 1})
		}
	}
	j.spec.Sweep = &rest
}

func (nt *night) siteNames() (names []string) {
	for _, s := range nt.sites[:len(nt.sites)-1] {
		names = append(names, s.name)
	}
	return names
}

// finish waits for the end of the job, and checks it.
func (nt *night) finish() Night {
	nt.until(nt.k.Now().Add(endBound))
	nt.checkEnded()
	if nt.job.ended && nt.job.end.Outcome != job.OK {
		nt.violate("the job ends with %s: %s", nt.job.end.Outcome, nt.job.end.Reason)
	}
	r := nt.result
	r.Tasks = len(nt.job.sweep.tasks)
	r.Runs = nt.job.sweep.runs
	r.Managers = len(nt.managers)
	r.Violations = nt.violations
	for n := range nt.managers {
		if n.spot.role == wire.RolePilot {
			r.Successors++
		}
	}
	return r
}

// queueJob returns the ID of the batch job that a pilot runs in. It is empty except in [RunNight], the
// only simulation with batch schedulers.
func (w *world) queueJob(s *spot) string {
	if w.cfg.Alone == 0 || s.role != wire.RolePilot {
		return ""
	}
	return fmt.Sprint(w.ids)
}

// handOver passes a pilot's bundle to a hub. It retries until the hub has stored the bundle.
func (w *world) handOver(n *node, h core.Handover) {
	id := h.Msg.Bundle.ID(h.Msg.Job)
	if !n.alive || !n.bundles[id] {
		return
	}
	if hub := w.byID[n.core.SiteHub()]; hub != nil && hub.alive && !blocked(n.spot, hub.spot) {
		if held, err := hub.core.Hold(w.local(hub), n.id, &h.Msg); err == nil {
			hub.bundles[held] = true
			t := hub.tasksOf(id.Job)
			t.seq = max(t.seq, held.Seq)
			w.settle(hub)
			w.input(n, func(n *node) { n.core.Handed(w.local(n), id) })
			return
		}
	}
	w.input(n, func(n *node) { n.core.NotHanded(w.local(n), id.Job, n.core.SiteHub()) })
	w.k.After(500*time.Millisecond, func() { w.handOver(n, h) })
}

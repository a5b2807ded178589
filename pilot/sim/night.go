package sim

import (
	"fmt"
	"slices"
	"time"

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
func RunNight(seed uint64, log func(now time.Duration, text string)) Night {
	sites := 1 + int(seed%2)
	x := newNight(seed, sites, 4-sites, 100, nightLease, log)
	x.noise = 0.01
	end := x.k.Now() + time.Minute
	at := x.k.Now() + x.k.Between(time.Second, 8*time.Second)
	for x.k.At(at, x.interruptLauncher); at < end; at += x.k.Between(time.Second, 10*time.Second) {
		x.k.At(at, x.fault)
	}
	x.until(end)
	x.resume()
	x.endFaults()
	return x.finish()
}

func newNight(seed uint64, sites, pilotsEach, tasks int, lease time.Duration, log func(time.Duration, string)) *night {
	cfg := SweepConfig{Sites: sites, Slots: 2 * sites * pilotsEach, Cores: 2, RTT: 100 * time.Millisecond}
	l := cfg.layout()
	for i := range l.Sites {
		if seed%8 != 7 { // most sites are connected only through the launcher
			l.Sites[i].Reach = closed
		}
	}
	x := &night{world: newWorld(worldConfig{Seed: seed, Layout: l, Skew: true, Alone: lease, Log: log}), managers: make(map[*node]bool)}
	x.build(time.Second)
	x.k.Run(5 * time.Second)
	spec := job.Spec{ID: x.jobID(), Want: tasks, Lease: nodeLease, Alone: lease, Beat: nightBeat, Epoch: 1, Sweep: &sweep.Spec{Tasks: tasks, AwaitRecord: true},
		Program:  wire.Program{Argv: []string{"app"}, Table: "tasks", KillGrace: time.Second},
		Managers: func(string) job.Terms { return job.Terms{Lease: lease, Queue: true} }}
	x.job = x.submit(spec, nightTask)
	x.job.steady = false
	x.restore = x.restoreSweep
	return x
}

// until runs the simulation until end, or until the job ends, and records which nodes are managers.
func (x *night) until(end time.Duration) {
	for x.k.Now() < end && !x.job.ended && len(x.violations) == 0 {
		x.k.Run(min(end, x.k.Now()+time.Second))
		var managed []*siteState
		for _, n := range x.managing() {
			if !x.managers[n] {
				x.logf("%s becomes a manager", n.spot.name())
			}
			x.managers[n] = true
			x.result.Rivals = x.result.Rivals || slices.Contains(managed, n.spot.site)
			managed = append(managed, n.spot.site)
		}
	}
}

func (x *night) managing() []*node {
	return slices.DeleteFunc(live(x.spots), func(n *node) bool { return n.core.Stats(x.local(n)).Manages == 0 })
}

func (x *night) fault() {
	k := x.k
	x.result.Faults++
	pilot := x.anyPilot()
	switch managers := x.managing(); k.Rand().IntN(8) {
	case 0:
		x.interruptLauncher()
	case 1, 2:
		if len(managers) > 0 {
			x.replace(managers[k.Rand().IntN(len(managers))])
		}
	case 3: // a site splits
		x.cutSpot(x.spots[1+k.Rand().IntN(len(x.spots)-1)], k.Between(time.Second, 30*time.Second))
	case 4:
		x.cutSite(x.sites[k.Rand().IntN(len(x.sites)-1)], k.Between(time.Second, 30*time.Second))
	case 5:
		if pilot != nil {
			x.replace(pilot.node)
		}
	case 6:
		// Wall times are so short here that a task would fail for outlasting two. Later pilots are preempted.
		if pilot != nil && x.hadWallTime {
			x.endPilot(pilot, wire.ReasonSignal)
		} else if pilot != nil {
			x.wallTime(pilot)
		}
	case 7:
		if pilot != nil && len(pilot.node.order) > 0 {
			x.breakLink(pilot.node.order[0])
		}
	}
}

// replace kills a node or its host, and starts a replacement later.
func (x *night) replace(n *node) {
	x.crash(n, x.k.Chance(0.5))
	x.k.After(x.k.Between(2*time.Second, 30*time.Second), func() { x.boot(n.spot) })
}

// wallTime ends a pilot as the batch scheduler does at the wall time limit, and then starts the next
// pilot.
func (x *night) wallTime(s *spot) {
	x.hadWallTime = true
	x.endPilot(s, wire.ReasonWalltime)
}

func (x *night) endPilot(s *spot, why wire.ReasonCode) {
	x.logf("the scheduler ends %s: %s", s.name(), why)
	x.input(s.node, func(n *node) {
		n.core.DrainBy(x.local(n), wire.Reason{Code: why}, time.Second, 5*time.Second)
	})
	x.k.After(8*time.Second, func() { x.boot(s) })
}

// interruptLauncher suspends or kills the launcher for a random time.
func (x *night) interruptLauncher() {
	switch d := x.k.Between(3*time.Second, 45*time.Second); {
	case !x.launcher().alive || x.spots[0].cut:
	case x.k.Chance(0.5):
		x.sleep(d)
	default:
		x.crash(x.launcher(), x.k.Chance(0.5))
		x.k.After(d, x.resume)
	}
}

// resume starts a launcher to replace a dead one. The new launcher knows only the dead one's record.
func (x *night) resume() {
	j := x.job
	if x.launcher().alive || j.ended {
		return
	}
	x.result.Launchers++
	x.boot(x.spots[0])
	x.restore()
	j.orphaned = 0
	j.spec.Epoch++
	x.lead(j)
}

// restoreSweep leaves only the tasks whose results have not been collected.
func (x *night) restoreSweep() {
	j := x.job
	rest := sweep.Spec{Tasks: len(j.sweep.tasks), AwaitRecord: true, Earlier: x.siteNames()}
	for i, t := range j.sweep.tasks {
		if t.done == 0 {
			rest.Run = append(rest.Run, wire.Range{First: uint32(i), Count: 1})
		}
	}
	j.spec.Sweep = &rest
}

func (x *night) siteNames() (names []string) {
	for _, s := range x.sites[:len(x.sites)-1] {
		names = append(names, s.name)
	}
	return names
}

// finish waits for the end of the job, and checks it.
func (x *night) finish() Night {
	x.until(x.k.Now() + endBound)
	x.checkEnded()
	if x.job.ended && x.job.end.Outcome != job.OK {
		x.violate("the job ends with %s: %s", x.job.end.Outcome, x.job.end.Reason)
	}
	r := x.result
	r.Tasks, r.Runs, r.Managers, r.Violations = len(x.job.sweep.tasks), x.job.sweep.runs, len(x.managers), x.violations
	for n := range x.managers {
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
	id, hub := h.Msg.Bundle.ID(h.Msg.Job), w.byID[h.Hub]
	if !n.alive || !hub.alive || !n.bundles[id] {
		return
	}
	if !blocked(n.spot, hub.spot) {
		if held, err := hub.core.Hold(w.local(hub), n.id, &h.Msg); err == nil {
			hub.bundles[held] = true
			t := hub.tasksOf(id.Job)
			t.seq = max(t.seq, held.Seq)
			w.settle(hub)
			w.input(n, func(n *node) { n.core.Handed(w.local(n), id) })
			return
		}
	}
	w.k.After(500*time.Millisecond, func() { w.handOver(n, h) })
}

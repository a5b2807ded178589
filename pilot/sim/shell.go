package sim

import (
	"maps"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// shell is the simulated environment of a node: its processes, its results, and the outputs that are being
// collected.
type shell struct {
	slots     []*process // the process in each slot, or nil
	processes map[wire.Key]*process
	bundles   map[wire.BundleID]bool   // stored results; those of a worker exist from its start
	collects  map[wire.Key]wire.NodeID // the node that has each worker's results, while they are being collected
	tasks     map[wire.JobID]*pilotTasks
}

type process struct {
	key     wire.Key
	slots   []int
	running bool
	ended   bool
	save    bool            // the files that the process changed are to be saved
	task    func(wire.Exit) // ends the running task; nil if there is none
}

func (s *shell) init(slots int) {
	s.slots = make([]*process, slots)
	s.processes = make(map[wire.Key]*process)
	s.bundles = make(map[wire.BundleID]bool)
	s.collects = make(map[wire.Key]wire.NodeID)
}

// apply carries out the actions that a node's core has requested, such as sending messages and starting
// workers.
func (w *world) apply(n *node, fx core.Effects) {
	if len(fx.Sends) > maxSends+len(n.links)*8 {
		w.violate("node %s sends %d messages at once, such as %T", n.spot.name(), len(fx.Sends), fx.Sends[len(fx.Sends)/2].Msg)
	}
	if w.onEffects != nil {
		w.onEffects(n, &fx)
	}
	n.routes.learn(&fx)

	for _, id := range fx.Unresponsive {
		w.hangUp(n, id)
	}
	for _, s := range fx.Sends {
		w.send(n, s)
	}
	for _, a := range fx.Dials {
		if o := w.byID[a.ID]; o != nil && o.alive {
			w.dial(n, o)
		}
	}

	for _, f := range fx.Fetches {
		w.k.After(w.opDelay(n, 50*time.Millisecond, 2*time.Second), func() {
			err := ""
			if w.transferFails(0.01) {
				err = "simulated disconnect of the file holder"
			}
			w.input(n, func(n *node) { n.core.Fetched(w.local(n), f.Job, f.Root, err) })
		})
	}

	for _, s := range fx.Starts {
		w.startWorker(n, s)
	}
	for _, x := range fx.Kills {
		w.kill(n, x)
	}

	for _, c := range fx.Collects {
		if c.ID().IsWorker() {
			n.collects[c.ID().Key()] = c.Node
			w.collect(n, c)
		} else {
			w.gather(n, c, w.k.Now().Add(time.Minute))
		}
	}
	for _, id := range fx.Discards {
		if !n.bundles[id] || n.processes[id.Key()] != nil {
			w.violate("%s discards %+v, which it does not have or which is still running", n.spot.name(), id)
		}
		delete(n.bundles, id)
	}
	for _, h := range fx.Handovers {
		w.k.After(0, func() { w.handOver(n, h) })
	}

	w.applyTasks(n, fx)
	for _, news := range fx.Membership {
		w.session.deliver(n, news)
	}
	for _, id := range fx.DroppedJobs {
		delete(n.tasks, id)
		maps.DeleteFunc(n.bundles, func(b wire.BundleID, _ bool) bool { return b.Job == id })
	}

	for _, e := range fx.Events {
		w.event(n, e)
	}

	if fx.Clean {
		w.k.After(w.opDelay(n, time.Millisecond, 100*time.Millisecond), func() {
			w.input(n, func(n *node) { n.core.Cleaned(w.local(n), "", "") })
		})
	}
	if fx.Leave != nil {
		if len(n.processes) > 0 {
			w.violate("node %s leaves (%s) with %d workers running", n.id.Short(), fx.Leave.Reason, len(n.processes))
		}
		w.logf("node %s (%s) leaves: %s", n.id.Short(), n.spot.name(), fx.Leave.Reason)
		n.leaves = true
		w.k.After(100*time.Millisecond, func() { w.crash(n, false) })
	}
}

// opDelay returns a random duration between lo and hi for an operation on n, or five times that if the
// machine is slow.
func (w *world) opDelay(n *node, lo, hi time.Duration) time.Duration {
	d := w.k.Between(lo, hi)
	if n.spot.slow {
		d *= 5
	}
	return d
}

func (w *world) startWorker(n *node, s core.Start) {
	p := &process{key: s.Key, slots: s.Slots}
	w.checkStart(n, s)
	for _, i := range s.Slots {
		n.slots[i] = p
	}
	n.processes[s.Key] = p
	n.bundles[s.Key.Bundle()] = true
	w.k.Trace(3, uint64(n.spot.index), uint64(s.Key.Rank), uint64(s.Key.Attempt))

	j := w.jobOf[s.Key.Job]
	w.k.After(w.opDelay(n, 5*time.Millisecond, 50*time.Millisecond), func() {
		if p.ended {
			return
		}
		if n.spot.bad {
			w.end(n, p, wire.Exit{Reason: wire.ExitStartFailed, Why: wire.ErrorReason("simulated start failure")})
			return
		}

		p.running = true
		w.input(n, func(n *node) { n.core.Started(w.local(n), p.key, 1000+int(p.key.Rank), wire.Sandbox{}) })
		if j.sweep != nil {
			w.nextTask(n, p)
			return
		}
		if w.session != nil {
			w.session.begin(n, p)
			return
		}

		last := j.runTime
		if !j.steady {
			last = w.k.Between(j.runTime/2, j.runTime*3/2)
		}
		w.k.After(last, func() {
			exit := wire.Exit{Reason: wire.ExitProgram}
			if w.k.Chance(j.fails) {
				exit.Code = 3
			}
			w.end(n, p, exit)
		})
	})
}

// end ends a process. It does nothing if the process has already ended.
func (w *world) end(n *node, p *process, exit wire.Exit) {
	if p.ended || !n.alive {
		return
	}
	p.ended = true
	for _, i := range p.slots {
		n.slots[i] = nil
	}
	delete(n.processes, p.key)
	if p.task != nil {
		p.task(wire.Exit{Reason: wire.ExitDrained})
	}
	if t := n.tasks[p.key.Job]; t != nil {
		t.idle = slices.DeleteFunc(t.idle, func(x *process) bool { return x == p })
		w.k.After(0, func() { w.closeBundle(n, p.key.Job, t) })
	}
	result := wire.Result{Exit: exit, Stdout: int64(p.key.Rank)}
	if p.save && p.running {
		result.Root = wire.Digest{byte(p.key.Rank >> 8), byte(p.key.Rank), byte(p.key.Attempt), 1}
	}
	w.input(n, func(n *node) { n.core.Exited(w.local(n), p.key, result) })
}

// exitTime is the longest time that a program needs to exit after SIGTERM, unless its pilot is leaving.
const exitTime = time.Second

func (w *world) kill(n *node, x core.Kill) {
	p := n.processes[x.Key]
	if p == nil {
		return
	}
	p.save = x.Save
	grace := x.Grace
	if grace == wire.GracePeriod {
		grace = exitTime
	}
	w.k.After(w.k.Between(0, grace)+w.opDelay(n, time.Millisecond, 20*time.Millisecond), func() {
		w.end(n, p, wire.Exit{Reason: wire.ExitKilled, Signal: 9, Why: x.Reason})
	})
}

// collect fetches a worker's output files for n, which is the job's primary. It retries until it reaches the
// worker's node or the files are no longer wanted.
func (w *world) collect(n *node, c core.Collect) {
	key := c.ID().Key()
	w.k.After(w.opDelay(n, 10*time.Millisecond, 500*time.Millisecond), func() {
		holder, wanted := n.collects[key]
		if !n.alive || !wanted {
			return
		}

		o := w.byID[holder]
		if _, d := w.findRoute(n, o); n != o && d == 0 {
			w.collect(n, c)
			return
		}

		delete(n.collects, key)
		err := ""
		if !o.bundles[c.ID()] {
			err = "the worker's directory does not exist"
		}
		w.input(n, func(n *node) {
			if err == "" && w.transferFails(0.002) {
				n.core.NotStored(w.local(n), key, "simulated full disk", false)
				return
			}
			j := w.jobOf[key.Job]
			if c.Save && err == "" && j.granted[key.Rank] == c.Node && j.newest[key.Rank] == key.Attempt {
				j.saved[key.Rank] = c.Bundle.Root
			}
			n.core.Collected(w.local(n), c.Node, c.ID(), err)
		})
	})
}

// event handles an event that a node reports to its user.
func (w *world) event(n *node, e core.Event) {
	if w.onEvent != nil {
		w.onEvent(n, e)
	}

	switch e := e.(type) {
	case core.WorkerChanged:
		j := w.jobOf[e.Key.Job]
		w.k.Trace(4, uint64(e.Change), uint64(e.Key.Rank), uint64(e.Key.Attempt))
		if e.Change.Final() {
			delete(n.collects, e.Key)
		}

		switch e.Change {
		case job.HeldByHub:
			if _, collecting := n.collects[e.Key]; collecting {
				n.collects[e.Key] = e.Peer.ID
			}
		case job.Granted:
			if n == w.launcher() { // a manager may not know the newest attempt
				w.checkGranted(j, e.Key)
			}
			j.granted[e.Key.Rank] = e.Peer.ID
			site := w.byID[e.Peer.ID].spot.site.name // the event has no site if the overlay has lost the pilot
			if j.sites[e.Key.Rank] != site {         // saved files do not move to another site
				delete(j.saved, e.Key.Rank)
			}
			j.sites[e.Key.Rank] = site
			j.grants = append(j.grants, w.k.Now())
		case job.Done:
			w.checkDone(j, e.Key)
		case job.Lost:
			j.lost++
			delete(j.granted, e.Key.Rank)
			w.logf("job %s: worker %d.%d on %s lost: %s", e.Key.Job.Short(), e.Key.Rank, e.Key.Attempt, e.Peer.ID.Short(), e.Reason)
		}
	case core.TasksDone:
		w.record(n, e)
	case core.TasksRequeued:
		w.tasksRequeued(e)
	case core.JobEnded:
		j := w.jobOf[e.Job]
		if j.ended {
			w.violate("job %s ends twice", e.Job.Short())
		}
		j.endedAt = w.k.Now()
		j.ended = true
		j.end = e
		w.logf("job %s ends: %v %d %s", e.Job.Short(), e.Outcome, e.Exit, e.Reason)
		for _, key := range sortedKeys(n.collects) {
			if key.Job == e.Job {
				delete(n.collects, key)
			}
		}
	case core.PeersDown:
		for _, p := range e.Peers {
			w.logf("%s: peer %s is down: %s", n.spot.name(), p.ID.Short(), e.Reason)
			w.checkDeath(n, p, e.Reason)
		}
	}
}

func sortedKeys[V any](m map[wire.Key]V) []wire.Key {
	keys := make([]wire.Key, 0, len(m))
	for key := range m {
		keys = append(keys, key)
	}
	slices.SortFunc(keys, wire.Key.Compare)
	return keys
}

// transferFails reports whether a file transfer gets an injected error. While there is noise, that has the
// probability p.
func (w *world) transferFails(p float64) bool {
	return w.noise > 0 && !w.cfg.ReliableTransfers && w.k.Chance(p)
}

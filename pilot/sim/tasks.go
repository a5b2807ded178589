package sim

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// pilotTasks simulates the executor's state for the tasks of one sweep at one pilot.
type pilotTasks struct {
	waiting []wire.TaskEnd
	idle    []*process     // workers without a task
	ended   []wire.TaskEnd // ended tasks for the next bundle, a group of task results that is reported together
	seq     uint64         // sequence number of the latest bundle
	first   mono.Instant   // when the first task ended here
	closing bool           // a timer is pending that will report the ended tasks as a bundle
}

// sweepState is the state of a sweep as the invariant checks record it.
type sweepState struct {
	tasks   []taskState
	took    time.Duration // task duration; varies by ±50% unless the job is steady
	running int
	most    int           // most tasks that ran at once
	busy    time.Duration // total time that workers spent on tasks
	runs    int
	done    int
}

type taskState struct {
	ran  []taskRun
	done uint32 // number of the attempt whose result was accepted; 0 if there is none
}

type taskRun struct {
	attempt uint32
	at      wire.NodeID
}

// applyTasks carries out the sweep-related actions that a node's core has requested.
func (w *world) applyTasks(n *node, fx core.Effects) {
	for _, h := range fx.TaskBatches {
		w.queueTasks(n, h)
	}
	for _, p := range fx.InputRequests {
		w.k.After(w.opDelay(n, time.Millisecond, 50*time.Millisecond), func() {
			w.input(n, func(n *node) {
				n.core.Prepared(w.local(n), p.Job, p.Batch.Seq, wire.Digest{2}, wire.Digest{}, "")
			})
		})
	}
}

func (s *shell) tasksOf(id wire.JobID) *pilotTasks {
	t := s.tasks[id]
	if t == nil {
		t = new(pilotTasks)
		if s.tasks == nil {
			s.tasks = make(map[wire.JobID]*pilotTasks)
		}
		s.tasks[id] = t
	}
	return t
}

// queueTasks queues a batch of tasks for a job's workers. If the batch is a recall, it instead gives back those
// of its tasks that have not started.
func (w *world) queueTasks(n *node, h core.TaskBatch) {
	t := n.tasksOf(h.Job)
	var added []wire.TaskEnd
	for _, r := range h.Batch.Ranges {
		if !h.Batch.Recall {
			for i := r.First; i < r.First+r.Count; i++ {
				added = append(added, wire.TaskEnd{Index: i, Attempt: h.Batch.Attempt})
			}
			continue
		}
		remaining := t.waiting[:0]
		for _, e := range t.waiting {
			if e.Index < r.First || e.Index-r.First >= r.Count {
				remaining = append(remaining, e)
				continue
			}
			e.Exit.Reason = wire.ExitDrained
			t.ended = append(t.ended, e)
		}
		t.waiting = remaining
	}

	if h.Batch.Recall {
		w.k.After(0, func() { w.closeBundle(n, h.Job, t) })
		return
	}

	if h.Batch.First {
		t.waiting = append(added, t.waiting...)
	} else {
		t.waiting = append(t.waiting, added...)
	}
	for len(t.idle) > 0 && len(t.waiting) > 0 {
		p := t.idle[0]
		t.idle = t.idle[1:]
		w.nextTask(n, p)
	}
}

// nextTask starts the next waiting task on a worker, or marks the worker idle.
func (w *world) nextTask(n *node, p *process) {
	id := p.key.Job
	t := n.tasksOf(id)
	s := w.jobOf[id].sweep
	if p.ended || !n.alive {
		return
	}

	if len(t.waiting) == 0 {
		t.idle = append(t.idle, p)
		w.k.After(0, func() { w.closeBundle(n, id, t) })
		return
	}

	e := t.waiting[0]
	t.waiting = t.waiting[1:]
	w.checkTaskStart(n, id, e)
	began := n.spot.awake(w.k.Now())
	took := s.took
	if !w.jobOf[id].steady {
		took = w.k.Between(took/2, took*3/2)
	}

	s.runs++
	s.running++
	s.most = max(s.most, s.running)

	finish := func(exit wire.Exit) {
		s.running--
		p.task = nil
		e.Took = n.spot.awake(w.k.Now()).Sub(began)
		e.Exit = exit
		s.busy += e.Took
		w.taskEnded(n, id, e)
	}
	p.task = finish

	var end func()
	end = func() {
		if p.ended {
			return
		}
		if !n.alive {
			s.running--
			return
		}
		if rest := began.Add(took).Sub(n.spot.awake(w.k.Now())); rest > 0 {
			w.k.After(max(0, n.spot.wakesAt.Sub(w.k.Now()))+rest, end)
			return
		}
		exit := wire.Exit{Reason: wire.ExitProgram}
		if w.k.Chance(w.jobOf[id].fails) {
			exit.Code = 3
		}
		finish(exit)
		w.nextTask(n, p)
	}

	w.k.After(took, end)
}

// taskEnded adds a task's result to the next bundle of results. The bundle is reported when it is full, or
// after a delay.
func (w *world) taskEnded(n *node, id wire.JobID, e wire.TaskEnd) {
	t := n.tasksOf(id)
	t.ended = append(t.ended, e)
	if t.first == 0 {
		t.first = w.k.Now()
	}
	if len(t.ended) == wire.MaxEnded {
		w.closeBundle(n, id, t)
	} else if !t.closing {
		t.closing = true
		w.k.After(sweep.BundleWait(w.k.Now().Sub(t.first)), func() {
			t.closing = false
			w.closeBundle(n, id, t)
		})
	}
}

func (w *world) closeBundle(n *node, id wire.JobID, t *pilotTasks) {
	for len(t.ended) > 0 && n.alive && n.tasks[id] == t {
		t.seq++
		b := wire.Bundle{Seq: t.seq, Ended: t.ended[:min(len(t.ended), wire.MaxEnded)], Root: wire.Digest{1}}
		t.ended = append([]wire.TaskEnd(nil), t.ended[len(b.Ended):]...)
		n.bundles[b.ID(id)] = true
		w.input(n, func(n *node) { n.core.TasksEnded(w.local(n), id, b) })
	}
}

// gather fetches a bundle of task results for n, which is the job's primary. While there is no route, it retries
// up to the time until.
func (w *world) gather(n *node, g core.Collect, until mono.Instant) {
	o := w.byID[g.Node]
	_, far := w.findRoute(n, o)
	w.k.After(far+w.opDelay(n, 5*time.Millisecond, 50*time.Millisecond), func() {
		if !n.alive {
			return
		}
		err := ""
		switch t := o.tasks[g.Job]; {
		case !o.alive:
			err = "the node with the bundle is dead"
		case far == 0 && n != o && w.k.Now() < until:
			w.gather(n, g, until)
			return
		case far == 0 && n != o:
			err = "no route to the node with the bundle"
		case t == nil || t.seq < g.Bundle.Seq:
			err = "the bundle does not exist"
		case !o.bundles[g.ID()] && !w.jobOf[g.Job].ended:
			w.violate("bundle %d of %s was removed before the launcher fetched it", g.Bundle.Seq, o.spot.name())
		}

		if w.transferFails(0.002) {
			err = "simulated full disk"
		}
		w.input(n, func(n *node) { n.core.Collected(w.local(n), g.Node, g.ID(), err) })
	})
}

// checkTaskStart checks that each attempt of a task runs only once.
func (w *world) checkTaskStart(n *node, id wire.JobID, e wire.TaskEnd) {
	t := &w.jobOf[id].sweep.tasks[e.Index]
	for _, r := range t.ran {
		// With site managers, each primary numbers the attempts anew, so numbers may repeat.
		if r.attempt == e.Attempt && w.jobOf[id].spec.Managers == nil {
			w.violate("attempt %d of task %d runs on %s and on %s", e.Attempt, e.Index, r.at.Short(), n.id.Short())
		}
	}
	t.ran = append(t.ran, taskRun{e.Attempt, n.id})
}

// record simulates the launcher writing task results to tasks.csv. If the sweep has AwaitRecord set, the
// write takes some time, during which the launcher may be killed.
func (w *world) record(n *node, e core.TasksDone) {
	if !w.jobOf[e.Job].spec.Sweep.AwaitRecord {
		w.tasksDone(e)
		return
	}
	w.k.After(w.k.Between(time.Millisecond, 3*time.Second), func() {
		w.input(n, func(n *node) {
			w.tasksDone(e)
			n.core.Recorded(w.local(n), e, true)
		})
	})
}

// tasksDone checks that exactly one result of each task counts, and that it comes from an attempt that
// ran.
func (w *world) tasksDone(e core.TasksDone) {
	s := w.jobOf[e.Job].sweep
	for _, x := range e.Bundle.Ended {
		t := &s.tasks[x.Index]
		if t.done != 0 {
			w.violate("task %d is done by attempt %d and by %d", x.Index, t.done, x.Attempt)
		}
		holder := w.byID[e.Peer.ID]
		ranThere := func(r taskRun) bool {
			at := w.byID[r.at].spot
			host := e.Bundle.Host // the host is empty if the hub has not received the pilot's Hello
			kept := holder.spot.role == wire.RoleHub && at.site == holder.spot.site && (host == "" || host == at.name())
			return r.attempt == x.Attempt && (r.at == holder.id || kept)
		}
		if !slices.ContainsFunc(t.ran, ranThere) {
			w.violate("task %d is reported done by attempt %d on %s, but that attempt did not run there", x.Index, x.Attempt, e.Peer.ID.Short())
		}
		t.done = x.Attempt
		s.done++
	}
}

// tasksRequeued discards the results of tasks that will run again.
func (w *world) tasksRequeued(e core.TasksRequeued) {
	s := w.jobOf[e.Job].sweep
	for _, x := range e.Ended {
		if t := &s.tasks[x.Index]; t.done != 0 {
			t.done = 0
			s.done--
		}
	}
}

package core

import (
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// The effects that concern the tasks of sweeps. See [Effects] for their handling, and package sweep
// for the protocol.
type (
	TaskBatch    = sweep.TaskBatch
	InputRequest = sweep.InputRequest
)

// TasksExited reports that count tasks have exited with status 0, and that their bundle seq is delayed.
func (n *Node) TasksExited(now mono.Instant, id wire.JobID, seq uint64, count int) {
	if c := n.jobs.hosting.job(id); c != nil {
		c.TasksExited(now, seq, count, n.jobs.out.jobEffects())
		n.jobs.hosting.absorb(now)
	}
	n.settle(now)
}

// TasksEnded reports that tasks of a [TaskBatch] have ended. Bundle b describes their results.
func (n *Node) TasksEnded(now mono.Instant, id wire.JobID, b wire.Bundle) {
	if c := n.jobs.hosting.job(id); c != nil {
		c.TasksEnded(now, b, n.jobs.out.jobEffects())
		n.jobs.hosting.absorb(now)
	}
	n.settle(now)
}

// Prepared answers an [InputRequest]. If err is empty, the file set can be fetched from this node.
// Otherwise err describes the failure.
func (n *Node) Prepared(now mono.Instant, id wire.JobID, batch uint64, root, times wire.Digest, err string) {
	if p := n.jobs.primary(id); p != nil && p.Sweep() != nil {
		p.Sweep().Prepared(now, batch, root, times, clip(err), n.jobs.out.jobEffects())
		n.jobs.absorbJob(now, p)
	}
	n.settle(now)
}

// Recorded reports whether the results in a [TasksDone] event are on the launcher's disk. If not, they stay at the site.
func (n *Node) Recorded(now mono.Instant, e TasksDone, stored bool) {
	if p := n.jobs.primary(e.Job); p != nil && p.Sweep() != nil {
		p.Sweep().Recorded(now, e.Peer.ID, e.Bundle.Seq, stored, n.jobs.out.jobEffects())
		n.jobs.absorbJob(now, p)
	}
	n.settle(now)
}

// Sweep returns the state of the tasks of a sweep that this node manages.
func (n *Node) Sweep(id wire.JobID) (sweep.Summary, bool) {
	if p := n.jobs.primary(id); p != nil && p.Sweep() != nil {
		return p.Sweep().Summary(), true
	}
	return sweep.Summary{}, false
}

// Dispatcher returns the state of each task of a sweep that this node manages, or nil. The caller must not
// change it or keep it.
func (n *Node) Dispatcher(id wire.JobID) *sweep.Dispatcher {
	if p := n.jobs.primary(id); p != nil && p.Sweep() != nil {
		return p.Sweep().Dispatcher()
	}
	return nil
}

// StalledTasks returns the tasks of a sweep that a silent node may be running, once no other task waits. It also returns
// about when the last silent pilot is given up, or 0 if this node knows of none.
func (n *Node) StalledTasks(now mono.Instant, id wire.JobID) (tasks []uint32, until mono.Instant) {
	if d := n.Dispatcher(id); d != nil {
		tasks = d.Stalled()
	}
	if len(tasks) == 0 {
		return nil, 0
	}

	sites := make(map[string]bool)
	for _, pilot := range n.overlay.SilentPilots() {
		sites[n.Describe(pilot).Site] = true
	}
	for site := range sites {
		for _, s := range n.Silences(now, site) {
			until = max(until, s.Until)
		}
	}
	return tasks, until
}

// Describe returns the known information about another node.
func (n *Node) Describe(id wire.NodeID) wire.Peer { return n.overlay.Describe(id) }

// ExpectHosts sets how long a sweep that this node manages waits for hosts that have not been tried, if its tasks
// fail on all others.
func (n *Node) ExpectHosts(now mono.Instant, id wire.JobID, wait time.Duration) {
	if p := n.jobs.primary(id); p != nil && p.Sweep() != nil {
		p.Sweep().ExpectHosts(wait)
		n.jobs.tickSoon(now)
	}
	n.settle(now)
}

// ExplainLoss passes the scheduler's reason for the end of a pilot to the sweeps that this node manages. See
// [sweep.Deaths.Explain].
func (n *Node) ExplainLoss(now mono.Instant, pilot wire.NodeID, cause wire.Reason) {
	for _, p := range n.jobs.primaries {
		if p.Sweep() != nil {
			p.Sweep().ExplainLoss(now, pilot, cause.Clip(wire.MaxReason), n.jobs.out.jobEffects())
			n.jobs.absorbJob(now, p)
		}
	}
	n.settle(now)
}

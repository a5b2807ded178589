package core

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

const (
	pauseGrace = time.Second     // time from the stop signal to the kill, for the workers of a pilot that pauses
	evictGrace = 3 * time.Second // time for reporting an eviction, before the job's files are removed
)

// Pause stops all workers for the host's owner, and offers no slots until [Node.Resume]. The workers and tasks
// run again elsewhere or later, and that does not count as a retry.
func (n *Node) Pause(now mono.Instant, reason wire.Reason) {
	js := &n.jobs
	js.slots.paused = true
	if js.slots.own != nil {
		for _, c := range slices.Clone(js.slots.own.Claims()) {
			js.slots.release(c, reason)
		}
	}
	for _, c := range slices.Clone(js.hosting.jobs) {
		c.Pause(now, reason, pauseGrace, js.out.jobEffects())
		js.hosting.absorb(now)
	}
	n.settle(now)
}

// Resume ends a [Node.Pause].
func (n *Node) Resume(now mono.Instant) {
	n.slots.paused = false
	n.slots.retry(wire.JobID{})
	n.settle(now)
}

// Evict kills the workers of a job that has exceeded a limit of the host, and offers the job no more slots. The
// job continues on other pilots.
//
// The job's primary decides when the job's files are removed, and it may be hostile. So the caller repeats Evict
// while the limit is exceeded, and the files are then removed after a short time.
func (n *Node) Evict(now mono.Instant, id wire.JobID, reason wire.Reason) {
	js := &n.jobs
	c := js.hosting.job(id)
	if c == nil {
		return
	}

	for _, claim := range slices.Clone(js.slots.own.Claims()) {
		if claim.Job == id {
			js.slots.release(claim, reason)
		}
	}

	s := js.slots.interest(id)
	s.refusedUntil = now.Add(wire.MaxTime)
	s.byManager = false
	if c.Evict(now, reason, js.out.jobEffects()) >= evictGrace {
		c.Close(now, wire.ExitKilled, js.out.jobEffects())
	}

	js.hosting.absorb(now)
	n.settle(now)
}

// closed reports whether the node offers no slots, because it leaves or pauses.
func (ss *slots) closed() bool { return ss.leaving || ss.paused }

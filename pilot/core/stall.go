package core

import (
	"cmp"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/liveness"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// fullDiskWait is how long the workers on a full disk wait for the launcher to download results.
const fullDiskWait = time.Minute

// A stall is the state of a sweep on a pilot that has no place for further results. The pilot returns its waiting tasks,
// lets its workers exit after their current ones, and offers the sweep no slots. Other pilots then get the tasks.
type stall struct {
	active bool

	fullSince mono.Instant // since when results fill the pilot's disk; 0 if they do not

	unstored      uint64       // the oldest bundle that exists only on this pilot; 0 if there is none
	unstoredSince mono.Instant // since when that is the oldest
}

// SetDiskFull reports that the undelivered results of a sweep leave no space for its tasks, or that they do again.
func (n *Node) SetDiskFull(now mono.Instant, id wire.JobID, full bool) {
	if c := n.jobs.hosting.job(id); c != nil {
		c.stall.fullSince = 0
		if full {
			c.stall.fullSince = max(now, 1)
		}
	}
	n.settle(now)
}

// checkStalls begins and ends the stalls of this pilot's sweeps. It returns when the next one would begin.
func (h *hosting) checkStalls(now mono.Instant) mono.Instant {
	next := now.Add(time.Hour)
	if h.slots.own == nil {
		return next
	}

	for _, c := range h.jobs {
		at := min(c.fullDiskDeadline(), h.unstoredDeadline(now, c))
		wasActive := c.stall.active
		c.stall.active = now >= at

		switch {
		case c.stall.active && !wasActive:
			h.giveBack(now, c)
		case wasActive && !c.stall.active:
			h.slots.retry(wire.JobID{})
		}
		if at > now {
			next = min(next, at)
		}
	}
	return next
}

// noDeadline is later than any time that a node reaches.
const noDeadline = mono.Instant(1<<63 - 1)

// fullDiskDeadline returns when the job stalls because of the pilot's disk. Only the launcher frees that space, so there
// is nothing to wait for under a manager. See TestFullPilotReturnsTasks.
func (j *hostedJob) fullDiskDeadline() mono.Instant {
	switch {
	case j.stall.fullSince == 0:
		return noDeadline
	case j.Leadership.Managed():
		return j.stall.fullSince
	}
	return j.stall.fullSince.Add(fullDiskWait)
}

// unstoredDeadline returns when a sweep stalls because neither the launcher, the hub nor the shared directory takes its
// results. Without this, a pilot in a batch job would compute until its wall time, and lose them all.
// See TestPilotStopsWhenNobodyTakesResults.
func (h *hosting) unstoredDeadline(now mono.Instant, c *hostedJob) mono.Instant {
	config := &h.overlay.Config
	var oldest uint64
	if config.Job != "" && h.overlay.Heartbeats.IsLauncherSilent(now) {
		oldest = c.Tasks.OldestUnstored()
	}

	s := &c.stall
	wasSuspended := !s.active && h.overlay.WokeWithin(now, wakeTime)
	if oldest != s.unstored || wasSuspended {
		s.unstored = oldest
		s.unstoredSince = now
	}
	if oldest == 0 {
		return noDeadline
	}

	// A refusal is evidence, unlike the silence of a hub. See TestHomeFillsAtClusterWithoutHub.
	if h.hasSharedDir && c.Handovers.SharedDirRefuses() {
		return now
	}
	return s.unstoredSince.Add(job.HandoverDelay + cmp.Or(config.Timeout, liveness.DefaultTimeout))
}

// giveBack releases the claims, the waiting tasks and the workers of a sweep that has stalled.
func (h *hosting) giveBack(now mono.Instant, c *hostedJob) {
	why := wire.Reason{Code: wire.ReasonResultsPileUp}
	for _, claim := range slices.Clone(h.slots.own.Claims()) {
		if claim.Job == c.id {
			h.slots.release(claim, why)
		}
	}
	c.Dismiss(now, why, h.out.jobEffects())
	h.absorb(now)
}

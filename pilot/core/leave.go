package core

import (
	"cmp"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/member"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

const (
	collectTimeout = 30 * time.Second // timeout for collecting the results of ended workers
	killTimeout    = 10 * time.Second // timeout for killed processes to exit
	retireTimeout  = 10 * time.Second // how long a leaving hub waits for the nodes of its site to leave first
	cleanTimeout   = time.Minute      // timeout for removing the jobs' files
	spareTime      = time.Minute      // how long a pilot in a batch job waits for more work from a manager
	reconnectTime  = time.Second      // how long a terminated pilot waits for a lost link to return
)

// leaving decides when a node leaves, and tracks its progress.
type leaving struct {
	overlay *member.Node
	jobs    *jobs

	reason wire.Reason // why the node leaves; zero until it starts to leave
	done   bool
	idle   time.Duration // see Config.Idle
	idleAt time.Duration // when an idle pilot leaves; 0 while it has work

	neededUntil time.Duration // see [Node.NeededUntil]

	*departure // nil until the node starts to leave
}

// departure is the state that only a leaving node needs.
type departure struct {
	killAt    time.Duration // when to stop the workers; 0 once they have been stopped
	until     time.Duration // when uncollected results are abandoned
	grace     time.Duration // time from the stop signal to the kill; 0 means the job's own grace
	waitUntil time.Duration // until when a hub waits for the nodes of its site to leave first
	by        wire.NodeID   // the node that requested the departure, which is not waited for

	cleanBy time.Duration // deadline for removing the jobs' files; 0 until the removal is requested
	cleaned bool
	remains *wire.Remains // files that could not be removed; nil if none

	pause      time.Duration // delay from a worker's end until its results are transferred to the hub; 0 means no transfer
	handOverAt time.Duration // time of the next transfer of results to the hub; 0 if none is pending

	terminated bool          // see [Node.Terminate]
	giveUpAt   time.Duration // when a terminated pilot closes its stranded jobs; 0 if it has none
}

// Drain makes this node refuse new work and leave. Its workers have the duration grace to finish before
// they are killed. Their results can be collected for a while after that. Jobs that this node manages are
// interrupted.
func (n *Node) Drain(now time.Duration, reason wire.Reason, grace time.Duration) {
	n.exit.drain(now, reason, max(grace, 0), collectTimeout)
	n.settle(now)
}

// DrainBy is like Drain for a node with a known deadline. Its workers are asked to stop immediately, have
// the duration grace to save their state, and are then killed. Their results can be collected until
// now+until. Results that are not collected soon are handed to the site's hub, if there is one.
func (n *Node) DrainBy(now time.Duration, reason wire.Reason, grace, until time.Duration) {
	n.exit.drainBy(now, reason, grace, until)
	n.settle(now)
}

// Terminate reports that this node may be killed at any moment, possibly before the deadline of its
// departure. A pilot that has lost its link to a job's launcher then does not wait for the launcher to
// return. It hands the job's results to the site's hub, if there is one, and removes its files.
// Terminate must follow [Node.Drain] or [Node.DrainBy].
func (n *Node) Terminate(now time.Duration) {
	n.exit.begin()
	n.exit.terminated = n.overlay.Config.Role == wire.RolePilot
	n.settle(now)
}

// begin allocates the departure state if necessary.
func (x *leaving) begin() {
	if x.departure == nil {
		x.departure = new(departure)
	}
}

func (x *leaving) drainBy(now time.Duration, reason wire.Reason, grace, until time.Duration) {
	x.begin()
	// The node is not leaving yet, or its earlier plan would wait for the workers beyond the new deadline.
	if x.reason.IsZero() || x.killAt > now+until {
		x.grace = grace
		x.pause = max((until-grace)/4, 1)
	}
	x.drain(now, reason, 0, until)
}

// Abandon stops this node's workers and makes it leave without waiting for their results to be collected.
// It is for a node whose launcher is known to be gone.
func (n *Node) Abandon(now time.Duration, reason wire.Reason) {
	n.exit.drain(now, reason, 0, 0)
	n.settle(now)
}

func (x *leaving) drain(now time.Duration, reason wire.Reason, grace, collectTime time.Duration) {
	if x.done {
		return
	}
	if x.reason.IsZero() {
		x.begin()
		x.reason = cmp.Or(reason.Clip(wire.MaxReason), wire.Reason{Code: wire.ReasonDrained})
		x.jobs.slots.leaving = true
		x.killAt, x.until = now+grace+1, now+grace+collectTime

		if x.jobs.slots.own != nil {
			for _, c := range slices.Clone(x.jobs.slots.own.Claims()) {
				x.jobs.slots.release(c, x.reason)
			}
		}
		for _, o := range slices.Clone(x.jobs.managerRoles) {
			x.jobs.endManagerRole(o.Mandate.Job)
		}
		for _, p := range slices.Clone(x.jobs.primaries) {
			p.Cancel(now, job.Interrupted, false, x.jobs.out.jobEffects())
			x.jobs.absorbJob(now, p)
		}
	} else {
		if x.killAt != 0 {
			x.killAt = min(x.killAt, now+grace+1)
		}
		x.until = min(x.until, now+grace+collectTime)
	}
}

// needed reports whether the node must keep running although its lease has expired. That is the case if:
//   - it runs workers or holds undelivered results, both of which end with the job's own lease;
//   - it is a hub that still serves pilots (pilots without workers or results have already left);
//   - it is a hub that has lent tasks of a sweep to other sites;
//   - a manager wants workers;
//   - a manager may want replacement workers. A pilot in a batch job waits for that only briefly.
func (x *leaving) needed(now time.Duration) bool {
	open := x.jobs.countOpenJobs()
	spare := x.overlay.Config.Job == "" || now < x.jobs.hosting.workedAt+spareTime
	managed := open.wanting > 0 || open.running > 0 && spare
	if managed || slices.ContainsFunc(x.jobs.hosting.jobs, func(c *hostedJob) bool { return c.Needed() }) {
		return true
	}
	return x.overlay.Config.Role == wire.RoleHub &&
		(slices.ContainsFunc(x.overlay.Links(), x.overlay.Serves) || slices.ContainsFunc(x.jobs.primaries, (*primary).isLending))
}

// NeededUntil prevents the node from leaving because of an expired lease before time t. It is used while
// the node holds checkpoints of other nodes.
func (n *Node) NeededUntil(t time.Duration) { n.exit.neededUntil = t }

// checkLease makes the node leave if its lease has expired, or if it is a pilot without work.
func (x *leaving) checkLease(now time.Duration) {
	if x.jobs.leads() {
		x.overlay.ExtendLease(now)
	}
	expired := x.overlay.Config.Role != wire.RoleLauncher && x.overlay.Quiet(now) >= x.overlay.Config.Lease
	mayLeave := x.reason.IsZero() && now >= x.neededUntil
	if expired && mayLeave && !x.needed(now) {
		x.drain(now, wire.Reason{Code: wire.ReasonLeaseOver}, 0, 0)
	}

	mayIdle := x.overlay.Config.Role == wire.RolePilot && x.idle >= 0
	hasJobs := len(x.jobs.hosting.jobs) > 0 || len(x.jobs.primaries) > 0
	idle := mayIdle && x.jobs.hosting.hadJob && !hasJobs
	if idle {
		idle = x.jobs.countOpenJobs().all == 0
	}
	if x.jobs.hosting.takesTurns {
		idle = x.idle >= 0 && x.jobs.unused()
	}

	switch {
	case !idle:
		x.idleAt = 0
	case x.idleAt == 0:
		x.idleAt = max(now+x.idle, 1)
	}
	if x.idleAt != 0 && now >= x.idleAt && x.reason.IsZero() {
		x.drain(now, wire.Reason{Code: wire.ReasonNoWork}, 0, 0)
	}

	if why := x.jobs.slots.released(); !why.IsZero() && x.reason.IsZero() && x.jobs.unused() {
		x.drain(now, why, 0, 0)
	}
	if !x.reason.IsZero() {
		x.tick(now)
	}
}

// tick advances the departure, and emits Leave once all its steps are complete.
func (x *leaving) tick(now time.Duration) {
	if x.reason.IsZero() || x.done {
		return
	}
	over := now >= x.until

	switch {
	case !slices.ContainsFunc(x.jobs.hosting.jobs, x.stranded):
		x.giveUpAt = 0
	case x.giveUpAt == 0:
		x.giveUpAt = now + reconnectTime
	}

	for _, c := range slices.Clone(x.jobs.hosting.jobs) {
		idle := !c.Workers.Closing() && c.Tasks.Recall(x.reason, x.jobs.out.jobEffects())
		switch {
		case c.Workers.Closing():
		case over, x.stranded(c) && now >= x.giveUpAt:
			c.Close(now, wire.ExitDrained, x.jobs.out.jobEffects())
		case c.Empty():
			c.Close(now, wire.ExitDrained, x.jobs.out.jobEffects())
		case idle || x.killAt != 0 && now >= x.killAt-1:
			c.Drain(now, x.reason, x.grace, x.jobs.out.jobEffects())
		}
		x.jobs.hosting.absorb(now)
	}
	if x.killAt != 0 && now >= x.killAt-1 {
		x.killAt = 0
	}

	x.handOver(now)
	if len(x.jobs.hosting.jobs) > 0 && now < x.until+killTimeout {
		return
	}
	if now < x.waitUntil && slices.ContainsFunc(x.overlay.Links(), x.waitsFor) {
		return
	}
	if x.jobs.slots.own != nil && !x.clean(now) {
		return
	}

	x.overlay.FlushChanges()
	for _, l := range x.overlay.Links() {
		if x.remains != nil && l.Peer.Role != wire.RolePilot {
			x.overlay.Send(l.Peer.ID, x.remains)
		}
		x.overlay.Send(l.Peer.ID, &wire.Leave{Reason: x.reason})
	}
	x.done = true
	x.jobs.out.effects().Leave = &Leave{x.reason}
}

// orphaned reports whether this pilot was terminated and has no link to the launcher of a job.
func (x *leaving) orphaned(c *hostedJob) bool {
	return x.terminated && c.Leadership.Launcher() != x.overlay.Config.ID && x.overlay.Link(c.Leadership.Launcher()) == nil
}

// stranded reports whether an orphaned job has nothing left that a reachable node would accept. Only the
// site's hub accepts results, but any hub may accept the checkpoints of running workers.
func (x *leaving) stranded(c *hostedJob) bool {
	switch {
	case !x.orphaned(c):
		return false
	case !x.jobs.mandates.resultsHub().IsZero():
		return c.Workers.Stopped() && c.Handovers.AllStored()
	}
	return c.Workers.Stopped() || len(x.overlay.Hubs()) == 0
}

// clean asks the agent, once, to remove the jobs' files. It reports whether that has finished or timed
// out.
func (x *leaving) clean(now time.Duration) bool {
	if x.cleanBy == 0 {
		x.cleanBy = now + cleanTimeout
		x.jobs.out.effects().Clean = true
	}
	return x.cleaned || now >= x.cleanBy
}

// Cleaned answers [Effects.Clean]. If some files could not be removed, dir is their directory and remains
// has their names and errors. Otherwise remains is empty.
func (n *Node) Cleaned(now time.Duration, dir, remains string) {
	n.exit.begin()
	n.exit.cleaned = true
	if remains != "" {
		n.exit.remains = &wire.Remains{Node: n.overlay.Config.ID, Dir: clip(dir), Detail: clip(remains)}
	}
	n.settle(now)
}

// next returns when tick must be called next.
func (x *leaving) next(now time.Duration) time.Duration {
	if x.reason.IsZero() {
		if x.overlay.Config.Role == wire.RoleLauncher {
			return now + time.Hour
		}
		if ends := x.overlay.LeaseEnds(); ends > now {
			return ends
		}
		return now + x.overlay.Config.Lease // the node is still needed; only an input can change that
	}

	next := now + time.Hour
	for _, t := range []time.Duration{x.killAt, x.until, x.waitUntil, x.until + killTimeout, x.handOverAt, x.giveUpAt, x.cleanBy} {
		if t > now {
			next = min(next, t)
		}
	}
	return next
}

// retire handles a Retire message. A hub forwards it and waits for the nodes of its site to leave first.
func (x *leaving) retire(now time.Duration, from wire.NodeID, reason wire.Reason, save time.Duration) {
	l := x.overlay.Link(from)
	if x.overlay.Config.Role == wire.RoleLauncher || l == nil {
		return
	}
	fromOwnHub := l.Peer.Role == wire.RoleHub && l.Peer.Site == x.overlay.Config.Site
	if l.Peer.Role != wire.RoleLauncher && !fromOwnHub {
		return
	}

	if x.overlay.Config.Role == wire.RoleHub {
		for _, l := range x.overlay.Links() {
			if l.Peer.ID != from && x.isSameSite(l) {
				x.overlay.Send(l.Peer.ID, &wire.Retire{Reason: reason})
			}
		}
		x.begin()
		if x.waitUntil == 0 {
			x.waitUntil, x.by = now+retireTimeout, from
		}
	}

	reason = cmp.Or(reason, wire.Reason{Code: wire.ReasonRetired})
	if save > 0 {
		x.drainBy(now, reason, save/2, save-save/6)
		return
	}
	x.drain(now, reason, 0, 0)
}

// isSameSite reports whether a link leads to a pilot or hub of this hub's site. Such a node leaves
// together with this hub.
func (x *leaving) isSameSite(l *member.Link) bool {
	return l.Peer.Site == x.overlay.Config.Site && l.Peer.Role != wire.RoleLauncher
}

// waitsFor reports whether a retiring hub waits for the peer of l to leave first. It waits for the nodes
// of its site, and for the pilots and hubs that may have no other route to the launcher. It does not wait
// for guests, which could otherwise delay the session's end.
func (x *leaving) waitsFor(l *member.Link) bool {
	switch {
	case l.Peer.ID == x.by || wire.IsGuest(l.Peer.Site):
		return false
	case l.Peer.Role == wire.RoleHub && !x.isSameSite(l):
		return !slices.ContainsFunc(x.overlay.HubLinks(l.Peer.ID), func(to wire.HubLink) bool { return to.ID == x.by })
	}
	return x.isSameSite(l) || x.overlay.Serves(l)
}

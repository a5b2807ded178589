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
	collectPatience = 30 * time.Second // for what ended workers left to be collected
	killPatience    = 10 * time.Second // for processes to end once they were killed
	retirePatience  = 10 * time.Second // of a hub, for the nodes of its site
	cleanPatience   = time.Minute      // for the shell to remove what was made for jobs
)

// leaving is how far a node is with leaving.
type leaving struct {
	overlay *member.Node
	jobs    *jobs

	reason wire.Reason // zero while the node stays
	done   bool
	idle   time.Duration // see Config.Idle
	idleAt time.Duration // when a pilot without work leaves; 0: it has some

	neededUntil time.Duration // see [Node.NeededUntil]

	*departure // nil while it stays
}

// departure is what only a node that leaves has to remember.
type departure struct {
	killAt time.Duration // when the workers are ended; 0: they are
	until  time.Duration // when what they left is given up
	grace  time.Duration // of the workers, from being told to end to being killed; 0: their own
	waitTo time.Duration // a hub lets the nodes of its site go first, until then
	by     wire.NodeID   // who asked for it; not waited for

	cleanBy time.Duration // when its shell is not waited for any more; 0: it was not asked
	cleaned bool
	remains *wire.Remains // what it could not remove; nil: nothing

	pause  time.Duration // after a worker's end, before the hub gets what it left; 0: it does not
	handAt time.Duration // when that is so for the next one; 0: for none
}

// Drain lets this node take no new work and leave. Its workers have grace to
// end by themselves before they are killed; what they left can be collected
// for a while after. Jobs of which this node is the primary are interrupted.
func (n *Node) Drain(now time.Duration, reason wire.Reason, grace time.Duration) {
	n.exit.drain(now, reason, max(grace, 0), collectPatience)
	n.settle(now)
}

// DrainBy is Drain for a node whose time is known: its workers are told to end at once,
// have a grace to save what they have, and are killed then; what they left can be
// collected until a time after now. What is not collected soon goes to the hub of the site, if
// there is one.
func (n *Node) DrainBy(now time.Duration, reason wire.Reason, grace, until time.Duration) {
	n.exit.drainBy(now, reason, grace, until)
	n.settle(now)
}

// begin makes room for the departure.
func (x *leaving) begin() {
	if x.departure == nil {
		x.departure = new(departure)
	}
}

func (x *leaving) drainBy(now time.Duration, reason wire.Reason, grace, until time.Duration) {
	x.begin()
	if x.reason.IsZero() || x.killAt > now+until { // or it was waiting for its workers
		x.grace = grace
		x.pause = max((until-grace)/4, 1)
	}
	x.drain(now, reason, 0, until)
}

// Abandon ends this node's work and leaves: those it worked for are known to be
// gone, so that nobody will collect anything.
func (n *Node) Abandon(now time.Duration, reason wire.Reason) {
	n.exit.drain(now, reason, 0, 0)
	n.settle(now)
}

func (x *leaving) drain(now time.Duration, reason wire.Reason, grace, patience time.Duration) {
	if x.done {
		return
	}
	if x.reason.IsZero() {
		x.begin()
		x.reason = cmp.Or(reason.Clip(wire.MaxReason), wire.Reason{Code: wire.ReasonDrained})
		x.jobs.slots.leaving = true
		x.killAt, x.until = now+grace+1, now+grace+patience
		if x.jobs.slots.own != nil {
			for _, c := range slices.Clone(x.jobs.slots.own.Claims()) {
				x.jobs.slots.release(c, x.reason)
			}
		}
		for _, o := range slices.Clone(x.jobs.offices) {
			x.jobs.endOffice(o.Mandate.Job)
		}
		for _, p := range slices.Clone(x.jobs.primaries) {
			p.Cancel(now, job.Interrupted, false, x.jobs.jobEffects())
			x.jobs.absorbJob(now, p)
		}
	} else {
		if x.killAt != 0 {
			x.killAt = min(x.killAt, now+grace+1)
		}
		x.until = min(x.until, now+grace+patience)
	}
}

// needed reports whether a node that nobody has been heard of for its lease stays
// nevertheless: a pilot computes, or has results that are not home, which both end by the
// job's own lease; a hub serves such pilots, for others have left; a manager wants workers.
func (x *leaving) needed() bool {
	_, managed := x.jobs.work()
	return managed || slices.ContainsFunc(x.jobs.hosted, func(c *hostedJob) bool { return c.Needed() }) ||
		x.overlay.Config.Role == wire.RoleHub && slices.ContainsFunc(x.overlay.Links(), x.overlay.Serves)
}

// NeededUntil keeps a node from leaving by its lease before a time: it holds checkpoints of others.
func (n *Node) NeededUntil(t time.Duration) { n.exit.neededUntil = t }

// checkLease lets the node leave when its lease is over, or a pilot has no work any
// more.
func (x *leaving) checkLease(now time.Duration) {
	if x.jobs.leads() {
		x.overlay.ExtendLease(now)
	}
	if x.overlay.Config.Role != wire.RoleLauncher && x.reason.IsZero() && x.overlay.Quiet(now) >= x.overlay.Config.Lease && now >= x.neededUntil && !x.needed() {
		x.drain(now, wire.Reason{Code: wire.ReasonLeaseOver}, 0, 0)
	}
	idle := x.overlay.Config.Role == wire.RolePilot && x.idle >= 0 && x.jobs.hadJob &&
		len(x.jobs.hosted) == 0 && len(x.jobs.primaries) == 0
	if idle {
		jobs, _ := x.jobs.work()
		idle = jobs == 0
	}
	if x.jobs.inTurn {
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
	if !x.reason.IsZero() {
		x.tick(now)
	}
}

// tick leaves as soon as everything is in order.
func (x *leaving) tick(now time.Duration) {
	if x.reason.IsZero() || x.done {
		return
	}
	over := now >= x.until
	for _, c := range slices.Clone(x.jobs.hosted) {
		idle := !c.Closing() && c.Recall(x.jobs.jobEffects())
		switch {
		case c.Closing():
		case over:
			c.Close(now, wire.ExitDrained, x.jobs.jobEffects())
		case c.Empty():
			c.Close(now, wire.ExitDrained, x.jobs.jobEffects())
		case idle || x.killAt != 0 && now >= x.killAt-1:
			c.Drain(now, x.reason, x.grace, x.jobs.jobEffects())
		}
		x.jobs.absorb(now)
	}
	if x.killAt != 0 && now >= x.killAt-1 {
		x.killAt = 0
	}
	x.handOver(now)
	if len(x.jobs.hosted) > 0 && now < x.until+killPatience {
		return
	}
	if now < x.waitTo && slices.ContainsFunc(x.overlay.Links(), x.waitsFor) {
		return
	}
	if x.jobs.slots.own != nil && !x.clean(now) {
		return
	}
	for _, l := range x.overlay.Links() {
		if x.remains != nil && l.Peer.Role != wire.RolePilot {
			x.overlay.Send(l.Peer.ID, x.remains)
		}
		x.overlay.Send(l.Peer.ID, &wire.Leave{Reason: x.reason})
	}
	x.done = true
	x.jobs.effects().Leave = &Leave{x.reason}
}

// clean has the shell remove what was made for jobs, and reports whether that is over.
func (x *leaving) clean(now time.Duration) bool {
	if x.cleanBy == 0 {
		x.cleanBy = now + cleanPatience
		x.jobs.effects().Clean = true
	}
	return x.cleaned || now >= x.cleanBy
}

// Cleaned answers [Effects.Clean]: all is removed but what remains in a directory, for
// the reasons that are given; they are empty when nothing does.
func (n *Node) Cleaned(now time.Duration, dir, remains string) {
	n.exit.begin()
	n.exit.cleaned = true
	if remains != "" {
		n.exit.remains = &wire.Remains{Node: n.overlay.Config.ID, Dir: clip(dir), What: clip(remains)}
	}
	n.settle(now)
}

// next returns when tick is wanted.
func (x *leaving) next(now time.Duration) time.Duration {
	if x.reason.IsZero() {
		if x.overlay.Config.Role == wire.RoleLauncher {
			return now + time.Hour
		}
		if ends := x.overlay.LeaseEnds(); ends > now {
			return ends
		}
		return now + x.overlay.Config.Lease // it is needed; an input ends that
	}
	next := now + time.Hour
	for _, t := range []time.Duration{x.killAt, x.until, x.waitTo, x.until + killPatience, x.handAt, x.cleanBy} {
		if t > now {
			next = min(next, t)
		}
	}
	return next
}

// retire follows the request to leave. A hub passes it on and lets its site go first.
func (x *leaving) retire(now time.Duration, from wire.NodeID, reason wire.Reason, save time.Duration) {
	l := x.overlay.Link(from)
	if x.overlay.Config.Role == wire.RoleLauncher || l == nil || l.Peer.Role != wire.RoleLauncher && (l.Peer.Role != wire.RoleHub || l.Peer.Site != x.overlay.Config.Site) {
		return
	}
	if x.overlay.Config.Role == wire.RoleHub {
		for _, l := range x.overlay.Links() {
			if l.Peer.ID != from && x.isSameSite(l) {
				x.overlay.Send(l.Peer.ID, &wire.Retire{Reason: reason})
			}
		}
		x.begin()
		if x.waitTo == 0 {
			x.waitTo, x.by = now+retirePatience, from
		}
	}
	reason = cmp.Or(reason, wire.Reason{Code: wire.ReasonRetired})
	if save > 0 {
		x.drainBy(now, reason, save/2, save-save/6)
		return
	}
	x.drain(now, reason, 0, 0)
}

// isSameSite reports whether a link leads to a node that retires together with this hub.
func (x *leaving) isSameSite(l *member.Link) bool {
	return l.Peer.Site == x.overlay.Config.Site && l.Peer.Role != wire.RoleLauncher
}

// waitsFor reports whether a hub that retires lets a node leave first: those of its
// site, hubs, and the pilots that it serves, which may have no other way to the
// launcher.
func (x *leaving) waitsFor(l *member.Link) bool {
	return l.Peer.ID != x.by && (x.isSameSite(l) || l.Peer.Role == wire.RoleHub || x.overlay.Serves(l))
}

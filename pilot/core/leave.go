package core

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/member"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/job"
)

const (
	collectPatience = 30 * time.Second // for what ended workers left to be collected
	killPatience    = 10 * time.Second // for processes to end once they were killed
	retirePatience  = 10 * time.Second // of a hub, for the nodes of its site
	cleanPatience   = time.Minute      // for the shell to remove what was made for jobs
)

// LeaseOver is why a node leaves that is alone.
const LeaseOver = "nothing was heard of the session for its lease"

// NoWork is why a pilot leaves whose jobs have ended.
const NoWork = "there is no work"

// leaving is how far a node is with leaving.
type leaving struct {
	reason string        // empty: it stays
	killAt time.Duration // when the workers are ended; 0: they are
	until  time.Duration // when what they left is given up
	grace  time.Duration // of the workers, from being told to end to being killed; 0: their own
	waitTo time.Duration // a hub lets the nodes of its site go first, until then
	by     wire.NodeID   // who asked for it; not waited for
	done   bool
	idle   time.Duration // see Config.Idle
	idleAt time.Duration // when a pilot without work leaves; 0: it has some

	cleanBy time.Duration // when its shell is not waited for any more; 0: it was not asked
	cleaned bool
	remains *wire.Remains // what it could not remove; nil: nothing

	pause  time.Duration // after a worker's end, before the hub gets what it left; 0: it does not
	handAt time.Duration // when that is so for the next one; 0: for none
}

// Drain lets this node take no new work and leave. Its workers have grace to
// end by themselves before they are killed; what they left can be collected
// for a while after. Jobs of which this node is the primary are interrupted.
func (n *Node) Drain(now time.Duration, reason string, grace time.Duration) {
	n.drain(now, reason, max(grace, 0), collectPatience)
	n.settle(now)
}

// DrainBy is Drain for a node whose time is known: its workers are told to end at once,
// have a grace to save what they have, and are killed then; what they left can be
// collected until a time after now. What is not collected soon goes to the hub of the site, if
// there is one.
func (n *Node) DrainBy(now time.Duration, reason string, grace, until time.Duration) {
	if n.exit.reason == "" || n.exit.killAt > now+until { // or it was waiting for its workers
		n.exit.grace = grace
		n.exit.pause = max((until-grace)/4, 1)
	}
	n.drain(now, reason, 0, until)
	n.settle(now)
}

// Abandon ends this node's work and leaves: those it worked for are known to be
// gone, so that nobody will collect anything.
func (n *Node) Abandon(now time.Duration, reason string) {
	n.drain(now, reason, 0, 0)
	n.settle(now)
}

func (n *Node) drain(now time.Duration, reason string, grace, patience time.Duration) {
	x := &n.exit
	if x.done {
		return
	}
	if x.reason == "" {
		x.reason = clip(reason)
		if x.reason == "" {
			x.reason = "drained"
		}
		n.slots.leaving = true
		x.killAt, x.until = now+grace+1, now+grace+patience
		if n.slots.own != nil {
			for _, c := range slices.Clone(n.slots.own.Claims()) {
				n.slots.release(c, x.reason)
			}
		}
		for _, p := range slices.Clone(n.jobs.primaries) {
			p.Cancel(now, job.Interrupted, false, n.jobs.jobEffects())
			n.jobs.absorbJob(now, p)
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
// job's own lease; a hub serves such pilots, for others have left.
func (n *Node) needed() bool {
	return slices.ContainsFunc(n.jobs.hosted, func(c *hostedJob) bool { return c.Needed() }) ||
		n.overlay.Config.Role == wire.RoleHub && slices.ContainsFunc(n.overlay.Links(), n.overlay.Serves)
}

// checkLease lets the node leave when its lease is over, or a pilot has no work any
// more.
func (n *Node) checkLease(now time.Duration) {
	if len(n.jobs.primaries) > 0 {
		n.overlay.ExtendLease(now)
	}
	if n.overlay.Config.Role != wire.RoleLauncher && n.exit.reason == "" && n.overlay.Quiet(now) >= n.overlay.Config.Lease && !n.needed() {
		n.drain(now, LeaseOver, 0, 0)
	}
	idle := n.overlay.Config.Role == wire.RolePilot && n.exit.idle >= 0 && n.jobs.hadJob &&
		n.overlay.Board.Len() == 0 && len(n.jobs.hosted) == 0 && len(n.jobs.primaries) == 0
	switch {
	case !idle:
		n.exit.idleAt = 0
	case n.exit.idleAt == 0:
		n.exit.idleAt = max(now+n.exit.idle, 1)
	}
	if n.exit.idleAt != 0 && now >= n.exit.idleAt && n.exit.reason == "" {
		n.drain(now, NoWork, 0, 0)
	}
	if n.exit.reason != "" {
		n.tickLeaving(now)
	}
}

// tickLeaving leaves as soon as everything is in order.
func (n *Node) tickLeaving(now time.Duration) {
	x := &n.exit
	if x.reason == "" || x.done {
		return
	}
	over := now >= x.until
	for _, c := range slices.Clone(n.jobs.hosted) {
		idle := !c.Closing() && c.Recall(n.jobs.jobEffects())
		switch {
		case c.Closing():
		case over:
			c.Close(now, wire.ExitDrained, n.jobs.jobEffects())
		case c.Empty():
			c.Close(now, wire.ExitDrained, n.jobs.jobEffects())
		case idle || x.killAt != 0 && now >= x.killAt-1:
			c.Drain(now, x.reason, x.grace, n.jobs.jobEffects())
		}
		n.jobs.absorb(now)
	}
	if x.killAt != 0 && now >= x.killAt-1 {
		x.killAt = 0
	}
	n.handOver(now)
	if len(n.jobs.hosted) > 0 && now < x.until+killPatience {
		return
	}
	if now < x.waitTo && slices.ContainsFunc(n.overlay.Links(), n.waitsFor) {
		return
	}
	if n.slots.own != nil && !n.clean(now) {
		return
	}
	for _, l := range n.overlay.Links() {
		if x.remains != nil && l.Peer.Role != wire.RolePilot {
			n.overlay.Send(l.Peer.ID, x.remains)
		}
		n.overlay.Send(l.Peer.ID, &wire.Leave{Reason: x.reason})
	}
	x.done = true
	n.jobs.effects().Leave = &Leave{x.reason}
}

// clean has the shell remove what was made for jobs, and reports whether that is over.
func (n *Node) clean(now time.Duration) bool {
	x := &n.exit
	if x.cleanBy == 0 {
		x.cleanBy = now + cleanPatience
		n.jobs.effects().Clean = true
	}
	return x.cleaned || now >= x.cleanBy
}

// Cleaned answers [Effects.Clean]: all is removed but what remains in a directory, for
// the reasons that are given; they are empty when nothing does.
func (n *Node) Cleaned(now time.Duration, dir, remains string) {
	n.exit.cleaned = true
	if remains != "" {
		n.exit.remains = &wire.Remains{Node: n.overlay.Config.ID, Dir: clip(dir), What: clip(remains)}
	}
	n.settle(now)
}

// nextLeaving returns when tickLeaving is wanted.
func (n *Node) nextLeaving(now time.Duration) time.Duration {
	x := &n.exit
	if x.reason == "" {
		if n.overlay.Config.Role == wire.RoleLauncher {
			return now + time.Hour
		}
		if ends := n.overlay.LeaseEnds(); ends > now {
			return ends
		}
		return now + n.overlay.Config.Lease // it is needed; an input ends that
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
func (n *Node) retire(now time.Duration, from wire.NodeID, reason string, save time.Duration) {
	l := n.overlay.Link(from)
	if n.overlay.Config.Role == wire.RoleLauncher || l == nil || l.Peer.Role != wire.RoleLauncher && (l.Peer.Role != wire.RoleHub || l.Peer.Site != n.overlay.Config.Site) {
		return
	}
	if n.overlay.Config.Role == wire.RoleHub {
		for _, l := range n.overlay.Links() {
			if l.Peer.ID != from && n.isSameSite(l) {
				n.overlay.Send(l.Peer.ID, &wire.Retire{Reason: reason})
			}
		}
		if n.exit.waitTo == 0 {
			n.exit.waitTo, n.exit.by = now+retirePatience, from
		}
	}
	if reason == "" {
		reason = "retired"
	}
	if save > 0 {
		n.DrainBy(now, reason, save/2, save-save/6)
		return
	}
	n.drain(now, reason, 0, 0)
}

// isSameSite reports whether a link leads to a node that retires together with this hub.
func (n *Node) isSameSite(l *member.Link) bool {
	return l.Peer.Site == n.overlay.Config.Site && l.Peer.Role != wire.RoleLauncher
}

// waitsFor reports whether a hub that retires lets a node leave first: those of its
// site, hubs, and the pilots that it serves, which may have no other way to the
// launcher.
func (n *Node) waitsFor(l *member.Link) bool {
	return l.Peer.ID != n.exit.by && (n.isSameSite(l) || l.Peer.Role == wire.RoleHub || n.overlay.Serves(l))
}

package core

import (
	"cmp"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/member"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

const (
	collectTimeout = 30 * time.Second // timeout for collecting the results of ended workers
	killTimeout    = 10 * time.Second // timeout for killed processes to exit
	rescueTimeout  = 5 * time.Minute  // timeout for rescuing results; clean.sh waits as long
	retireTimeout  = 10 * time.Second // how long a leaving hub waits for the nodes of its site to leave first
	cleanTimeout   = time.Minute      // timeout for removing the jobs' files
	spareTime      = time.Minute      // how long a pilot in a batch job waits for more work from a manager
	wakeTime       = 30 * time.Second // how long a node that was paused waits for news before it acts on the silence of others
	reconnectTime  = time.Second      // how long a terminated pilot waits for a lost link to return
)

// leaving decides when a node leaves, and tracks its progress.
type leaving struct {
	overlay *member.Node
	jobs    *jobs

	reason wire.Reason // why the node leaves; zero until it starts to leave
	done   bool
	idle   time.Duration // see Config.Idle
	idleAt mono.Instant  // when an idle pilot leaves; 0 while it has work

	neededUntil mono.Instant // see [Node.NeededUntil]
	canSave     bool         // see Config.CanSave

	*departure // nil until the node starts to leave
}

// departure is the state that only a leaving node needs.
type departure struct {
	killAt    mono.Instant  // when to stop the workers; 0 once they have been stopped
	until     mono.Instant  // when uncollected results are abandoned
	grace     time.Duration // time from the stop signal to the kill; 0 means [wire.GracePeriod]
	waitUntil mono.Instant  // until when a hub waits for the nodes of its site to leave first
	by        wire.NodeID   // the node that requested the departure, which is not waited for

	cleanBy mono.Instant // deadline for removing the jobs' files; 0 until the removal is requested
	cleaned bool
	remains *wire.Remains // files that could not be removed; nil if none

	pause time.Duration // the longest wait of a result for the launcher that the deadline allows; 0 means no limit

	terminated bool         // see [Node.Terminate]
	giveUpAt   mono.Instant // when a terminated pilot closes its stranded jobs; 0 if it has none
}

// Drain makes this node refuse new work and leave. Its workers have the duration grace to finish before
// they are stopped, and then [wire.GracePeriod] to exit. Their results can be collected for a while after that.
// Jobs that this node manages are interrupted.
func (n *Node) Drain(now mono.Instant, reason wire.Reason, grace time.Duration) {
	n.exit.drain(now, reason, max(grace, 0), wire.GracePeriod+collectTimeout)
	n.settle(now)
}

// DrainBy is like Drain for a node with a known deadline. Its workers are asked to stop immediately, have
// the duration grace to save their state, and are then killed. Their results can be collected until
// now+until. Results that are not collected soon are handed to the site's hub, if there is one.
func (n *Node) DrainBy(now mono.Instant, reason wire.Reason, grace, until time.Duration) {
	n.exit.drainBy(now, reason, grace, until)
	n.settle(now)
}

// Terminate reports that this node may be killed at any moment, possibly before the deadline of its
// departure. A pilot that has lost its link to a job's launcher then does not wait for the launcher to
// return. It hands the job's results to the site's hub, if there is one, and removes its files.
// Terminate must follow [Node.Drain] or [Node.DrainBy].
func (n *Node) Terminate(now mono.Instant) {
	n.exit.begin()
	n.exit.terminated = n.overlay.Config.Role == wire.RolePilot
	n.settle(now)
}

// begin allocates the departure state if necessary.
func (lv *leaving) begin() {
	if lv.departure == nil {
		lv.departure = new(departure)
	}
}

func (lv *leaving) drainBy(now mono.Instant, reason wire.Reason, grace, until time.Duration) {
	lv.begin()
	// The node is not leaving yet, or its earlier plan would wait for the workers beyond the new deadline.
	if lv.reason.IsZero() || lv.killAt > now.Add(until) {
		lv.grace = grace
		lv.pause = max((until-grace)/4, 1)
	}
	lv.drain(now, reason, 0, until)
}

// Abandon stops this node's workers and makes it leave without waiting for their results to be collected.
// It is for a node whose launcher is known to be gone.
func (n *Node) Abandon(now mono.Instant, reason wire.Reason) {
	n.exit.drain(now, reason, 0, 0)
	n.settle(now)
}

func (lv *leaving) drain(now mono.Instant, reason wire.Reason, grace, collectTime time.Duration) {
	if lv.done {
		return
	}
	if lv.reason.IsZero() {
		lv.begin()
		lv.reason = cmp.Or(reason.Clip(wire.MaxReason), wire.Reason{Code: wire.ReasonDrained})
		lv.jobs.slots.leaving = true
		lv.killAt = now.Add(grace) + 1
		lv.until = now.Add(grace).Add(collectTime)

		if lv.jobs.slots.own != nil {
			for _, c := range slices.Clone(lv.jobs.slots.own.Claims()) {
				lv.jobs.slots.release(c, lv.reason)
			}
		}
		for _, o := range slices.Clone(lv.jobs.managerRoles) {
			lv.jobs.endManagerRole(o.Mandate.Job)
		}
		for _, p := range slices.Clone(lv.jobs.primaries) {
			p.Cancel(now, job.Interrupted, false, lv.jobs.out.jobEffects())
			lv.jobs.absorbJob(now, p)
		}
	} else {
		if lv.killAt != 0 {
			lv.killAt = min(lv.killAt, now.Add(grace)+1)
		}
		lv.until = min(lv.until, now.Add(grace).Add(collectTime))
	}
}

// needed reports whether the node must keep running although its lease has expired. That is the case if:
//   - it runs workers or holds undelivered results, both of which end with the job's own lease;
//   - it is a hub that still serves pilots, or waits for silent ones (pilots without workers or results have already left);
//   - it is a hub that manages a sweep with unfinished tasks, or has lent tasks to other sites;
//   - a manager wants workers;
//   - a manager may want replacement workers. A pilot in a batch job waits for that only briefly.
func (lv *leaving) needed(now mono.Instant) bool {
	open := lv.jobs.countOpenJobs()
	spare := !lv.jobs.hosting.billed() || now < lv.jobs.hosting.workedAt.Add(spareTime)
	managed := open.wanting > 0 || (open.running > 0 && spare)
	if managed || slices.ContainsFunc(lv.jobs.hosting.jobs, func(c *hostedJob) bool { return c.Needed() }) {
		return true
	}
	if lv.overlay.Config.Role != wire.RoleHub {
		return false
	}
	hasPilots := slices.ContainsFunc(lv.overlay.Links(), lv.overlay.Serves) || len(lv.overlay.SilentPilots()) > 0
	return hasPilots || slices.ContainsFunc(lv.jobs.primaries, (*primary).hasOpenTasks)
}

// NeededUntil prevents the node from leaving because of an expired lease before time t. It is used while
// the node holds checkpoints of other nodes.
func (n *Node) NeededUntil(t mono.Instant) { n.exit.neededUntil = t }

// checkLease makes the node leave if its lease has expired, or if it is a pilot without work.
func (lv *leaving) checkLease(now mono.Instant) {
	if lv.jobs.leads() {
		lv.overlay.ExtendLease(now)
	}
	expired := lv.overlay.Config.Role != wire.RoleLauncher && lv.overlay.Quiet(now) >= lv.overlay.Config.Lease
	wasSuspended := lv.overlay.Config.Job != "" && lv.overlay.WokeWithin(now, wakeTime)
	mayLeave := lv.reason.IsZero() && now >= lv.neededUntil && !wasSuspended
	if expired && mayLeave && !lv.needed(now) {
		lv.drain(now, wire.Reason{Code: wire.ReasonLeaseOver}, 0, 0)
	}

	mayIdle := lv.overlay.Config.Role == wire.RolePilot && lv.idle >= 0
	hasJobs := len(lv.jobs.hosting.jobs) > 0 || len(lv.jobs.primaries) > 0
	idle := mayIdle && lv.jobs.hosting.hadJob && !hasJobs
	if idle {
		idle = lv.jobs.countOpenJobs().all == 0
	}
	if lv.jobs.hosting.takesTurns {
		idle = lv.idle >= 0 && lv.jobs.unused()
	}

	switch {
	case !idle:
		lv.idleAt = 0
	case lv.idleAt == 0:
		lv.idleAt = max(now.Add(lv.idle), 1)
	}
	if lv.idleAt != 0 && now >= lv.idleAt && lv.reason.IsZero() {
		lv.drain(now, wire.Reason{Code: wire.ReasonNoWork}, 0, 0)
	}

	if why := lv.jobs.slots.released(); !why.IsZero() && lv.reason.IsZero() && lv.jobs.unused() {
		lv.drain(now, why, 0, 0)
	}
	if !lv.reason.IsZero() {
		lv.tick(now)
	}
}

// tick advances the departure, and emits Leave once all its steps are complete.
func (lv *leaving) tick(now mono.Instant) {
	if lv.reason.IsZero() || lv.done {
		return
	}
	over := now >= lv.until

	switch {
	case !slices.ContainsFunc(lv.jobs.hosting.jobs, lv.stranded):
		lv.giveUpAt = 0
	case lv.giveUpAt == 0:
		lv.giveUpAt = now.Add(reconnectTime)
	}

	for _, c := range slices.Clone(lv.jobs.hosting.jobs) {
		// The cleanup of an SSH host kills a pilot two seconds after its signal, unless it sees a rescue.
		launcherIsAway := lv.orphaned(c) || lv.overlay.Heartbeats.IsLauncherSilent(now)
		if lv.terminated && launcherIsAway && lv.jobs.hosting.rescuesToOwnHost() {
			c.Handovers.Rescue(lv.jobs.out.jobEffects())
		}

		idle := !c.Workers.Closing() && c.Tasks.Recall(lv.reason, lv.jobs.out.jobEffects())
		switch {
		case c.Workers.Closing():
		case over, lv.stranded(c) && now >= lv.giveUpAt:
			lv.jobs.hosting.giveUp(now, c, wire.ExitDrained)
		case c.Empty():
			c.Close(now, wire.ExitDrained, lv.jobs.out.jobEffects())
		case idle || (lv.killAt != 0 && now >= lv.killAt-1):
			c.Drain(now, lv.reason, lv.grace, lv.jobs.out.jobEffects())
		}
		lv.jobs.hosting.absorb(now)
	}
	if lv.killAt != 0 && now >= lv.killAt-1 {
		lv.killAt = 0
	}

	// Without a deadline, the time for collecting results begins when the last worker has exited.
	hasWorkers := slices.ContainsFunc(lv.jobs.hosting.jobs, func(c *hostedJob) bool { return !c.Workers.Stopped() })
	if lv.grace == 0 && lv.killAt == 0 && !hasWorkers {
		lv.until = min(lv.until, now.Add(collectTimeout))
	}

	if len(lv.jobs.hosting.jobs) > 0 && now < lv.until.Add(killTimeout) {
		return
	}
	isRescuing := slices.ContainsFunc(lv.jobs.hosting.jobs, func(c *hostedJob) bool { return c.Workers.Rescuing() })
	if isRescuing && now < lv.until.Add(rescueTimeout) {
		return
	}
	if now < lv.waitUntil && slices.ContainsFunc(lv.overlay.Links(), lv.waitsFor) {
		return
	}
	if lv.jobs.slots.own != nil && !lv.clean(now) {
		return
	}

	lv.overlay.FlushChanges()
	for _, l := range lv.overlay.Links() {
		if lv.remains != nil && l.Peer.Role != wire.RolePilot {
			lv.overlay.Send(l.Peer.ID, lv.remains)
		}
		lv.overlay.Send(l.Peer.ID, &wire.Leave{Reason: lv.reason})
	}
	lv.done = true
	lv.jobs.out.effects().Leave = &Leave{lv.reason}
}

// orphaned reports whether this pilot was terminated and has no link to the launcher of a job.
func (lv *leaving) orphaned(c *hostedJob) bool {
	return lv.terminated && c.Leadership.Launcher() != lv.overlay.Config.ID && lv.overlay.Link(c.Leadership.Launcher()) == nil
}

// stranded reports whether an orphaned job has nothing left that a reachable node would accept. Only the
// site's hub and shared directory accept results, but any hub may accept the checkpoints of running workers.
func (lv *leaving) stranded(c *hostedJob) bool {
	hub := lv.jobs.mandates.resultsHub()
	switch {
	case !lv.orphaned(c):
		return false
	case !hub.IsZero():
		return c.Workers.Stopped() && c.Handovers.AllStored(hub)
	case lv.canSave && !c.Handovers.AllStored(hub):
		return false
	}
	return c.Workers.Stopped() || len(lv.overlay.Hubs()) == 0
}

// clean asks the agent, once, to remove the jobs' files. It reports whether that has finished or timed
// out.
func (lv *leaving) clean(now mono.Instant) bool {
	if lv.cleanBy == 0 {
		lv.cleanBy = now.Add(cleanTimeout)
		lv.jobs.out.effects().Clean = true
	}
	return lv.cleaned || now >= lv.cleanBy
}

// Cleaned answers [Effects.Clean]. If some files could not be removed, dir is their directory and remains
// has their names and errors. Otherwise remains is empty.
func (n *Node) Cleaned(now mono.Instant, dir, remains string) {
	n.exit.begin()
	n.exit.cleaned = true
	if remains != "" {
		n.exit.remains = &wire.Remains{Node: n.overlay.Config.ID, Dir: clip(dir), Detail: clip(remains)}
	}
	n.settle(now)
}

// next returns when tick must be called next.
func (lv *leaving) next(now mono.Instant) mono.Instant {
	if lv.reason.IsZero() {
		if lv.overlay.Config.Role == wire.RoleLauncher {
			return now.Add(time.Hour)
		}
		if ends := lv.overlay.LeaseEnds(); ends > now {
			return ends
		}
		return now.Add(lv.overlay.Config.Lease) // the node is still needed; only an input can change that
	}

	next := now.Add(time.Hour)
	for _, t := range []mono.Instant{lv.killAt, lv.until, lv.waitUntil, lv.until.Add(killTimeout), lv.until.Add(rescueTimeout), lv.giveUpAt, lv.cleanBy} {
		if t > now {
			next = min(next, t)
		}
	}
	return next
}

// retire handles a Retire message. A hub forwards it and waits for the nodes of its site to leave first.
func (lv *leaving) retire(now mono.Instant, from wire.NodeID, reason wire.Reason, save time.Duration) {
	l := lv.overlay.Link(from)
	if lv.overlay.Config.Role == wire.RoleLauncher || l == nil {
		return
	}
	fromOwnHub := l.Peer.Role == wire.RoleHub && l.Peer.Site == lv.overlay.Config.Site
	if l.Peer.Role != wire.RoleLauncher && !fromOwnHub {
		return
	}

	inUse := lv.jobs.hasWork() || now < lv.neededUntil || !lv.reason.IsZero()
	if reason.Code == wire.ReasonNoWork && inUse {
		return // see [jobs.releaseIdlePilots]
	}

	if lv.overlay.Config.Role == wire.RoleHub {
		for _, l := range lv.overlay.Links() {
			if l.Peer.ID != from && lv.isSameSite(l) {
				lv.overlay.Send(l.Peer.ID, &wire.Retire{Reason: reason})
			}
		}
		lv.begin()
		if lv.waitUntil == 0 {
			lv.waitUntil = now.Add(retireTimeout)
			lv.by = from
		}
	}

	reason = cmp.Or(reason, wire.Reason{Code: wire.ReasonRetired})
	if save > 0 {
		lv.drainBy(now, reason, save/2, save-save/6)
		return
	}
	lv.drain(now, reason, 0, 0)
}

// isSameSite reports whether a link leads to a pilot or hub of this hub's site. Such a node leaves
// together with this hub.
func (lv *leaving) isSameSite(l *member.Link) bool {
	return l.Peer.Site == lv.overlay.Config.Site && l.Peer.Role != wire.RoleLauncher
}

// waitsFor reports whether a retiring hub waits for the peer of l to leave first. It waits for the nodes
// of its site, and for the pilots and hubs that may have no other route to the launcher. It does not wait
// for guests, which could otherwise delay the session's end.
func (lv *leaving) waitsFor(l *member.Link) bool {
	switch {
	case l.Peer.ID == lv.by || wire.IsGuest(l.Peer.Site):
		return false
	case l.Peer.Role == wire.RoleHub && !lv.isSameSite(l):
		return !slices.ContainsFunc(lv.overlay.HubLinks(l.Peer.ID), func(to wire.HubLink) bool { return to.ID == lv.by })
	}
	return lv.isSameSite(l) || lv.overlay.Serves(l)
}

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
	retireTimeout  = 10 * time.Second // how long a leaving hub waits for the nodes of its site to leave first
	cleanTimeout   = time.Minute      // timeout for removing the jobs' files
	spareTime      = time.Minute      // how long a pilot in a batch job waits for more work from a manager
	wakeTime       = 30 * time.Second // how long a node that was paused waits for news before it acts on the silence of others
	downloadTime   = 15 * time.Minute // how long a pilot that could leave waits for a launcher to download its checkpoints
	reconnectTime  = time.Second      // how long a terminated pilot waits for a lost link to return
)

// leaving decides when a node leaves, and tracks its progress.
type leaving struct {
	overlay *member.Node
	jobs    *jobs

	reason wire.Reason   // why the node leaves; zero until it starts to leave
	done   bool          // the node has left
	idle   time.Duration // see Config.Idle
	idleAt mono.Instant  // when an idle pilot leaves; 0 while it has work

	isolation isolation
	overtime  *overtime // nil unless [Node.BeginOvertime] has put off the departure

	neededUntil    mono.Instant // see [Node.NeededUntil]
	hasCheckpoints bool         // see [Node.SetHasCheckpoints]
	unneededAt     mono.Instant // when only those checkpoints first kept the pilot from leaving; 0 if they have not

	*departure // nil until the node starts to leave
}

// departure is the state that only a leaving node needs.
type departure struct {
	killAt    mono.Instant  // when to stop the workers, plus 1 ns so that it is not 0; 0 once they have been stopped
	until     mono.Instant  // when uncollected results are abandoned
	grace     time.Duration // time from the stop signal to the kill; 0 means [wire.GracePeriod]
	waitUntil mono.Instant  // until when a hub waits for the nodes of its site to leave first
	by        wire.NodeID   // the node that requested the departure, which is not waited for

	cleanBy mono.Instant  // deadline for removing the jobs' files; 0 until the removal is requested
	cleaned bool          // the removal has finished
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

// DrainWithin is like DrainBy for a node that is killed after the duration left. Its workers get half of that time to
// save their state. Most of the other half is for delivering that state.
func (n *Node) DrainWithin(now mono.Instant, reason wire.Reason, left time.Duration) {
	n.exit.drainWithin(now, reason, left)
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

// started reports whether the node has started to leave.
func (lv *leaving) started() bool { return !lv.reason.IsZero() }

// killDue reports whether the time has come to stop the workers, and they have not been stopped yet.
func (d *departure) killDue(now mono.Instant) bool { return d.killAt != 0 && now >= d.killAt-1 }

// begin allocates the departure state if necessary.
func (lv *leaving) begin() {
	if lv.departure == nil {
		lv.departure = new(departure)
	}
}

// drainBy implements [Node.DrainBy].
func (lv *leaving) drainBy(now mono.Instant, reason wire.Reason, grace, until time.Duration) {
	lv.begin()
	planMissesDeadline := lv.killAt > now.Add(until) // an earlier call would wait for the workers beyond the new deadline
	if !lv.started() || planMissesDeadline {
		lv.grace = grace
		lv.pause = max((until-grace)/4, 1)
	}
	lv.drain(now, reason, 0, until)
}

// drainWithin implements [Node.DrainWithin].
func (lv *leaving) drainWithin(now mono.Instant, reason wire.Reason, left time.Duration) {
	lv.drainBy(now, reason, max(left/2, time.Second), left-min(left/6, 10*time.Second))
}

// Abandon stops this node's workers and makes it leave without waiting for their results to be collected.
// It is for a node whose launcher is known to be gone.
func (n *Node) Abandon(now mono.Instant, reason wire.Reason) {
	n.exit.drain(now, reason, 0, 0)
	n.settle(now)
}

// drain starts the departure. The workers are stopped after the duration grace, and their results are abandoned
// collectTime later. If the node is already leaving, drain can only make those times earlier.
func (lv *leaving) drain(now mono.Instant, reason wire.Reason, grace, collectTime time.Duration) {
	if lv.done {
		return
	}
	killAt := now.Add(grace) + 1
	until := now.Add(grace).Add(collectTime)

	if lv.started() {
		if lv.killAt != 0 {
			lv.killAt = min(lv.killAt, killAt)
		}
		lv.until = min(lv.until, until)
		return
	}

	lv.begin()
	lv.reason = cmp.Or(reason.Clip(wire.MaxReason), wire.Reason{Code: wire.ReasonDrained})
	lv.killAt = killAt
	lv.until = until

	lv.refuseWork(lv.reason)
	for _, role := range slices.Clone(lv.jobs.managerRoles) {
		lv.jobs.endManagerRole(role.Mandate.Job)
	}
	for _, p := range slices.Clone(lv.jobs.primaries) {
		p.Cancel(now, job.Interrupted, false, lv.jobs.out.jobEffects())
		lv.jobs.absorbJob(now, p)
	}
}

// refuseWork withdraws the node's claims, and prevents new ones.
func (lv *leaving) refuseWork(reason wire.Reason) {
	lv.jobs.slots.leaving = true
	if lv.jobs.slots.own == nil {
		return
	}
	for _, c := range slices.Clone(lv.jobs.slots.own.Claims()) {
		lv.jobs.slots.release(c, reason)
	}
}

// needed reports whether the node must keep running although its lease has expired.
func (lv *leaving) needed(now mono.Instant) bool {
	open := lv.jobs.countOpenJobs()
	if open.wanting > 0 { // a manager wants workers
		return true
	}

	// A manager may want replacement workers. A pilot that costs something waits for that only briefly.
	mayWait := !lv.jobs.hosting.billed() || now < lv.jobs.hosting.workedAt.Add(spareTime)
	if open.running > 0 && mayWait {
		return true
	}

	// Workers and undelivered results end with the job's own lease. See testdata/lease.txt.
	if lv.hostsNeededJob() {
		return true
	}
	if lv.overlay.Config.Role != wire.RoleHub {
		return false
	}

	// A hub stays for its pilots, also for silent ones. Pilots without workers or results have already left.
	if slices.ContainsFunc(lv.overlay.Links(), lv.overlay.Serves) || len(lv.overlay.SilentPilots()) > 0 {
		return true
	}

	// A hub also stays while it manages a sweep with unfinished or lent tasks, or a gang that has lost a worker. Without this,
	// it would leave when its only pilot dies, instead of replacing it. See TestHubOutlivesItsOnlyPilot and
	// TestHubOutlivesNodeOfOnlyWorker.
	return slices.ContainsFunc(lv.jobs.primaries, func(p *primary) bool { return p.hasOpenTasks() || p.awaitsNewPilot() })
}

// awaitsNewPilot reports whether a gang has lost a worker, and this hub can submit a pilot for it.
func (p *primary) awaitsNewPilot() bool {
	gang := p.Gang()
	return gang != nil && p.IsManager() && p.mandate.Submits && gang.HasLostWorker()
}

// hostsNeededJob reports whether the node has workers or undelivered results.
func (lv *leaving) hostsNeededJob() bool {
	return slices.ContainsFunc(lv.jobs.hosting.jobs, func(c *hostedJob) bool { return c.Needed() })
}

// NeededUntil prevents the node from leaving because of an expired lease before time t. It is used while
// the node holds checkpoints of other nodes.
func (n *Node) NeededUntil(t mono.Instant) { n.exit.neededUntil = t }

// SetHasCheckpoints records whether a pilot has checkpoints of ended programs that the launcher may lack. Call it
// whenever those checkpoints change.
func (n *Node) SetHasCheckpoints(has bool) {
	n.exit.hasCheckpoints = has
	n.exit.unneededAt = 0
}

// drainUnneeded makes a node leave that has no work. A pilot with checkpoints of ended programs first waits for their
// download, for at most limit, so the caller must repeat the call. The wait has a limit because no launcher downloads
// the checkpoints of a job that has ended. See TestPilotWithCheckpointOfEndedJobLeaves.
func (lv *leaving) drainUnneeded(now mono.Instant, reason wire.Reason, limit time.Duration) {
	if lv.hasCheckpoints {
		lv.unneededAt = cmp.Or(lv.unneededAt, now)
		if now < lv.unneededAt.Add(limit) {
			return
		}
	}
	lv.drain(now, reason, 0, 0)
}

// awaitsDownload reports whether the pilot has put off its departure for its checkpoints, and has had no work since.
func (lv *leaving) awaitsDownload() bool { return !lv.started() && lv.unneededAt != 0 }

// downloadLimit returns the limit for [leaving.drainUnneeded]. A pilot briefly waits for a silent launcher too, because it
// may hear of the launcher's return only after a new hub has delivered its results. See TestRerunGetsCheckpointOfPilot.
func (lv *leaving) downloadLimit(now mono.Instant) time.Duration {
	if lv.overlay.Heartbeats.IsLauncherSilent(now) {
		return spareTime
	}
	return downloadTime
}

// checkLease makes the node leave if its lease has expired, or if it is a pilot without work.
func (lv *leaving) checkLease(now mono.Instant) {
	lv.checkOvertime(now)

	if lv.jobs.leads() {
		lv.overlay.ExtendLease(now)
	}
	if lv.awaitsDownload() && lv.hostsNeededJob() { // a later wait gets its full time
		lv.unneededAt = 0
	}
	if !lv.started() && lv.leaseOver(now) {
		lv.drainUnneeded(now, wire.Reason{Code: wire.ReasonLeaseOver}, lv.downloadLimit(now))
	}

	if !lv.isIdle() {
		lv.idleAt = 0
	} else if lv.idleAt == 0 {
		lv.idleAt = max(now.Add(lv.idle), 1)
	}
	idleTooLong := lv.idleAt != 0 && now >= lv.idleAt
	if !lv.started() && idleTooLong {
		lv.drainUnneeded(now, wire.Reason{Code: wire.ReasonNoWork}, lv.downloadLimit(now))
	}

	if !lv.started() && lv.isForsaken(now) {
		lv.drain(now, wire.Reason{Code: wire.ReasonNoWork}, 0, 0)
	}

	whyReleased := lv.jobs.slots.released()
	mayLeave := !lv.started() && !whyReleased.IsZero()
	if mayLeave && lv.jobs.unused() {
		lv.drain(now, whyReleased, 0, 0)
	}

	lv.tick(now)
}

// leaseOver reports whether the node has had no contact with a launcher for its whole lease, and has no reason to stay.
func (lv *leaving) leaseOver(now mono.Instant) bool {
	config := &lv.overlay.Config
	if config.Role == wire.RoleLauncher || lv.overlay.Quiet(now) < config.Lease {
		return false
	}

	// No heartbeat can arrive while the scheduler suspends a batch job. Without this, a pilot would leave as soon as it
	// continues after a long suspension.
	wasSuspended := config.Job != "" && lv.overlay.WokeWithin(now, wakeTime)
	if wasSuspended {
		return false
	}
	return now >= lv.neededUntil && !lv.needed(now)
}

// isIdle reports whether the node has no work, and should leave if that continues for the duration lv.idle.
func (lv *leaving) isIdle() bool {
	staysWhenIdle := lv.idle < 0
	if staysWhenIdle {
		return false
	}

	// Where jobs take turns, the open jobs keep no idle pilot. See TestIdlePilotLeavesWhileOtherJobsAreOpen.
	if lv.jobs.hosting.takesTurns {
		return lv.jobs.unused()
	}

	if lv.overlay.Config.Role != wire.RolePilot || !lv.jobs.hosting.hadJob {
		return false
	}
	hasJobs := len(lv.jobs.hosting.jobs) > 0 || len(lv.jobs.primaries) > 0
	return !hasJobs && lv.jobs.countOpenJobs().all == 0
}

// tick advances the departure, if there is one, and emits Leave once all its steps are complete.
func (lv *leaving) tick(now mono.Instant) {
	if !lv.started() || lv.done {
		return
	}
	lv.endJobs(now)

	if lv.waitsForJobs(now) {
		return
	}
	if now < lv.waitUntil && slices.ContainsFunc(lv.overlay.Links(), lv.waitsFor) {
		return
	}
	if lv.jobs.slots.own != nil && !lv.clean(now) {
		return
	}
	lv.leave()
}

// endJobs brings the jobs for which this node runs workers one step closer to their end.
func (lv *leaving) endJobs(now mono.Instant) {
	// A stranded job gets a moment for its link to return. It does not wait longer, because the scheduler could kill the
	// pilot before it has removed its files. See testdata/terminate.txt.
	if !slices.ContainsFunc(lv.jobs.hosting.jobs, lv.stranded) {
		lv.giveUpAt = 0
	} else if lv.giveUpAt == 0 {
		lv.giveUpAt = now.Add(reconnectTime)
	}

	for _, c := range slices.Clone(lv.jobs.hosting.jobs) {
		lv.endJob(now, c)
		lv.jobs.hosting.absorb(now)
	}
	if lv.killDue(now) {
		lv.killAt = 0
	}

	// Without a deadline, the time for collecting results begins when the last worker has exited.
	hasDeadline := lv.grace != 0 // only drainBy sets it
	hasWorkers := slices.ContainsFunc(lv.jobs.hosting.jobs, func(c *hostedJob) bool { return !c.Workers.Stopped() })
	workersEnded := lv.killAt == 0 && !hasWorkers
	if !hasDeadline && workersEnded {
		lv.until = min(lv.until, now.Add(collectTimeout))
	}
}

// endJob returns the waiting tasks of c, and then stops its workers, closes it or gives it up, if that is due.
func (lv *leaving) endJob(now mono.Instant, c *hostedJob) {
	if c.Workers.Closing() || c.isEnding() {
		return
	}
	workersAreIdle := c.Tasks.Recall(lv.reason, lv.jobs.out.jobEffects())

	outOfTime := now >= lv.until
	strandedTooLong := lv.stranded(c) && now >= lv.giveUpAt
	switch {
	case outOfTime || strandedTooLong:
		lv.jobs.hosting.giveUp(now, c, wire.ExitDrained)
	case c.Empty():
		c.Close(now, wire.ExitDrained, lv.jobs.out.jobEffects())
	case workersAreIdle || lv.killDue(now):
		c.Drain(now, lv.reason, lv.grace, lv.jobs.out.jobEffects())
	}
}

// waitsForJobs reports whether the departure waits for the processes of a job to exit, or for the copies of its results.
func (lv *leaving) waitsForJobs(now mono.Instant) bool {
	jobs := lv.jobs.hosting.jobs
	if len(jobs) > 0 && now < lv.until.Add(killTimeout) {
		return true
	}
	return slices.ContainsFunc(jobs, func(c *hostedJob) bool { return c.isEnding() && c.Workers.Stopped() })
}

// leave tells the neighbours that this node leaves, and emits Leave.
func (lv *leaving) leave() {
	// A hub delays its reports of departures. Without this, the launcher would never learn that the hub's last pilots
	// have left. See TestLeavingHubReportsItsLastPilots.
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
	if !lv.terminated {
		return false
	}
	launcher := c.Leadership.Launcher()
	return launcher != lv.overlay.Config.ID && lv.overlay.Link(launcher) == nil
}

// stranded reports whether an orphaned job has nothing left that a reachable node would accept.
func (lv *leaving) stranded(c *hostedJob) bool {
	if !lv.orphaned(c) {
		return false
	}

	// Only the site's hub accepts results, or else the site's shared directory.
	hub := lv.jobs.mandates.resultsHub()
	if !hub.IsZero() {
		return c.Workers.Stopped() && c.Handovers.AllStored(hub)
	}
	if lv.jobs.hosting.hasSharedDir && !c.Handovers.AllStored(hub) {
		return false
	}

	// Any hub may accept the checkpoints of running workers.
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
	if lv.awaitsDownload() {
		return now.Add(time.Second) // the limit of the wait depends on whether the launcher is silent
	}
	if !lv.started() {
		if lv.overtime != nil {
			return lv.overtime.stopAt
		}
		if lv.overlay.Config.Role == wire.RoleLauncher {
			return now.Add(time.Hour)
		}
		if ends := lv.overlay.LeaseEnds(); ends > now {
			return ends
		}
		return now.Add(lv.overlay.Config.Lease) // the node is still needed; only an input can change that
	}

	deadlines := []mono.Instant{
		lv.killAt,
		lv.until,
		lv.waitUntil,
		lv.until.Add(killTimeout),
		lv.giveUpAt,
		lv.cleanBy,
	}
	next := now.Add(time.Hour)
	for _, t := range deadlines {
		if t > now {
			next = min(next, t)
		}
	}
	return next
}

// retire handles a Retire message. A hub forwards it and waits for the nodes of its site to leave first.
// The duration save is the time that the node has to save the state of its workers; 0 means that it leaves at once.
func (lv *leaving) retire(now mono.Instant, from wire.NodeID, reason wire.Reason, save time.Duration) {
	l := lv.overlay.Link(from)
	if lv.overlay.Config.Role == wire.RoleLauncher || l == nil {
		return
	}

	// Without this, any pilot could end the session. See TestPilotCannotEndSessionOrJob.
	fromOwnHub := l.Peer.Role == wire.RoleHub && l.Peer.Site == lv.overlay.Config.Site
	if l.Peer.Role != wire.RoleLauncher && !fromOwnHub {
		return
	}

	inUse := lv.jobs.hasWork() || now < lv.neededUntil || lv.started()
	if reason.Code == wire.ReasonNoWork && inUse {
		return // see [jobs.releaseIdlePilots]
	}
	if reason.Code == wire.ReasonNoWork && lv.hasCheckpoints {
		lv.drainUnneeded(now, reason, spareTime) // the sender wants to stop paying, and repeats its request
		return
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
	if save > 0 { // the workers get half of that time, and the collection of their files a third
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
// of its site, and for the pilots and hubs that may have no other route to the launcher.
func (lv *leaving) waitsFor(l *member.Link) bool {
	if l.Peer.ID == lv.by {
		return false
	}
	if wire.IsGuest(l.Peer.Site) { // a guest could otherwise delay the session's end
		return false
	}
	if lv.isSameSite(l) {
		return true
	}

	// Without the check for a link of its own, hubs that are connected to each other would all wait, and none would leave.
	// See testdata/retire_hubs.txt.
	if l.Peer.Role == wire.RoleHub {
		hasOwnLink := slices.ContainsFunc(lv.overlay.HubLinks(l.Peer.ID), func(to wire.HubLink) bool { return to.ID == lv.by })
		return !hasOwnLink
	}
	return lv.overlay.Serves(l)
}

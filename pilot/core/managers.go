package core

import (
	"maps"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/member"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// PrimaryChange notifies a pilot's executor that a job has a different primary.
type PrimaryChange = job.PrimaryChange

// Appointment notifies the agent that this node has become, or has ceased to be, a standby manager: a node
// that takes over a job while the launcher is away.
type Appointment struct {
	Job         wire.JobID
	Appointment *wire.Appointment // the launcher's latest instructions; nil if this node is no longer a standby manager
	First       bool              // this node was not a standby manager before
}

const (
	staleBeats    = 20 // a node stops being a standby manager after this many launcher heartbeats without a new appointment
	replacedBeats = 3  // the same for the standby pilot of a sweep, which also counts the heartbeats of its hub
	advertBeats   = 8  // lifetime of a manager's advert in heartbeat intervals; long enough for its successors to take over
)

// managerRole is this node's state as a standby manager of one job.
type managerRole struct {
	*wire.Appointment
	latest       job.Latest     // the newest advert of a launcher
	leader       wire.NodeID    // the launcher, or the manager earlier in the order of succession, that was heard last
	leaderSeenAt mono.Instant   // time of its last heartbeat
	age          time.Duration  // for how long heartbeats have arrived since the appointment was last renewed
	delivered    []wire.Range   // the tasks or ranks whose results have reached the launcher since the appointment
	cancelled    []wire.TaskSet // the cancelled tasks of a sweep; a new appointment does not replace them

	successors []wire.NodeID // the pilots that this node has appointed while it manages the job
	informAt   mono.Instant  // when it next updates the other managers

	// The following fields are used only for a gang.
	ranks   *wire.Ranks           // the state that the leader has sent; nil until it has arrived
	dead    map[wire.NodeID]death // the dead nodes among those in ranks and the appointment
	workers map[wire.NodeID]int   // on a hub: the workers of each pilot of the site; see [wire.SiteWorkers]
}

// A death records why and when a node was declared dead. The node may return.
type death struct {
	why wire.Reason
	at  mono.Instant
}

// updateAssigned records in the appointment which tasks the pilots have now.
func (r *managerRole) updateAssigned(sweep *job.Sweep) {
	a := *r.Appointment // the sender of the message may still use the original
	a.Assigned = sweep.Assigned(a.Partition.Ranges())
	a.Assignees = sweep.Dispatcher().Shares.Assignees()
	r.Appointment = &a
}

// takeOverAt returns when this node takes over the job. The first standby manager waits three heartbeat intervals. Each
// other one waits two more than its living predecessor, so that it hears that one's heartbeats in time.
func (r *managerRole) takeOverAt(overlay *member.Node) mono.Instant {
	place := int(r.Place) - r.deadPredecessors()
	at := r.leaderSeenAt.Add(time.Duration(1+2*place) * r.Beat)

	// A pilot that has lost its hub cannot tell which tasks of a sweep the other pilots have, and would repeat them. It
	// therefore waits for its site's timeout as well, and meanwhile runs the tasks that it has.
	if r.succeedsHub() {
		at = at.Add(overlay.Config.Timeout)
	}
	return at
}

// succeedsHub reports whether this node is a pilot that would manage a sweep in place of its hub.
func (r *managerRole) succeedsHub() bool { return r.Gang == nil && r.Place > 1 }

// silentNodes returns the nodes for which this manager withholds the tasks that were assigned before it took over.
func (r *managerRole) silentNodes(overlay *member.Node, sweep *job.Sweep) []wire.NodeID {
	if !r.succeedsHub() {
		return overlay.SilentPilots()
	}

	// A pilot may never hear from the other pilots, so its silent leader stands for those that it does not know.
	// See TestPilotsWithoutHubRepeatNothing.
	if len(r.Assignees) == 0 {
		return []wire.NodeID{r.leader}
	}

	// The wait ends when all have reported. Without this, a task that the hub had just recalled, or had failed to send,
	// would wait for the launcher. See TestLoansUnderFaults.
	return slices.DeleteFunc(slices.Clone(r.Assignees), sweep.Dispatcher().Takeover.HasReported)
}

// deadPredecessors counts the sites' first managers that precede this node and are known to be dead.
func (r *managerRole) deadPredecessors() (n int) {
	if r.Gang == nil {
		return 0
	}

	predecessors := r.Gang.Leaders[:min(len(r.Gang.Leaders), int(r.Place)-1)]
	for _, id := range predecessors {
		if r.isDead(id) {
			n++
		}
	}
	return n
}

func (r *managerRole) isDead(id wire.NodeID) bool {
	_, dead := r.dead[id]
	return dead
}

// mayStart reports whether this node may start a gang that has no workers. A predecessor that is only
// silent could start it too.
func (r *managerRole) mayStart() bool {
	allPredecessorsDead := r.deadPredecessors() == int(r.Place)-1
	return r.Gang.MayStart && allPredecessorsDead
}

// isIsolated reports whether this node has no links, and is not the first manager of its site. The site's hub
// may then have declared this node dead and replaced its workers. See TestIsolatedPilotDoesNotAct.
func (r *managerRole) isIsolated(overlay *member.Node) bool {
	return len(overlay.Links()) == 0 && !slices.Contains(r.Gang.Leaders, overlay.Config.ID)
}

// down records the deaths that matter if this node takes over a gang. Deaths are announced only once. Without this,
// a manager would never replace the workers of a pilot that has died before it took over. See TestGangWithoutLauncher.
func (r *managerRole) down(now mono.Instant, overlay *member.Node, e PeersDown) {
	if r.Gang == nil {
		return
	}
	for _, id := range e.IDs {
		delete(r.workers, id)
		if slices.Contains(r.Gang.Leaders, id) {
			r.dead[id] = death{e.Reason, now}
		}
	}
	if r.ranks == nil {
		return
	}

	for _, n := range r.ranks.Nodes {
		if slices.Contains(e.IDs, n.ID) && r.acceptsDeath(overlay, job.SiteOf(n, &r.Mandate), e.DecidingSite) {
			r.dead[n.ID] = death{e.Reason, now}
		}
	}
}

// acceptsDeath reports whether this manager accepts the death of a pilot at a site. A node at decidingSite has declared
// it. That is empty if the decision was a launcher's, or did not come from a failure detector.
//
// Another site cannot tell a death from a partition, behind which the pilot follows its own hub. Its decision counts
// only if the pilot's site is that of this manager, or has no living hub. See [job.Gang.CertainlyDead] and
// TestPartitionAfterPilotsChangedHubs.
func (r *managerRole) acceptsDeath(overlay *member.Node, site, decidingSite string) bool {
	// The hub of a site outside the mandate does not tell this manager which results it holds. Without this, a worker
	// that has finished there would run again when its pilot leaves. See TestHubLeavesOtherSitesWorkerAlone.
	if !r.Mandate.Covers(site) {
		return false
	}

	declaredByOtherSite := decidingSite != "" && decidingSite != site
	if !declaredByOtherSite || site == r.Mandate.Site {
		return true
	}

	// Without this, no worker would be replaced at a site whose hub has died. See TestGangWithoutLauncher.
	return !r.mayHaveHub(overlay, site)
}

// mayHaveHub reports whether a site of the gang may have a living hub. It has none if it has no first manager, or if
// that is known to be dead or to be a pilot.
func (r *managerRole) mayHaveHub(overlay *member.Node, site string) bool {
	i := slices.IndexFunc(r.Mandate.Sites, func(s wire.SiteLimit) bool { return s.Site == site })
	if i < 0 || i >= len(r.Gang.Leaders) {
		return false
	}

	first := r.Gang.Leaders[i]
	return !r.isDead(first) && overlay.Describe(first).Role != wire.RolePilot
}

// lists reports whether a node is one of a gang's first managers, or has one of its workers.
func (r *managerRole) lists(id wire.NodeID) bool {
	if slices.Contains(r.Gang.Leaders, id) {
		return true
	}
	return r.ranks != nil && slices.ContainsFunc(r.ranks.Nodes, func(n wire.RankNode) bool { return n.ID == id })
}

// setRanks stores the state of a gang, and forgets the deaths of the nodes that no longer have a part in it.
func (r *managerRole) setRanks(ranks *wire.Ranks) {
	r.ranks = ranks
	maps.DeleteFunc(r.dead, func(id wire.NodeID, _ death) bool { return !r.lists(id) })
}

// managerConnected handles a new link to p on a standby manager of gangs.
func (js *jobs) managerConnected(now mono.Instant, p wire.Peer, routed bool) {
	pilotToHub := js.overlay.Config.Role == wire.RolePilot && p.Role == wire.RoleHub
	for _, role := range js.managerRoles {
		if role.Gang == nil {
			continue
		}
		delete(role.dead, p.ID)

		// A pilot that connects to a hub that precedes it waits for heartbeats again. It may have been cut off, and its
		// workers may have been replaced meanwhile. Without this, it would continue as a manager with outdated ranks.
		// See TestReturningPilotResigns.
		isOwnSite := p.Site == role.Mandate.Site
		isDirectLeader := !routed && slices.Contains(role.Gang.Leaders, p.ID)
		precedes := isOwnSite || isDirectLeader
		if pilotToHub && precedes {
			role.leaderSeenAt = now
			js.resign(role.Mandate.Job)
		}
	}
}

// managerRole returns this node's role in a job, or nil if it is not one of the job's standby managers.
func (js *jobs) managerRole(id wire.JobID) *managerRole {
	for _, role := range js.managerRoles {
		if role.Mandate.Job == id {
			return role
		}
	}
	return nil
}

// isAuthorized reports whether the node from may give this node the appointment a. A launcher may give its own mandate.
// The hub of this pilot's site may pass on a signed mandate, with the program that it names. Without this, any node
// could have a manager start programs at its site. See TestOnlyLaunchersAppoint.
func (js *jobs) isAuthorized(from wire.NodeID, a *wire.Appointment) bool {
	m := &a.Mandate
	byLauncher := js.overlay.RoleOf(from) == wire.RoleLauncher && m.By == from
	byHub := from == js.mandates.resultsHub() && js.mandates.isSigned(m) && a.Program.Sum() == m.Program
	if !byLauncher && !byHub {
		return false
	}
	return m.Site == js.overlay.Config.Site
}

// receiveAppointment makes this node a standby manager, or renews its appointment. If this node is managing the job, it
// resigns, because the sender precedes it.
func (js *jobs) receiveAppointment(now mono.Instant, from wire.NodeID, a *wire.Appointment) {
	m := &a.Mandate
	if !js.isAuthorized(from, a) {
		return
	}
	if js.slots.leaving || js.overlay.Board.Closed(m.Job, m.By) {
		return
	}

	role := js.managerRole(m.Job)
	first := role == nil
	if first {
		if len(js.managerRoles) >= MaxJobs {
			return
		}
		role = &managerRole{dead: make(map[wire.NodeID]death), workers: make(map[wire.NodeID]int)}
		js.managerRoles = append(js.managerRoles, role)
	} else {
		// These messages must precede the resignation, which discards the state of the job. A launcher that has attached
		// is recognized by its advert; see [jobs.heardLeader].
		js.sendSiteTasks(from, role, sameLauncher)
		js.sendLosses(m.By, m.Job)
	}
	js.resign(m.Job)

	clear(role.workers)
	role.delivered = nil
	role.Appointment = a
	role.leader = from
	role.leaderSeenAt = now
	role.age = 0
	if a.Revision > 0 && from == m.By {
		js.overlay.Send(from, &wire.Appointed{Job: m.Job, Revision: a.Revision})
	}

	fx := js.out.effects()
	fx.Appointments = append(fx.Appointments, Appointment{m.Job, a, first})
	js.tickSoon(now)
}

// receiveRanks stores the state of a gang, if it comes from the primary that this standby manager would succeed.
func (js *jobs) receiveRanks(now mono.Instant, from wire.NodeID, m *wire.Ranks) {
	role := js.managerRole(m.Job)
	standsBy := role != nil && role.Gang != nil
	if !standsBy {
		return
	}
	if from != role.leader || !role.isComplete(m) {
		return
	}
	role.setRanks(m)

	// A node has returned if it has workers long after the leader must have heard of its death. Without this, a
	// takeover would give up the workers of a pilot that was once declared dead.
	for _, n := range m.Nodes {
		if d, dead := role.dead[n.ID]; dead && now > d.at.Add(role.Beat) {
			delete(role.dead, n.ID)
		}
	}
}

// isComplete reports whether a table has one row for each rank of the gang.
func (r *managerRole) isComplete(table *wire.Ranks) bool {
	return len(table.Ranks) == int(r.Mandate.Size)
}

// A launcherKind says whether a standby manager hears from a launcher that it knows.
type launcherKind uint8

const (
	sameLauncher launcherKind = iota // it knows its own assignments, but not those of a manager
	newLauncher                      // it has attached in place of another, and knows no assignments or partitions
)

// sendSiteTasks tells a launcher that has returned or attached which tasks of a sweep this hub's pilots have. Any of
// them may be silent, also without the hub having noticed yet. For any job, it names the work that has finished.
//
// Without this, the launcher would give the tasks of a suspended pilot to others. See TestAttachToPausedPilot.
func (js *jobs) sendSiteTasks(launcher wire.NodeID, role *managerRole, kind launcherKind) {
	if js.overlay.Config.Role != wire.RoleHub {
		return
	}

	p := js.primary(role.Mandate.Job)
	if p == nil && (kind == sameLauncher || role.Gang != nil) {
		return // this hub has not taken over, so the launcher has made all assignments itself
	}

	m := &wire.SiteTasks{Job: role.Mandate.Job}
	if p != nil {
		m.Finished = wire.TaskSetOf(p.Undelivered())
	}
	if role.Gang != nil {
		js.overlay.Send(launcher, m)
		return
	}

	if p == nil {
		m.Tasks = role.Assigned // the previous launcher's assignments hold
	} else {
		m.Tasks = wire.TaskSetOf(p.Sweep().Dispatcher().Shares.Given())
	}
	if kind == newLauncher {
		m.Share = role.Partition
	}
	js.overlay.Send(launcher, m)
}

// resign stops managing a job in place of its launcher. The job's pilots continue, and switch to the next primary
// that they hear.
func (js *jobs) resign(id wire.JobID) {
	p := js.primary(id)
	if p == nil || !p.IsManager() {
		return
	}

	// The role keeps the current state, because the launcher may leave again before it renews the appointment. Without
	// this, the next takeover would start the tasks of silent pilots a second time. See TestSuspendedDuringBriefWake.
	if gang := p.Gang(); gang != nil {
		js.managerRole(id).setRanks(gang.Ranks(p.mandate))
		fx := js.out.effects()
		fx.Resignations = append(fx.Resignations, id)
	} else {
		js.managerRole(id).updateAssigned(p.Sweep())
	}

	js.primaries = slices.DeleteFunc(js.primaries, func(other *primary) bool { return other == p })
	js.overlay.Board.Withdraw(id, js.overlay.Config.ID)
}

// endManagerRole stops being a manager or a standby manager of a job.
func (js *jobs) endManagerRole(id wire.JobID) {
	if js.managerRole(id) == nil {
		return
	}
	js.resign(id)
	js.managerRoles = slices.DeleteFunc(js.managerRoles, func(role *managerRole) bool { return role.Mandate.Job == id })
	fx := js.out.effects()
	fx.Appointments = append(fx.Appointments, Appointment{Job: id})
}

// tickManagerRoles takes over the jobs whose primaries have stopped sending heartbeats, and returns
// the time of the next check.
func (js *jobs) tickManagerRoles(now mono.Instant) mono.Instant {
	next := now.Add(time.Hour)
	for _, role := range slices.Clone(js.managerRoles) {
		id := role.Mandate.Job
		mandateEnds := js.mandates.endOf(&role.Mandate, role.Mandate.Site)
		if now >= mandateEnds { // see TestMandateExpires
			js.endManagerRole(id)
			continue
		}
		next = min(next, mandateEnds)

		if js.primary(id) == nil {
			if at := js.tickStandby(now, role); at != 0 {
				next = min(next, at)
			}
		}
		if p := js.primary(id); p != nil { // tickStandby may just have taken over
			js.tickManager(now, role, p)
			next = min(next, role.informAt)
		}
	}
	return next
}

// tickStandby takes over a job if its leader has been silent for long enough. It ends the role if that fails. It returns
// the time of the next check, or 0 if this node no longer stands by.
func (js *jobs) tickStandby(now mono.Instant, role *managerRole) mono.Instant {
	if at := role.takeOverAt(js.overlay); now < at {
		return at
	}

	// The leader's heartbeats could not arrive during this node's own pause. Without this, a node that wakes would take
	// over from a leader that has never been silent. See TestWokenHubDelaysTakeOver.
	if js.overlay.WokeWithin(now, wakeTime) {
		return now.Add(time.Second)
	}

	if !js.takeOver(now, role) {
		js.endManagerRole(role.Mandate.Job)
	}
	return 0
}

// tickManager passes the state of the overlay to the job p, which this node manages, and updates the other managers.
func (js *jobs) tickManager(now mono.Instant, role *managerRole, p *primary) {
	if gang := p.Gang(); gang != nil {
		gang.AllowStart(role.mayStart())
		gang.SetIsolated(role.isIsolated(js.overlay))
	}
	if sweep := p.Sweep(); sweep != nil {
		sweep.CheckPilots(now, func() []wire.NodeID { return role.silentNodes(js.overlay, sweep) })
	}
	js.informSuccessors(now, role, p)
}

// takeOver makes this node the primary of a job, and reports whether that was possible.
func (js *jobs) takeOver(now mono.Instant, role *managerRole) bool {
	hasRanks := role.ranks != nil && role.isComplete(role.ranks)
	if role.Gang != nil && !hasRanks {
		return false
	}

	p, err := js.lead(now, job.ManagerSpec(role.Appointment, js.overlay.Config.ID))
	if err != nil {
		return false
	}

	p.mandate = &role.Mandate
	p.place = role.Place
	fx := js.out.effects()
	fx.Takeovers = append(fx.Takeovers, p.id)

	// The appointment may be some seconds old. Without role.delivered, this manager would repeat the work whose results
	// have reached the launcher since then. See TestManagerSkipsDeliveredWork.
	if sweep := p.Sweep(); sweep != nil {
		sweep.Dispatcher().Takeover.MarkDelivered(role.delivered)
		for _, set := range role.cancelled {
			p.cancelTasks(set.Ranges())
		}
	}
	if gang := p.Gang(); gang != nil {
		gang.Inherit(now, withDone(role.ranks, role.delivered))
		for _, n := range role.ranks.Nodes {
			if d, dead := role.dead[n.ID]; dead {
				p.PilotsDown(now, []wire.NodeID{n.ID}, d.why, js.out.jobEffects())
			}
		}
		js.absorbJob(now, p)
	}

	role.informAt = now
	return true
}

// informSuccessors updates the other managers of a job that this node manages, if that is due. Those of a gang get
// its ranks.
func (js *jobs) informSuccessors(now mono.Instant, role *managerRole, p *primary) {
	if now < role.informAt {
		return
	}

	role.informAt = now.Add(role.Beat / 2)
	if p.InRollCall() {
		return // this manager does not know the state of the job yet
	}

	if js.overlay.Config.Role == wire.RoleHub && !role.Inputs { // only hubs cache the tasks' own input files
		role.appointPilots(js.overlay, p.Primary)
	}
	if role.Gang == nil {
		return
	}

	ranks := p.Gang().Ranks(p.mandate)
	inform := func(managers []wire.NodeID, ranks *wire.Ranks) {
		for _, id := range managers {
			if !role.isDead(id) && id != js.overlay.Config.ID {
				js.overlay.Send(id, ranks)
			}
		}
	}
	inform(role.Gang.Leaders, ranks)

	// Results on a hub's disk outlive the hub, so its pilots must not repeat them. See TestSuccessorSkipsFinishedWorker.
	inform(role.successors, withDone(ranks, ranksAt(ranks, js.overlay.Config.ID)))
}

// ranksAt returns the live ranks that belong to a node.
func ranksAt(table *wire.Ranks, node wire.NodeID) (list []wire.Range) {
	for i, row := range table.Ranks {
		isLive := row.State == wire.RankLive || row.State == wire.RankResumed
		if isLive && table.Nodes[row.Node].ID == node {
			list = append(list, wire.Range{First: uint32(i), Count: 1})
		}
	}
	return list
}

// appointPilots makes some of a hub's pilots its successors. They may have started after the launcher left.
// Without this, such a job would stop when the hub dies. See TestHubAppointsNewPilots.
func (r *managerRole) appointPilots(overlay *member.Node, p *job.Primary) {
	var pilots []wire.NodeID
	for _, l := range overlay.Links() {
		if overlay.Serves(l) && l.Peer.Site == r.Mandate.Site {
			pilots = append(pilots, l.Peer.ID)
		}
	}
	r.successors = choosePilots(r.successors, pilots, p)
	r.successors = r.successors[:min(len(r.successors), wire.MaxManagers-1)]

	// The pilots follow this hub in the order of succession. In a gang they follow the first managers of all sites.
	predecessors := int(r.Place)
	if r.Gang != nil {
		predecessors = len(r.Gang.Leaders)
	}

	for i, id := range r.successors {
		a := *r.Appointment
		a.Place = uint8(predecessors + i + 1)
		if sweep := p.Sweep(); sweep != nil {
			a.Partition = r.partitionFor(id, sweep)
			a.Assigned = sweep.Assigned(a.Partition.Ranges())
			a.Assignees = sweep.Dispatcher().Shares.Assignees()
		}
		overlay.Send(id, &a)
	}
}

// partitionFor returns the tasks that a pilot runs if it succeeds this hub. With the launcher's whole partition, it would
// repeat the tasks of pilots that have left, whose results are on the hub's disk. See TestSuccessorSkipsFinishedTasks.
func (r *managerRole) partitionFor(pilot wire.NodeID, sweep *job.Sweep) wire.TaskSet {
	left := sweep.Dispatcher().LeftFor(pilot, r.Partition.Ranges())
	set := wire.TaskSetOf(left)
	if len(set.Ranges()) < len(left) {
		return r.Partition // the ranges do not fit into a message, and repeating tasks is better than omitting some
	}
	return set
}

// heardLeader handles an advert from the primary l on a standby manager. The advert is a heartbeat if l precedes
// this node. This node then resigns if it is managing the job, and its wait for a takeover begins again.
func (js *jobs) heardLeader(now mono.Instant, role *managerRole, l job.Leader, ad *wire.Advert) {
	self := job.Leader{Node: js.overlay.Config.ID, Place: role.Place}
	if !l.Before(self) {
		return
	}

	isLauncher := l.Place == 0
	if isLauncher {
		kind := sameLauncher
		if role.latest.ReplacedBy(ad) {
			kind = newLauncher
		}
		if !role.latest.Advance(ad) {
			return // an old or repeated advert does not show that the launcher is present
		}

		js.sendSiteTasks(l.Node, role, kind)
		js.sendLosses(l.Node, ad.Job)
	}
	if isLauncher || role.succeedsHub() {
		role.age += min(now.Sub(role.leaderSeenAt), role.Beat) // an absence of the leader counts as one heartbeat
	}

	role.leader = l.Node
	role.leaderSeenAt = now
	js.resign(ad.Job)
	js.tickSoon(now)

	if role.isOutdated() {
		js.endManagerRole(ad.Job)
	}
}

// isOutdated reports whether the leader is present, but no longer renews the appointment.
//
// The launcher and the hub may choose different pilots for a sweep. The one that was replaced must give up its role soon,
// or both would take over. See TestReplacedStandbyPilotResigns.
func (r *managerRole) isOutdated() bool {
	if r.succeedsHub() {
		return r.age > replacedBeats*r.Beat
	}
	return r.age > staleBeats*r.Beat
}

// receiveRejoin takes over a node that has worked for the sweep's previous primary.
func (js *jobs) receiveRejoin(now mono.Instant, from wire.NodeID, site string, m *wire.Rejoin) {
	p := js.openPrimary(from, m.Job, 0)
	if p == nil || p.Sweep() == nil {
		return
	}

	// The node's workers have the same limits as those of a claim.
	room := func() int {
		allowed := js.limitClaim(from, site, p, &wire.Claim{Workers: m.Workers})
		return int(allowed.Workers)
	}
	p.Sweep().Rejoin(now, from, site, m, room, js.out.jobEffects())
	js.absorbJob(now, p)
}

// receiveSiteTasks withholds the tasks that the silent pilots of a hub may have; see [jobs.sendSiteTasks].
func (js *jobs) receiveSiteTasks(now mono.Instant, from wire.NodeID, site string, m *wire.SiteTasks) {
	p := js.primary(m.Job)
	if p == nil || p.IsManager() {
		return
	}
	if js.overlay.RoleOf(from) != wire.RoleHub || !p.AllowsSite(site) {
		return
	}

	if len(m.Finished) > 0 {
		p.ExpectResults(site, m.Finished.Ranges(), wire.Reason{Code: wire.ReasonHolderGone})
	}
	if sweep := p.Sweep(); sweep != nil {
		sweep.WithholdAt(now, site, m.Tasks.Ranges())
		sweep.Place(now, m.Share.Ranges())

		// No pilot will report from a site whose pilots are all queued. See TestQueuedSiteConfirms.
		if len(m.Tasks) == 0 && len(m.Finished) == 0 {
			sweep.Dispatcher().Takeover.SiteAnswers(now, site)
		}
	}
}

// receiveSiteWorkers enforces the site's limit on workers. A hub counts them, and a pilot obeys its hub. Without this, a
// manager of another site could start more workers here than the mandate allows. See TestSiteEnforcesItsLimit.
func (js *jobs) receiveSiteWorkers(now mono.Instant, from wire.NodeID, site string, m *wire.SiteWorkers) {
	c := js.hosting.job(m.Job)
	worksForManager := c != nil && c.Leadership.Managed()
	if worksForManager && from == js.mandates.resultsHub() {
		c.Limit(now, int(m.Workers), js.out.jobEffects())
		js.hosting.absorb(now)
		return
	}

	role := js.managerRole(m.Job)
	if role == nil {
		return
	}
	isHubOfSender := js.overlay.Config.Role == wire.RoleHub && site == role.Mandate.Site
	if !isHubOfSender {
		return
	}

	delete(role.workers, from)
	room := int(role.Mandate.At(site).Workers)
	for _, n := range role.workers {
		room -= n
	}

	allowed := max(0, min(room, int(m.Workers)))
	role.workers[from] = allowed
	if allowed < int(m.Workers) {
		js.overlay.Send(from, &wire.SiteWorkers{Job: m.Job, Workers: uint32(allowed)})
	}
}

// openJobs counts the announced jobs by their need for this node's site.
type openJobs struct {
	all     int // jobs that may need it: all but those that a manager has finished or given enough workers
	wanting int // jobs whose manager wants more workers now, or runs on this pilot's instance
	running int // gangs whose manager may want a replacement later
}

func (js *jobs) countOpenJobs() (c openJobs) {
	for _, ad := range js.overlay.Board.All() {
		switch {
		case ad.Mandate == nil: // the launcher manages the job
			c.all++
		case ad.Open > 0 || js.isPilotBeside(ad.Primary):
			c.all++
			c.wanting++
		case ad.Running:
			c.all++
			c.running++
		}
	}
	return c
}

// isPilotBeside reports whether this node is a pilot on the instance of a manager; see [hosting.sharesInstance].
func (js *jobs) isPilotBeside(manager wire.NodeID) bool {
	return js.overlay.Config.Role == wire.RolePilot && js.hosting.sharesInstance(manager)
}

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
	staleBeats  = 20 // a node stops being a standby manager after this many launcher heartbeats without a new appointment
	advertBeats = 8  // lifetime of a manager's advert in heartbeat intervals; long enough for its successors to take over
)

// managerRole is this node's state as a standby manager of one job.
type managerRole struct {
	*wire.Appointment
	latest       job.Latest
	leader       wire.NodeID   // the launcher, or the manager earlier in the order of succession, that was heard last
	leaderSeenAt mono.Instant  // time of its last heartbeat
	age          time.Duration // for how long the launcher's heartbeats have arrived since it last renewed the appointment
	delivered    []wire.Range  // the tasks or ranks whose results have reached the launcher since the appointment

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
	r.Appointment = &a
}

// takeOverAt returns when this node takes over the job. Each standby manager waits two heartbeat
// intervals longer than its living predecessor.
//
// A pilot that has lost its hub cannot tell which tasks of a sweep the other pilots have. It therefore waits for its
// site's timeout as well, and meanwhile runs the tasks that it has.
func (r *managerRole) takeOverAt(overlay *member.Node) mono.Instant {
	at := r.leaderSeenAt.Add(time.Duration(1+2*(int(r.Place)-r.deadPredecessors())) * r.Beat)
	if r.succeedsHub() {
		at = at.Add(overlay.Config.Timeout)
	}
	return at
}

// succeedsHub reports whether this node is a pilot that would manage a sweep in place of its hub.
func (r *managerRole) succeedsHub() bool { return r.Gang == nil && r.Place > 1 }

// silentNodes returns the nodes for which this manager withholds the tasks that were assigned before it took over. A
// pilot may never hear from the other pilots, so its silent leader stands for them. See TestPilotsWithoutHubRepeatNothing.
func (r *managerRole) silentNodes(overlay *member.Node) []wire.NodeID {
	if r.succeedsHub() {
		return []wire.NodeID{r.leader}
	}
	return overlay.SilentPilots()
}

// deadPredecessors counts the sites' first managers that precede this node and are known to be dead.
func (r *managerRole) deadPredecessors() (n int) {
	if r.Gang == nil {
		return 0
	}
	for _, id := range r.Gang.Leaders[:min(len(r.Gang.Leaders), int(r.Place)-1)] {
		if _, dead := r.dead[id]; dead {
			n++
		}
	}
	return n
}

// mayStart reports whether this node may start a gang that has no workers. A predecessor that is only
// silent could start it too.
func (r *managerRole) mayStart() bool {
	return r.Gang.MayStart && r.deadPredecessors() == int(r.Place)-1
}

// isIsolated reports whether this node has no links, and is not the first manager of its site. The site's hub
// may then have declared this node dead and replaced its workers.
func (r *managerRole) isIsolated(overlay *member.Node) bool {
	return len(overlay.Links()) == 0 && !slices.Contains(r.Gang.Leaders, overlay.Config.ID)
}

// down records the deaths that matter if this node takes over a gang.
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
		if slices.Contains(e.IDs, n.ID) && r.believes(overlay, job.SiteOf(n, &r.Mandate), e.Judge) {
			r.dead[n.ID] = death{e.Reason, now}
		}
	}
}

// believes reports whether this manager accepts the death of a pilot at a site; see [job.Gang.CertainlyDead] and
// [member.PeersDown].Judge. It does not if the pilot may be following the hub of its own site.
func (r *managerRole) believes(overlay *member.Node, site, judge string) bool {
	if judge == "" || site == judge || site == r.Mandate.Site {
		return true
	}

	i := slices.IndexFunc(r.Mandate.Sites, func(s wire.SiteLimit) bool { return s.Site == site })
	if i < 0 || i >= len(r.Gang.Leaders) {
		return true
	}
	leader := r.Gang.Leaders[i]
	_, dead := r.dead[leader]
	return dead || overlay.Describe(leader).Role == wire.RolePilot
}

// lists reports whether a node is one of a gang's first managers, or has one of its workers.
func (r *managerRole) lists(id wire.NodeID) bool {
	if slices.Contains(r.Gang.Leaders, id) {
		return true
	}
	return r.ranks != nil && slices.ContainsFunc(r.ranks.Nodes, func(n wire.RankNode) bool { return n.ID == id })
}

func (r *managerRole) setRanks(ranks *wire.Ranks) {
	r.ranks = ranks
	maps.DeleteFunc(r.dead, func(id wire.NodeID, _ death) bool { return !r.lists(id) })
}

// managerConnected handles a new link to p on a standby manager of gangs.
//
// A pilot that connects to a hub that precedes it waits for heartbeats again. It may have been cut off, and its
// workers may have been replaced meanwhile.
func (js *jobs) managerConnected(now mono.Instant, p wire.Peer, routed bool) {
	pilotToHub := js.overlay.Config.Role == wire.RolePilot && p.Role == wire.RoleHub
	for _, o := range js.managerRoles {
		if o.Gang == nil {
			continue
		}
		delete(o.dead, p.ID)

		precedes := p.Site == o.Mandate.Site || (!routed && slices.Contains(o.Gang.Leaders, p.ID))
		if pilotToHub && precedes {
			o.leaderSeenAt = now
			js.resign(o.Mandate.Job)
		}
	}
}

func (js *jobs) managerRole(id wire.JobID) *managerRole {
	for _, o := range js.managerRoles {
		if o.Mandate.Job == id {
			return o
		}
	}
	return nil
}

// receiveAppointment makes this node a standby manager. The appointment comes from the launcher, or
// from the hub of this pilot's site.
func (js *jobs) receiveAppointment(now mono.Instant, from wire.NodeID, a *wire.Appointment) {
	m := &a.Mandate
	byLauncher := js.overlay.RoleOf(from) == wire.RoleLauncher && m.By == from
	byHub := from == js.mandates.resultsHub() && js.mandates.isSigned(m) && a.Program.Sum() == m.Program
	authorized := (byLauncher || byHub) && m.Site == js.overlay.Config.Site
	if !authorized || js.slots.leaving || js.overlay.Board.Closed(m.Job, m.By) {
		return
	}

	o := js.managerRole(m.Job)
	first := o == nil
	if first {
		if len(js.managerRoles) >= MaxJobs {
			return
		}
		o = &managerRole{dead: make(map[wire.NodeID]death), workers: make(map[wire.NodeID]int)}
		js.managerRoles = append(js.managerRoles, o)
	} else {
		js.sendSiteTasks(from, o, false)
		js.sendLosses(m.By, m.Job)
	}
	js.resign(m.Job)
	clear(o.workers)
	o.delivered = nil
	o.Appointment = a
	o.leader = from
	o.leaderSeenAt = now
	o.age = 0

	fx := js.out.effects()
	fx.Appointments = append(fx.Appointments, Appointment{m.Job, a, first})
	js.tickSoon(now)
}

// receiveRanks stores the state of a gang, if it comes from the primary that this standby manager would succeed.
func (js *jobs) receiveRanks(now mono.Instant, from wire.NodeID, m *wire.Ranks) {
	o := js.managerRole(m.Job)
	standsBy := o != nil && o.Gang != nil
	if !standsBy || from != o.leader || len(m.Ranks) != int(o.Mandate.Size) {
		return
	}
	o.setRanks(m)

	// A node has returned if it has workers long after the leader must have heard of its death.
	for _, n := range m.Nodes {
		if d, dead := o.dead[n.ID]; dead && now > d.at.Add(o.Beat) {
			delete(o.dead, n.ID)
		}
	}
}

// sendSiteTasks tells a launcher that has returned or attached which tasks of a sweep this hub's pilots have. Any of
// them may be silent, also without the hub having noticed yet.
func (js *jobs) sendSiteTasks(launcher wire.NodeID, o *managerRole, attached bool) {
	if o.Gang != nil || js.overlay.Config.Role != wire.RoleHub {
		return
	}

	p := js.primary(o.Mandate.Job)
	if p == nil && !attached {
		return
	}

	m := &wire.SiteTasks{Job: o.Mandate.Job, Tasks: o.Assigned} // without a manager, the previous launcher's assignments hold
	if p != nil {
		m.Tasks = wire.TaskSetOf(p.Sweep().Dispatcher().Shares.Given())
	}
	if attached {
		m.Share = o.Partition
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

	if gang := p.Gang(); gang != nil {
		js.managerRole(id).setRanks(gang.Ranks(p.mandate))
		fx := js.out.effects()
		fx.Resignations = append(fx.Resignations, id)
	} else {
		// The launcher may leave again before it renews the appointment. See TestSuspendedDuringBriefWake.
		js.managerRole(id).updateAssigned(p.Sweep())
	}
	js.primaries = slices.DeleteFunc(js.primaries, func(other *primary) bool { return other == p })
	js.overlay.Board.Withdraw(id, js.overlay.Config.ID)
}

func (js *jobs) endManagerRole(id wire.JobID) {
	if js.managerRole(id) == nil {
		return
	}
	js.resign(id)
	js.managerRoles = slices.DeleteFunc(js.managerRoles, func(o *managerRole) bool { return o.Mandate.Job == id })
	fx := js.out.effects()
	fx.Appointments = append(fx.Appointments, Appointment{Job: id})
}

// tickManagerRoles takes over the jobs whose primaries have stopped sending heartbeats, and returns
// the time of the next check.
func (js *jobs) tickManagerRoles(now mono.Instant) mono.Instant {
	next := now.Add(time.Hour)
	for _, o := range slices.Clone(js.managerRoles) {
		id := o.Mandate.Job
		end := js.mandates.endOf(&o.Mandate, o.Mandate.Site)
		switch {
		case now >= end:
			js.endManagerRole(id)
			continue
		case js.primary(id) != nil:
		case now < o.takeOverAt(js.overlay):
			next = min(next, o.takeOverAt(js.overlay))
		case js.overlay.WokeWithin(now, wakeTime): // the leader's heartbeats could not arrive during this node's own pause
			next = min(next, now.Add(time.Second))
		case !js.takeOver(now, o):
			js.endManagerRole(id)
		}

		if p := js.primary(id); p != nil {
			if gang := p.Gang(); gang != nil {
				gang.AllowStart(o.mayStart())
				gang.SetIsolated(o.isIsolated(js.overlay))
			}
			if sweep := p.Sweep(); sweep != nil {
				sweep.CheckPilots(now, func() []wire.NodeID { return o.silentNodes(js.overlay) })
			}
			js.informSuccessors(now, o, p)
			next = min(next, o.informAt)
		}
		next = min(next, end)
	}
	return next
}

// takeOver makes this node the primary of a job, and reports whether that was possible.
func (js *jobs) takeOver(now mono.Instant, o *managerRole) bool {
	if o.Gang != nil && (o.ranks == nil || len(o.ranks.Ranks) != int(o.Mandate.Size)) {
		return false
	}

	p, err := js.lead(now, job.ManagerSpec(o.Appointment, js.overlay.Config.ID))
	if err != nil {
		return false
	}

	p.mandate = &o.Mandate
	p.place = o.Place
	fx := js.out.effects()
	fx.Takeovers = append(fx.Takeovers, p.id)

	if sweep := p.Sweep(); sweep != nil {
		sweep.Dispatcher().Takeover.MarkDelivered(o.delivered)
	}
	if gang := p.Gang(); gang != nil {
		gang.Inherit(now, withDone(o.ranks, o.delivered))
		for _, n := range o.ranks.Nodes {
			if d, dead := o.dead[n.ID]; dead {
				p.PilotsDown(now, []wire.NodeID{n.ID}, d.why, js.out.jobEffects())
			}
		}
		js.absorbJob(now, p)
	}
	o.informAt = now
	return true
}

// informSuccessors updates the other managers of a job that this node manages, if that is due. Those of a gang get
// its ranks.
func (js *jobs) informSuccessors(now mono.Instant, o *managerRole, p *primary) {
	if now < o.informAt {
		return
	}

	o.informAt = now.Add(o.Beat / 2)
	if p.InRollCall() {
		return
	}

	if js.overlay.Config.Role == wire.RoleHub && !o.Inputs { // only hubs cache the tasks' own input files
		o.appointPilots(js.overlay, p.Primary)
	}
	if o.Gang == nil {
		return
	}

	ranks := p.Gang().Ranks(p.mandate)
	inform := func(managers []wire.NodeID, ranks *wire.Ranks) {
		for _, id := range managers {
			if _, dead := o.dead[id]; !dead && id != js.overlay.Config.ID {
				js.overlay.Send(id, ranks)
			}
		}
	}
	inform(o.Gang.Leaders, ranks)

	// Results on a hub's disk outlive the hub, so its pilots must not repeat them. See TestSuccessorSkipsFinishedWorker.
	inform(o.successors, withDone(ranks, ranksAt(ranks, js.overlay.Config.ID)))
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
func (r *managerRole) appointPilots(overlay *member.Node, p *job.Primary) {
	var pilots []wire.NodeID
	for _, l := range overlay.Links() {
		if overlay.Serves(l) && l.Peer.Site == r.Mandate.Site {
			pilots = append(pilots, l.Peer.ID)
		}
	}
	r.successors = choosePilots(r.successors, pilots, p.Pilots.RunsOn)
	r.successors = r.successors[:min(len(r.successors), wire.MaxManagers-1)]

	before := int(r.Place)
	if r.Gang != nil {
		before = len(r.Gang.Leaders)
	}
	for i, id := range r.successors {
		a := *r.Appointment
		a.Place = uint8(before + i + 1)
		if sweep := p.Sweep(); sweep != nil {
			a.Partition = r.partitionFor(id, sweep)
			a.Assigned = sweep.Assigned(a.Partition.Ranges())
		}
		overlay.Send(id, &a)
	}
}

// partitionFor returns the tasks that a pilot runs if it succeeds this hub. With the launcher's whole partition, it would
// repeat the tasks of pilots that have left, whose results are on the hub's disk. See TestSuccessorSkipsFinishedTasks.
func (r *managerRole) partitionFor(pilot wire.NodeID, sweep *job.Sweep) wire.TaskSet {
	left := sweep.Dispatcher().Shares.LeftFor(pilot, r.Partition.Ranges())
	set := wire.TaskSetOf(left)
	if len(set.Ranges()) < len(left) {
		return r.Partition // the ranges do not fit into a message, and repeating tasks is better than omitting some
	}
	return set
}

// heardLeader handles an advert from the primary l on a standby manager. The advert is a heartbeat if l precedes
// this node.
func (js *jobs) heardLeader(now mono.Instant, o *managerRole, l job.Leader, ad *wire.Advert) {
	self := job.Leader{Node: js.overlay.Config.ID, Place: o.Place}
	if !l.Before(self) {
		return
	}
	attached := l.Place == 0 && o.latest.ReplacedBy(ad)
	if l.Place == 0 && !o.latest.Advance(ad) {
		return
	}

	if l.Place == 0 {
		o.age += min(now.Sub(o.leaderSeenAt), o.Beat)
		js.sendSiteTasks(l.Node, o, attached)
		js.sendLosses(l.Node, ad.Job)
	}

	o.leader = l.Node
	o.leaderSeenAt = now
	js.resign(ad.Job)
	js.tickSoon(now)
	if o.age > staleBeats*o.Beat {
		js.endManagerRole(ad.Job)
	}
}

// receiveRejoin takes over a node that has worked for the sweep's previous primary.
func (js *jobs) receiveRejoin(now mono.Instant, from wire.NodeID, site string, m *wire.Rejoin) {
	if p := js.openPrimary(from, m.Job, 0); p != nil && p.Sweep() != nil {
		room := func() int { return int(js.limitClaim(from, site, p, &wire.Claim{Workers: m.Workers}).Workers) }
		p.Sweep().Rejoin(now, from, site, m, room, js.out.jobEffects())
		js.absorbJob(now, p)
	}
}

// receiveSiteTasks withholds the tasks that the silent pilots of a hub may have.
func (js *jobs) receiveSiteTasks(now mono.Instant, from wire.NodeID, site string, m *wire.SiteTasks) {
	p := js.primary(m.Job)
	if p == nil || p.Sweep() == nil || p.IsManager() {
		return
	}

	if js.overlay.RoleOf(from) == wire.RoleHub && p.AllowsSite(site) {
		p.Sweep().WithholdAt(now, site, m.Tasks.Ranges())
		p.Sweep().Place(now, m.Share.Ranges())
	}
}

// receiveSiteWorkers enforces the site's limit on workers. A hub counts them, and a pilot obeys its hub.
func (js *jobs) receiveSiteWorkers(now mono.Instant, from wire.NodeID, site string, m *wire.SiteWorkers) {
	if c := js.hosting.job(m.Job); c != nil && c.Leadership.Managed() && from == js.mandates.resultsHub() {
		c.Limit(now, int(m.Workers), js.out.jobEffects())
		js.hosting.absorb(now)
		return
	}

	o := js.managerRole(m.Job)
	if o == nil || site != o.Mandate.Site || js.overlay.Config.Role != wire.RoleHub {
		return
	}

	delete(o.workers, from)
	room := int(o.Mandate.At(site).Workers)
	for _, n := range o.workers {
		room -= n
	}

	o.workers[from] = max(0, min(room, int(m.Workers)))
	if o.workers[from] < int(m.Workers) {
		js.overlay.Send(from, &wire.SiteWorkers{Job: m.Job, Workers: uint32(o.workers[from])})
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
		case ad.Mandate == nil:
		case ad.Open > 0, js.overlay.Config.Role == wire.RolePilot && js.hosting.sharesInstance(ad.Primary):
			c.wanting++
		case ad.Running:
			c.running++
		default:
			continue
		}
		c.all++
	}

	return c
}

package core

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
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

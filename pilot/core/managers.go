package core

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/member"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// PrimaryChange notifies a pilot's executor of a sweep's new primary.
type PrimaryChange = job.PrimaryChange

// Appointment notifies the shell that this node has become, or has ceased to be, a standby manager of a
// sweep.
type Appointment struct {
	Job         wire.JobID
	Appointment *wire.Appointment // the current terms; nil if the appointment has ended
}

const (
	staleBeats  = 20 // an appointment expires if the launcher is heard for this many beats without renewing it
	advertBeats = 8  // lifetime of a manager's advert in beats; long enough for its last successor to take over
	managerHops = 2  // relays that a manager's advert may cross, such as pilots that replace a dead hub
)

// managerRole is this node's role as a manager of one sweep.
type managerRole struct {
	*wire.Appointment
	latest       job.Latest
	leaderSeenAt time.Duration // when a leader that precedes this node was last heard
	age          time.Duration // how long the launcher has been heard since the appointment
}

// takeOverAt returns when this node takes over the sweep. Each manager waits two beats longer than its
// predecessor.
func (o *managerRole) takeOverAt() time.Duration {
	return o.leaderSeenAt + time.Duration(1+2*o.Mandate.Place)*o.Beat
}

func (js *jobs) managerRole(id wire.JobID) *managerRole {
	for _, o := range js.managerRoles {
		if o.Mandate.Job == id {
			return o
		}
	}
	return nil
}

// leader describes the primary that an advert or a claim names.
func (js *jobs) leader(node wire.NodeID, order uint64, m *wire.Mandate) job.Leader {
	if !m.ForSite() {
		return job.Leader{Node: node, Order: order, By: node}
	}
	return job.Leader{Node: node, Order: order, Place: m.Place, By: m.By, Until: js.endOf(m)}
}

// endOf returns when a mandate ends, on this node's clock.
func (js *jobs) endOf(m *wire.Mandate) time.Duration {
	return time.Duration(m.Until-js.overlay.Date(0)) * time.Second
}

func (js *jobs) receiveAppointment(now time.Duration, from wire.NodeID, a *wire.Appointment) {
	m, self := &a.Mandate, &js.overlay.Config
	if js.overlay.RoleOf(from) != wire.RoleLauncher || m.By != from || m.Node != self.ID || m.Site != self.Site ||
		js.slots.leaving || js.overlay.Board.Closed(m.Job, from) {
		return
	}
	o := js.managerRole(m.Job)
	if o == nil {
		if len(js.managerRoles) >= MaxJobs {
			return
		}
		o = new(managerRole)
		js.managerRoles = append(js.managerRoles, o)
	}
	o.Appointment, o.leaderSeenAt, o.age = a, now, 0
	js.resign(m.Job)
	fx := js.effects()
	fx.Appointments = append(fx.Appointments, Appointment{m.Job, a})
	js.tickSoon(now)
}

// resign stops managing a sweep. The sweep's pilots continue, and follow the next leader that they hear.
func (js *jobs) resign(id wire.JobID) {
	js.primaries = slices.DeleteFunc(js.primaries, func(p *primary) bool { return p.id == id && p.isManager() })
	js.overlay.Board.Withdraw(id, js.overlay.Config.ID)
}

func (js *jobs) endManagerRole(id wire.JobID) {
	if js.managerRole(id) == nil {
		return
	}
	js.resign(id)
	js.managerRoles = slices.DeleteFunc(js.managerRoles, func(o *managerRole) bool { return o.Mandate.Job == id })
	fx := js.effects()
	fx.Appointments = append(fx.Appointments, Appointment{Job: id})
}

// tickManagerRoles takes over the sweeps whose leaders are silent, and returns the time of the next check.
func (js *jobs) tickManagerRoles(now time.Duration) time.Duration {
	next := now + time.Hour
	for _, o := range slices.Clone(js.managerRoles) {
		id, end := o.Mandate.Job, js.endOf(&o.Mandate)
		switch {
		case now >= end:
			js.endManagerRole(id)
			continue
		case js.primary(id) != nil:
		case now < o.takeOverAt():
			next = min(next, o.takeOverAt())
		case js.lead(now, job.ManagerSpec(o.Appointment)) != nil:
			js.endManagerRole(id)
		default:
			fx := js.effects()
			fx.Takeovers = append(fx.Takeovers, id)
		}
		next = min(next, end)
	}
	return next
}

// applyAdvert applies a verified advert to this node's jobs. In a sweep with managers, the advert is also the
// primary's heartbeat.
func (js *jobs) applyAdvert(now time.Duration, ad *wire.Advert) {
	if c := js.hostedJob(ad.Job); c != nil {
		c.Remind(now, ad, js.jobEffects())
		js.absorb(now)
	}
	if ad.Beat == 0 {
		return
	}
	l := js.leader(ad.Primary, ad.Order, ad.Mandate)
	if o := js.managerRole(ad.Job); o != nil && l.Before(js.leader(o.Mandate.Node, 0, &o.Mandate)) && (l.Place > 0 || o.latest.Advance(ad)) {
		if l.Place == 0 {
			o.age += min(now-o.leaderSeenAt, o.Beat)
		}
		o.leaderSeenAt = now
		js.resign(ad.Job)
		js.tickSoon(now)
		if o.age > staleBeats*o.Beat {
			js.endManagerRole(ad.Job)
		}
	}
	if c := js.hostedJob(ad.Job); c != nil {
		c.Follow(now, l, ad, js.jobEffects())
		js.absorb(now)
	}
	if old := js.overlay.Board.Advert(ad.Job); old == nil || old.Primary != ad.Primary || old.Order != ad.Order {
		for _, s := range js.slots.interests {
			if s.job == ad.Job {
				s.tried, s.settled = 0, 0 // the new primary numbers its adverts independently
			}
		}
	}
}

// receiveManagerAdvert handles the advert of a manager, which is valid only at the manager's own site.
func (js *jobs) receiveManagerAdvert(now time.Duration, l *member.Link, ad *wire.Advert) {
	m, self, ss := ad.Mandate, &js.overlay.Config, js.slots
	switch {
	case m.Site != self.Site && m.By != self.ID, ad.Primary == self.ID, ad.Beat == 0, now >= js.endOf(m):
	case !ss.underLimit(now, ad.Primary) || !ss.mayManage(now, l, ad.Primary, ad.Job, ad.Author, m, ad) || !ss.countAdvert(now, ad.Primary):
	case m.By == self.ID:
		if p := js.primary(ad.Job); p == nil || p.Ended() != nil { // the site was unreachable when the job ended
			end := &wire.Closed{Job: ad.Job, Epoch: ad.Epoch, Primary: self.ID}
			js.overlay.Sign(end, &end.Author)
			js.overlay.Send(l.Peer.ID, end)
		}
	case !js.overlay.Board.Closed(ad.Job, m.By):
		js.overlay.AddLocation(wire.Address{ID: ad.Primary, Hubs: ad.Hubs})
		js.postAtSite(now, l.Peer.ID, ad)
	}
}

// postAtSite applies a manager's advert, and forwards it within the site and to the launcher.
func (js *jobs) postAtSite(now time.Duration, from wire.NodeID, ad *wire.Advert) {
	js.applyAdvert(now, ad)
	js.hadJob = true
	if c := js.hostedJob(ad.Job); c == nil || c.Primary() == ad.Primary || from == js.overlay.Config.ID {
		js.overlay.Board.Post(now, ad)
	}
	on := *ad
	on.Hops = managerHops
	if from != js.overlay.Config.ID {
		if !js.overlay.Relaying() || ad.Hops == 0 {
			return
		}
		on.Hops = min(ad.Hops, managerHops) - 1
	}
	for _, l := range js.overlay.Links() {
		if id := l.Peer.ID; id != from && id != ad.Primary && (l.Peer.Site == ad.Mandate.Site || id == ad.Mandate.By) {
			js.overlay.Send(id, &on)
		}
	}
}

// receiveRejoin adopts a node that has worked for another primary of the sweep.
func (js *jobs) receiveRejoin(now time.Duration, from wire.NodeID, site string, m *wire.Rejoin) {
	if p := js.openPrimary(from, m.Job, 0); p != nil && p.Sweep() != nil {
		room := func() int { return int(js.limitClaim(from, site, p, &wire.Claim{Workers: m.Workers}).Workers) }
		p.Sweep().Rejoin(now, from, site, m, room, js.jobEffects())
		js.absorbJob(now, p)
	}
}

// isOfOwnSite reports whether a node is this one, or linked to it and of the same site.
func (js *jobs) isOfOwnSite(id wire.NodeID) bool {
	l := js.overlay.Link(id)
	return id == js.overlay.Config.ID || l != nil && l.Peer.Site == js.overlay.Config.Site
}

// countOpenJobs counts the jobs that may need this node's site: all open jobs, except those whose manager has
// enough workers. managed reports whether a manager needs more workers.
func (js *jobs) countOpenJobs() (jobs int, managed bool) {
	for _, ad := range js.overlay.Board.All() {
		if !ad.Mandate.ForSite() || ad.Open > 0 {
			jobs++
			managed = managed || ad.Mandate.ForSite()
		}
	}
	return jobs, managed
}

// TasksHanded reports that the hub has accepted a bundle after a [Handover].
func (n *Node) TasksHanded(now time.Duration, id wire.JobID, bundle uint64) {
	if c := n.jobs.hostedJob(id); c != nil {
		c.TasksHanded(bundle)
	}
	n.settle(now)
}

package core

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/member"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// PrimaryChange notifies a pilot's executor that a different node now manages a sweep.
type PrimaryChange = job.PrimaryChange

// Appointment notifies the agent that this node has become, or has ceased to be, a standby manager: a node
// that takes over a sweep if the launcher goes offline.
type Appointment struct {
	Job         wire.JobID
	Appointment *wire.Appointment // the launcher's latest instructions; nil if this node is no longer a standby manager
}

const (
	staleBeats  = 20 // a node stops being a standby manager after this many launcher heartbeats without a new appointment
	advertBeats = 8  // lifetime of a stand-in manager's advert in heartbeat intervals; long enough for its last successor to take over
	managerHops = 2  // maximum number of relays that forward a stand-in manager's advert; pilots relay if their hub is dead
)

// managerRole is this node's state as a manager of one sweep, that is, as a node that takes over when the
// launcher goes offline.
type managerRole struct {
	*wire.Appointment
	latest       job.Latest
	leaderSeenAt time.Duration // time of the last heartbeat from the launcher or from a manager earlier in the order of succession
	age          time.Duration // for how long the launcher's heartbeats have arrived since it last renewed the appointment
}

// takeOverAt returns when this node takes over the sweep. Each standby manager waits two heartbeat
// intervals longer than its predecessor.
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

// leader describes node as the managing node of a job. m is its permission from a launcher, or nil.
func (js *jobs) leader(node wire.NodeID, order uint64, m *wire.Mandate) job.Leader {
	if !m.ForSite() {
		return job.Leader{Node: node, Order: order, By: node}
	}
	return job.Leader{Node: node, Order: order, Place: m.Place, By: m.By, Until: js.endOf(m)}
}

// endOf returns when a launcher's permission to manage a job expires, on this node's clock.
func (js *jobs) endOf(m *wire.Mandate) time.Duration {
	return time.Duration(m.Until-js.overlay.Date(0)) * time.Second
}

func (js *jobs) receiveAppointment(now time.Duration, from wire.NodeID, a *wire.Appointment) {
	m, self := &a.Mandate, &js.overlay.Config
	if js.overlay.RoleOf(from) != wire.RoleLauncher || m.By != from || m.Node != self.ID || m.Site != self.Site ||
		wire.IsGuest(self.Site) || js.slots.leaving || js.overlay.Board.Closed(m.Job, from) {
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

// resign stops managing a sweep in place of its launcher. The sweep's pilots continue, and switch to the
// next node that announces that it manages the sweep.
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

// tickManagerRoles takes over the sweeps whose managing nodes have stopped sending heartbeats, and returns
// the time of the next check.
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

// applyAdvert applies a verified advert (job announcement) to this node's jobs. In a sweep that can
// continue without its launcher, the advert is also the heartbeat of the managing node.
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
				s.tried, s.settled = 0, 0 // the new managing node numbers its adverts independently
			}
		}
	}
}

// receiveManagerAdvert handles an advert (job announcement) from a node that stands in for the launcher.
// Such an advert is valid only at that node's own site.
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

// postAtSite applies an advert (job announcement) from a node that stands in for the launcher, and
// forwards it within the site and to the launcher.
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

// receiveRejoin takes over a node that has worked for the sweep's previous managing node.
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

// countOpenJobs counts the jobs that may need this node's site. Those are all announced jobs, except
// sweeps that run under a stand-in for the launcher and have enough workers. managed reports whether such
// a stand-in needs more workers.
func (js *jobs) countOpenJobs() (jobs int, managed bool) {
	for _, ad := range js.overlay.Board.All() {
		if !ad.Mandate.ForSite() || ad.Open > 0 {
			jobs++
			managed = managed || ad.Mandate.ForSite()
		}
	}
	return jobs, managed
}

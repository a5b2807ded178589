package core

import (
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/flood"
	"github.com/zorilla-grid/zorilla/overlay/member"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// applyAdvert applies a verified advert to this node's jobs. In a job that can have managers, the advert is also the
// primary's heartbeat. applyAdvert reports whether this node regards the sender as the job's primary.
func (js *jobs) applyAdvert(now mono.Instant, ad *wire.Advert) bool {
	for _, c := range slices.Clone(js.hosting.jobs) {
		c.Remind(now, ad, js.out.jobEffects())
		js.hosting.absorb(now)
	}
	if ad.Beat == 0 {
		return true
	}

	l := js.mandates.leaderOf(ad)
	if o := js.managerRole(ad.Job); o != nil {
		js.heardLeader(now, o, l, ad)
	}

	if js.primary(ad.Job) != nil && ad.Primary != js.overlay.Config.ID {
		return false // this node has not resigned, so the advert is an old one, for example from a pilot that was paused
	}

	old := js.overlay.Board.Advert(ad.Job)
	follows := old == nil || l.Precedes(js.mandates.leaderOf(old), js.overlay.Board.Age(now, ad.Job), ad.Beat)
	if c := js.hosting.job(ad.Job); c != nil {
		c.Follow(now, l, ad, js.out.jobEffects())
		follows = c.Leadership.Primary() == ad.Primary
		js.hosting.absorb(now)
	}
	follows = follows || js.primary(ad.Job) != nil

	newLeader := old == nil || old.Primary != ad.Primary || old.Order != ad.Order
	if follows && newLeader {
		js.slots.changePrimary(ad)
	}
	return follows
}

// changePrimary frees the slots that a job's previous primary has reserved, so that the new one can have them.
func (ss *slots) changePrimary(ad *wire.Advert) {
	if ss.own != nil {
		for _, c := range slices.Clone(ss.own.Claims()) {
			if c.Job == ad.Job && (c.Primary != ad.Primary || c.Order != ad.Order) {
				ss.release(c, wire.Reason{Code: wire.ReasonClaimReleased})
			}
		}
	}

	for _, s := range ss.interests {
		if s.job != ad.Job {
			continue
		}
		// The new primary numbers its own adverts.
		s.tried = 0
		s.settled = 0
		if s.byManager { // it may have refused the pilot only because it lacked the job's files
			s.refusedUntil = 0
		}
	}
}

// receiveManagerAdvert handles the advert of a manager. It is valid only at the sites that its mandate lists.
func (js *jobs) receiveManagerAdvert(now mono.Instant, l *member.Link, ad *wire.Advert) {
	m := ad.Mandate
	self := &js.overlay.Config
	ss := js.slots
	flooded := len(ad.To) == 0
	mayRelay := len(m.Sites) > 1 && js.overlay.Relaying()
	concerned := m.Covers(self.Site) || m.By == self.ID || mayRelay
	valid := ad.Beat != 0 && ad.Beat == m.Beat && now < js.mandates.endOf(m, m.Site)
	if !concerned || !valid || ad.Primary == self.ID {
		return
	}

	if flooded && ss.tables.managed.Has(now, flood.QueryOf(ad)) {
		return
	}
	if !ss.underLimit(now, ad.Primary) || !js.mandates.isMandated(now, l, ad) || !ss.countAdvert(now, ad.Primary) {
		return
	}

	switch {
	case m.By == self.ID:
		if p := js.primary(ad.Job); p == nil || p.Ended() != nil { // the site was unreachable when the job ended
			end := &wire.Closed{Job: ad.Job, Epoch: ad.Epoch, Primary: self.ID}
			js.overlay.Sign(end, &end.Author)
			js.overlay.Send(l.Peer.ID, end)
		}
	case js.overlay.Board.Closed(ad.Job, m.By) || self.Role == wire.RoleLauncher: // the job is over, or this launcher takes no part in another's job
	case flooded:
		js.overlay.AddLocation(wire.Address{ID: ad.Primary, Hubs: ad.Hubs})
		js.floodManaged(now, l.Peer.ID, ad)
	default:
		js.overlay.AddLocation(wire.Address{ID: ad.Primary, Hubs: ad.Hubs})
		if !js.mandates.isValidHere(now, m) || !js.applyAdvert(now, ad) {
			passing := *ad
			passing.To = slices.DeleteFunc(slices.Clone(ad.To), func(a wire.Ask) bool { return a.Node == self.ID })
			ad = &passing
		}
		ss.forwardAdvert(now, l.Peer.ID, ad)
	}
}

// floodManaged applies the advert of a manager, and forwards it to the sites of its mandate and to the launcher.
func (js *jobs) floodManaged(now mono.Instant, from wire.NodeID, ad *wire.Advert) {
	m := ad.Mandate
	own := from == js.overlay.Config.ID
	js.slots.tables.managed.First(now, flood.QueryOf(ad))
	if js.mandates.isValidHere(now, m) && js.applyAdvert(now, ad) {
		js.hosting.hadJob = true
		js.overlay.Board.Post(now, ad)
	}

	if !own && !js.overlay.Relaying() {
		return
	}

	for _, l := range js.overlay.Links() {
		peer := l.Peer
		onTheWay := len(m.Sites) > 1 && !l.Routed && peer.Role == wire.RoleHub
		listed := peer.Site == js.overlay.Config.Site || (!l.Routed && m.Covers(peer.Site))
		hasIt := peer.ID == from || peer.ID == ad.Primary
		needsIt := listed || onTheWay || peer.ID == m.By
		if needsIt && !hasIt {
			js.overlay.Send(peer.ID, ad)
		}
	}
}

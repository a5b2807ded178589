package core

import (
	"slices"
	"sort"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/flood"
	"github.com/zorilla-grid/zorilla/overlay/member"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// advertise sends the request for slots (advert) of one of this node's jobs to the nodes that the job's
// search selects.
func (js *jobs) advertise(now time.Duration, p *primary, ad *wire.Advert) {
	ad.Hubs = js.overlay.Hubs()
	if p.floodAt == 0 {
		p.floodAt = now + ad.Lease/4
	}
	hub := js.slots.freeHub()
	ad.Mandate = p.mandate
	if p.isManager() {
		ad.Lease = advertBeats * ad.Beat
	}
	js.overlay.Sign(ad, &ad.Author)
	if p.isManager() {
		js.postAtSite(now, js.overlay.Config.ID, ad)
		return
	}
	step := p.search.Next(now, int(ad.Open), flood.View{Tables: &js.slots.tables.known, IgnoreFreeSlots: js.blind, Stale: js.takesTurns, Needs: &ad.Needs,
		Links: js.overlay.HubLinks, Existing: p.Places(), From: js.slots.ownPlace(hub), NeedsTables: !js.overlay.Relaying() && hub != nil})
	for _, id := range step.Distrusted {
		js.emit(Misbehaved{Peer: js.overlay.Describe(id), Reason: "the hub reported free slots that its pilots did not claim"})
	}
	p.searchAt = step.Until
	if p.search.Open() {
		js.overlay.Board.Post(now, ad)
	} else {
		closed := *ad
		closed.Open = 0 // store the advert as needing no workers, so that nodes that connect later offer no slots
		js.overlay.Board.Post(now, &closed)
	}
	switch {
	case step.Find:
		js.slots.tables.findSeq++
		p.findSeq = js.slots.tables.findSeq
		js.overlay.Send(hub.Peer.ID, &wire.Find{Seq: p.findSeq, Needs: ad.Needs, Workers: ad.Open})
	case len(step.To) > 0:
		p.Open()
		if !p.search.Open() {
			p.Invite(step.Spare)
		}
		for part := range slices.Chunk(step.To, wire.MaxAsks) {
			one := *ad
			one.To, one.Hops = part, wire.MaxHops
			js.slots.forwardAdvert(now, js.overlay.Config.ID, &one)
		}
	}
	// Broadcast the advert periodically even if the job needs no workers. Pilots that have worked for the
	// job then keep waiting for more of its work.
	if step.Flood || ad.Open == 0 && (now >= p.floodAt || ad.Beat > 0) {
		p.floodAt = now + ad.Lease/4
		p.Open()
		js.overlay.Flood(js.overlay.Config.ID, ad)
	}
}

// receiveFound handles the tables of free slots that the hub sends in answer to a Find message.
func (js *jobs) receiveFound(now time.Duration, from wire.NodeID, m *wire.Found) {
	l := js.slots.freeHub()
	if l == nil || l.Peer.ID != from {
		return
	}
	for _, p := range js.primaries {
		if p.findSeq != m.Seq || m.Seq == 0 {
			continue
		}
		js.slots.tables.known.Expire(now)
		for _, r := range m.Rows {
			if js.slots.isNewTable(now, l, r.Table) {
				js.slots.tables.known.Update(now, r.Table, r.Age)
			}
		}
		if !m.More {
			p.findSeq = 0
			p.search.Found()
			p.Advertise(now, js.jobEffects())
			js.absorbJob(now, p)
		}
		return
	}
}

// hubOf returns the hub that counts the free slots of the pilot that sent m.
func hubOf(m *wire.Claim, self wire.NodeID) wire.NodeID {
	if len(m.Hubs) > 0 {
		return m.Hubs[0]
	}
	return self
}

// placeOf returns the known network position of a hub and its pilots.
func (ss *slots) placeOf(hub wire.NodeID, site string) flood.Place {
	p := ss.tables.known.Place(hub, site)
	p.Links = ss.overlay.HubLinks(hub)
	return p
}

// ownPlace returns the network position of this node.
func (ss *slots) ownPlace(hub *member.Link) flood.Place {
	at := flood.Place{Hub: ss.overlay.Config.ID, Site: ss.overlay.Config.Site}
	if hub != nil && !ss.overlay.Relaying() {
		at = ss.tables.known.Place(hub.Peer.ID, hub.Peer.Site)
	}
	if c, ok := ss.overlay.Place(); ok && at.Coordinate == nil {
		at.Coordinate = &c
	}
	return at
}

// receiveFind answers a node that searches for slots. It sends the tables of the hubs that have suitable
// free slots, nearest first. If those are not enough, it adds the tables of all other hubs.
func (ss *slots) receiveFind(now time.Duration, from wire.NodeID, m *wire.Find) {
	if !ss.overlay.Relaying() || ss.overlay.Link(from) == nil {
		return
	}
	places := ss.tables.known.Places(now, &m.Needs)
	here := ss.ownPlace(nil)
	sort.SliceStable(places, func(i, j int) bool {
		return flood.Between(&here, &places[i]) < flood.Between(&here, &places[j])
	})
	var some, others []wire.NodeID
	room := 0
	for _, p := range places {
		if p.Workers > 0 {
			some = append(some, p.Hub)
			room += p.Workers
		} else {
			others = append(others, p.Hub)
		}
	}
	if room < int(m.Workers) {
		some = append(some, others...)
	}
	var rows []wire.Row
	for _, id := range some[:min(len(some), maxFound)] {
		rows = append(rows, ss.tables.known.Rows(now, []wire.NodeID{id})...)
	}
	for len(rows) > wire.MaxRows {
		ss.overlay.Send(from, &wire.Found{Seq: m.Seq, Rows: rows[:wire.MaxRows], More: true})
		rows = rows[wire.MaxRows:]
	}
	ss.overlay.Send(from, &wire.Found{Seq: m.Seq, Rows: rows})
}

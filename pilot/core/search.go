package core

import (
	"cmp"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/flood"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Limits of a hub's answers to Find messages. A pilot that gets no answer floods its advert.
const (
	maxFound  = 512 // tables of free slots in one answer, which may span several messages
	findRate  = 16  // answers per second
	findBurst = 128
)

// advertise sends the advert of one of this node's jobs to the nodes that the job's search selects.
func (js *jobs) advertise(now mono.Instant, p *primary, ad *wire.Advert) {
	ad.Hubs = js.overlay.Hubs()
	if p.floodAt == 0 {
		p.floodAt = now.Add(ad.Lease / 4)
	}

	ad.Mandate = p.mandate
	ad.Place = p.place
	if p.IsManager() {
		ad.Lease = advertBeats * ad.Beat
	}
	js.overlay.Sign(ad, &ad.Author)
	if p.IsManager() && len(p.mandate.Sites) == 1 {
		js.floodManaged(now, js.overlay.Config.ID, ad)
		return
	}

	step := p.search.Next(now, int(ad.Open), js.searchView(p, &ad.Needs))
	for _, id := range step.Distrusted {
		js.out.emit(Misbehaved{Peer: js.overlay.Describe(id), Reason: "the hub reported free slots that its pilots did not claim"})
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
		js.overlay.Send(js.slots.freeHub().Peer.ID, &wire.Find{Seq: p.findSeq, Needs: ad.Needs})
	case len(step.To) > 0:
		p.Gathering.Invite(step.Spare)
		for part := range slices.Chunk(step.To, wire.MaxAsks) {
			one := *ad
			one.To = part
			one.Hops = wire.MaxHops
			js.slots.forwardAdvert(now, js.overlay.Config.ID, &one)
		}
	}

	// Broadcast the advert periodically even if the job needs no workers. Pilots that have worked for the
	// job then keep waiting for more of its work.
	refreshDue := ad.Open == 0 && (now >= p.floodAt || ad.Beat > 0)
	if step.Flood || refreshDue {
		p.floodAt = now.Add(ad.Lease / 4)
		p.Gathering.Open()
		if p.IsManager() {
			js.floodManaged(now, js.overlay.Config.ID, ad)
		} else {
			js.overlay.Flood(js.overlay.Config.ID, ad)
		}
	}
}

// searchView returns the input of the search for the slots of p. A hub or launcher has the tables of free
// slots and the link states. A pilot requests them from its hub.
func (js *jobs) searchView(p *primary, needs *wire.Requirements) flood.View {
	ss := js.slots
	usable := func(hub wire.NodeID) bool {
		return ss.reaches(hub) && (p.mandate == nil || p.mandate.Covers(ss.tables.known.Get(hub).Site))
	}
	return flood.View{
		Tables:      &ss.tables.known,
		Stale:       js.hosting.takesTurns,
		Needs:       needs,
		Existing:    p.Pilots.Places(),
		Links:       ss.linksOf,
		Reachable:   usable,
		From:        ss.ownPlace(),
		NeedsTables: !js.overlay.Relaying() && ss.freeHub() != nil,
	}
}

// receiveFound handles the tables of free slots that the hub sends in answer to a Find message.
func (js *jobs) receiveFound(now mono.Instant, from wire.NodeID, m *wire.Found) {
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
			js.slots.tables.known.SetLinks(r.Table.Hub, r.Links)
		}

		if !m.More {
			p.findSeq = 0
			p.search.Found()
			p.Advertise(now, js.out.jobEffects())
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
	p.Links = ss.linksOf(hub)
	return p
}

// ownPlace returns the network position of this node. That of a pilot is its hub's.
func (ss *slots) ownPlace() flood.Place {
	if hub := ss.freeHub(); hub != nil && !ss.overlay.Relaying() {
		return ss.placeOf(hub.Peer.ID, hub.Peer.Site)
	}

	at := ss.placeOf(ss.overlay.Config.ID, ss.overlay.Config.Site)
	if c, ok := ss.overlay.Place(); ok {
		at.Coordinate = &c
	}
	return at
}

// linksOf returns the links of a hub, with their measured round-trip times.
func (ss *slots) linksOf(hub wire.NodeID) []wire.HubLink {
	if ss.overlay.Relaying() {
		return ss.overlay.HubLinks(hub)
	}
	return ss.tables.known.Links(hub)
}

// reaches reports whether this node can send an advert to a hub.
func (ss *slots) reaches(hub wire.NodeID) bool {
	_, ok := ss.nextHop(hub)
	return ok || hub == ss.overlay.Config.ID
}

// receiveFind answers a pilot that searches for slots. It sends the tables and links of the reachable hubs,
// nearest first. Hubs without suitable free slots come last; the job may already have workers there.
func (ss *slots) receiveFind(now mono.Instant, from wire.NodeID, m *wire.Find) {
	if !ss.overlay.Relaying() || ss.overlay.Link(from) == nil || !ss.tables.finds.Take(now, findRate, findBurst) {
		return
	}

	places := slices.DeleteFunc(ss.tables.known.Places(now, &m.Needs), func(p flood.Place) bool { return !ss.reaches(p.Hub) })
	here := ss.ownPlace()
	slices.SortStableFunc(places, func(a, b flood.Place) int {
		freeFirst := cmp.Compare(min(b.Workers, 1), min(a.Workers, 1))
		return cmp.Or(freeFirst, cmp.Compare(flood.Between(&here, &a), flood.Between(&here, &b)))
	})

	var rows []wire.Row
	for _, p := range places[:min(len(places), maxFound)] {
		row := ss.tables.known.Rows(now, []wire.NodeID{p.Hub})[0]
		row.Links = nearestLinks(ss.linksOf(p.Hub), wire.MaxRowLinks)
		rows = append(rows, row)
	}
	for len(rows) > wire.MaxRows {
		ss.overlay.Send(from, &wire.Found{Seq: m.Seq, Rows: rows[:wire.MaxRows], More: true})
		rows = rows[wire.MaxRows:]
	}
	ss.overlay.Send(from, &wire.Found{Seq: m.Seq, Rows: rows})
}

// nearestLinks returns the limit links with the shortest round-trip times, sorted by ID.
func nearestLinks(links []wire.HubLink, limit int) []wire.HubLink {
	if len(links) <= limit {
		return links
	}
	links = slices.Clone(links)
	slices.SortStableFunc(links, func(a, b wire.HubLink) int { return cmp.Compare(a.RTT, b.RTT) })
	links = links[:limit]
	slices.SortFunc(links, func(a, b wire.HubLink) int { return a.ID.Compare(b.ID) })
	return links
}

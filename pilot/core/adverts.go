package core

import (
	"slices"
	"sort"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/flood"
	"github.com/zorilla-grid/zorilla/overlay/member"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Limits on the adverts of other nodes.
const (
	advertRate  = 256 // adverts handled per second from each primary
	advertBurst = 1024
	maxAuthors  = 1024
)

// receiveAdvert handles another node's advert.
func (ss *slots) receiveAdvert(now mono.Instant, from wire.NodeID, ad *wire.Advert) {
	l := ss.overlay.Link(from)
	switch {
	case l == nil: // the link has ended
	case !ss.overlay.IsRelay(l) && ad.Primary != from:
		ss.overlay.ReportViolation(l, member.ReasonForged, "the peer sent an advert in another node's name")
	default:
		ss.handleAdvert(now, l, ad)
	}
}

// handleAdvert handles a job's advert, which other nodes may have forwarded. Only new adverts with a valid
// signature count against the author's rate limit, so other nodes cannot exhaust that limit.
func (ss *slots) handleAdvert(now mono.Instant, l *member.Link, ad *wire.Advert) {
	flooded := len(ad.To) == 0
	switch {
	case ad.Mandate != nil:
		ss.jobs.receiveManagerAdvert(now, l, ad)
	case flooded && !ss.overlay.Board.IsNew(ad): // the advert has been seen before
	case !ss.underLimit(now, ad.Primary):
		ss.overlay.ReportViolation(l, member.ReasonAdverts, "the peer forwarded too many adverts of node "+ad.Primary.Short())
	case !ss.isLaunchers(now, l, ad.Primary, ad.Author, ad) || !ss.countAdvert(now, ad.Primary): // drop an advert that is forged or over its author's limit
	case flooded:
		ss.jobs.applyAdvert(now, ad)
		ss.overlay.AddLocation(wire.Address{ID: ad.Primary, Hubs: ad.Hubs})
		ss.postAdvert(now, l.Peer.ID, ad)
	default:
		ss.jobs.applyAdvert(now, ad)
		ss.overlay.AddLocation(wire.Address{ID: ad.Primary, Hubs: ad.Hubs})
		ss.forwardAdvert(now, l.Peer.ID, ad)
	}
}

// underLimit reports whether the rate limit allows another advert from node id.
func (ss *slots) underLimit(now mono.Instant, id wire.NodeID) bool {
	b := ss.tables.authors[id]
	return b == nil || b.Tokens(now, advertRate, advertBurst) >= 1
}

// countAdvert counts an advert against the rate limit of its author id, and reports whether the advert may be
// handled.
func (ss *slots) countAdvert(now mono.Instant, id wire.NodeID) bool {
	t := &ss.tables
	b := t.authors[id]
	if b == nil {
		if t.authors == nil {
			t.authors = make(map[wire.NodeID]*member.Bucket)
		}
		if len(t.authors) >= maxAuthors {
			for id, b := range t.authors {
				if b.Tokens(now, advertRate, advertBurst) >= advertBurst {
					delete(t.authors, id)
				}
			}
		}
		if len(t.authors) >= maxAuthors {
			return false
		}

		full := member.NewBucket(advertBurst, now)
		b = &full
		t.authors[id] = b
	}
	return b.Take(now, advertRate, advertBurst)
}

// forwardAdvert handles an advert that lists its recipients. It handles the entry for this node, and sends
// each neighbour the entries for the nodes behind that neighbour.
func (ss *slots) forwardAdvert(now mono.Instant, from wire.NodeID, ad *wire.Advert) {
	type part struct {
		next wire.NodeID
		to   []wire.Ask
	}
	var parts []part
	for _, a := range ad.To {
		if a.Node == ss.overlay.Config.ID {
			ss.handleAsk(now, from, ad, a.Workers)
			continue
		}

		next, ok := ss.nextHop(a.Node)
		mayForward := ss.overlay.Relaying() || from == ss.overlay.Config.ID
		leadsOn := ok && next != from
		if !leadsOn || ad.Hops == 0 || !mayForward {
			continue
		}

		i := slices.IndexFunc(parts, func(p part) bool { return p.next == next })
		if i < 0 {
			i = len(parts)
			parts = append(parts, part{next: next})
		}
		parts[i].to = append(parts[i].to, a)
	}

	for _, p := range parts {
		on := *ad
		on.To = p.to
		on.Hops = ad.Hops - 1
		ss.overlay.Send(p.next, &on)
	}
}

// nextHop returns the neighbour that is next on the way to a hub.
func (ss *slots) nextHop(hub wire.NodeID) (wire.NodeID, bool) {
	if ss.overlay.Link(hub) != nil {
		return hub, true
	}
	if !ss.overlay.Relaying() {
		if l := ss.freeHub(); l != nil {
			return l.Peer.ID, true
		}
		return hub, false
	}
	return ss.overlay.NextHop(hub)
}

// handleAsk handles an advert that requests workers from this node. A pilot claims slots. A hub passes the
// advert to its free pilots.
func (ss *slots) handleAsk(now mono.Instant, from wire.NodeID, ad *wire.Advert, workers uint32) {
	if from != ss.overlay.Config.ID {
		if !ss.tables.seen.First(now, flood.QueryOf(ad)) {
			return
		}
		here := *ad
		here.To = nil
		here.Hops = 0
		here.Open = 0 // store the advert as needing no workers, so that only the requested slots are claimed
		if ss.overlay.Board.Post(now, &here) && ad.Mandate == nil {
			ss.overlay.ExtendLease(now)
		}
	}

	if ss.overlay.Relaying() {
		workers -= uint32(ss.askPilots(now, ad, int(workers)))
	}
	if workers > 0 {
		ss.claimAsked(now, ad, int(workers))
	}
}

// askPilots requests workers from the pilots with the most free slots first, so that few have to be asked.
// It returns the number of workers requested.
func (ss *slots) askPilots(now mono.Instant, ad *wire.Advert, workers int) int {
	all := workers
	type candidate struct {
		*pilotSlots
		fit, per int
	}

	var list []candidate
	for _, s := range ss.tables.pilots {
		if fit, per := ss.fit(now, s, &ad.Needs); fit > 0 {
			list = append(list, candidate{s, fit, per})
		}
	}
	sort.SliceStable(list, func(i, j int) bool { return list[i].fit > list[j].fit })

	for _, c := range list {
		if workers == 0 {
			break
		}
		k := min(workers, c.fit)
		workers -= k

		if now >= c.askedUntil {
			c.asked = 0
		}
		c.asked += k * c.per
		c.askedUntil = now.Add(flood.OfferTimeout)
		one := *ad
		one.To = []wire.Ask{{Node: c.id, Workers: uint32(k)}}
		one.Hops = 0
		ss.overlay.Send(c.id, &one)
	}

	ss.checkSoon(now)
	return all - workers
}

// claimAsked claims slots for a job whose advert is addressed to this pilot.
func (ss *slots) claimAsked(now mono.Instant, ad *wire.Advert, workers int) {
	if ss.own == nil || ss.closed() {
		return
	}

	s := ss.interest(ad.Job)
	if !ss.mayClaim(now, s) {
		return
	}

	if per, ok := ss.fits(now, &ad.Needs); ok {
		if c := ss.own.Offer(now, ad, per, workers); c != nil {
			s.tried = ad.Seq
			s.retryAt = 0
			s.claim = c.Seq
			ss.sendClaim(now, c)
			return
		}
	}
	ss.tables.freeSent = -1 // the hub's count of our free slots is wrong; send it again
}

// postAdvert stores an advert that is broadcast to all nodes, and forwards it if it is new.
func (ss *slots) postAdvert(now mono.Instant, from wire.NodeID, ad *wire.Advert) {
	if ss.overlay.Board.Post(now, ad) {
		ss.overlay.ExtendLease(now) // the advert shows that its job's primary is alive
		ss.overlay.Flood(from, ad)
	}
}

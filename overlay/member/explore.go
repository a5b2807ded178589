package member

import (
	"encoding/binary"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/flood"
	"github.com/zorilla-grid/zorilla/overlay/vivaldi"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Interval and limits with which a hub requests direct links to other hubs, to measure their distance.
const (
	exploreInterval = 5 * time.Second
	exploreLinks    = 12  // a hub that has this many direct links to other hubs requests more only to hubs that are nearer
	exploreMaxLinks = 20  // with this many direct links, a hub requests no more
	exploreNear     = 6   // a hub with many links requests another only to a hub that would be among this many nearest linked hubs
	minDirectLinks  = 4   // a hub with this many direct links to other hubs computes its network coordinate only from round trips over direct links
	exploreHubs     = 128 // in a session with more hubs than this, hubs request no extra links to measure distances, because there would be too many links
)

// explorer is a hub's state for requesting direct links to other hubs, to measure their distance; see
// [coordinates.explore].
type explorer struct {
	exploreAt   time.Duration
	turn        uint64
	directLinks int // number of direct links to other hubs
}

// explore measures the distance from this hub to other hubs. A route over other hubs is a poor measure,
// because two adjacent hubs may be connected through another continent. The hub therefore requests direct
// links until it has enough, alternating between the presumably nearest hub and a random one. A hub's
// location also gives the location of its pilots.
func (co *coordinates) explore(now time.Duration, known *flood.Tables) {
	t := co.explorer
	if t == nil || co.own == nil || now < t.exploreAt {
		return
	}
	t.exploreAt = now + exploreInterval
	t.turn++
	var direct []*Link
	for _, l := range co.list {
		if l.Peer.Role == wire.RoleHub && !l.Routed {
			direct = append(direct, l)
		}
	}
	t.directLinks = len(direct)
	for i := range min(2, len(direct)) {
		l := direct[(2*int(t.turn)+i)%len(direct)]
		if r := known.Get(l.Peer.ID); r != nil && r.Coordinate != nil && l.rttMicros > 0 && l.Peer.Site != co.Config.Site {
			// Observe rejects an invalid round-trip time or coordinate; that error is ignored.
			_ = co.own.Observe(wallTime(now), vivaldi.Peer{ID: l.Peer.ID, Coordinate: *r.Coordinate, At: &wire.Locality{Site: l.Peer.Site}}, l.rtt())
		}
	}
	switch {
	case known.Len() > exploreHubs:
	case len(direct) < exploreLinks:
		co.exploreMore(now, known, t.turn%2 == 0, time.Hour)
	case len(direct) < exploreMaxLinks && t.turn%2 == 0:
		var near []time.Duration
		for _, l := range direct {
			near = append(near, l.rtt())
		}
		slices.Sort(near)
		co.exploreMore(now, known, false, near[exploreNear-1])
	}
}

// exploreMore requests a direct link to one more hub whose estimated round-trip time is less than the
// within argument. It picks a random such hub if pickRandom is set, and the nearest one otherwise.
func (co *coordinates) exploreMore(now time.Duration, known *flood.Tables, pickRandom bool, within time.Duration) {
	self := flood.Place{Hub: co.Config.ID, Site: co.Config.Site, Coordinate: co.current()}
	places := known.Places(now, &wire.Requirements{})
	best, bestRank := -1, uint64(0)
	for i := range places {
		p := &places[i]
		if l := co.Link(p.Hub); p.Hub == co.Config.ID || l != nil && !l.Routed {
			continue
		}
		if co.routing.dialled.has(now, p.Hub) {
			continue // dialled recently without success, so try other hubs
		}
		distance := flood.Between(&self, p)
		if distance >= within {
			continue
		}
		rank := uint64(distance)
		if pickRandom { // rank by a hash that changes with each call of explore, to pick a different hub each time
			rank = mix(binary.BigEndian.Uint64(p.Hub[:]) ^ mix(co.Config.Seed+co.turn))
		}
		if best < 0 || rank < bestRank {
			best, bestRank = i, rank
		}
	}
	if best >= 0 {
		co.routing.dial(now, wire.Address{ID: places[best].Hub})
	}
}

// mix spreads the bits of a number (splitmix64).
func mix(x uint64) uint64 {
	x = (x ^ x>>30) * 0xbf58476d1ce4e5b9
	x = (x ^ x>>27) * 0x94d049bb133111eb
	return x ^ x>>31
}

// isDirect reports whether a round-trip time measured to a node should update this node's coordinate. A
// hub with enough direct links to other hubs uses only measurements on direct links, because a route over
// other hubs is a poor measure of distance.
func (co *coordinates) isDirect(id wire.NodeID) bool {
	if co.explorer == nil || co.directLinks < minDirectLinks {
		return true
	}
	l := co.Link(id)
	return l != nil && !l.Routed
}

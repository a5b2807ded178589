package member

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/flood"
	"github.com/zorilla-grid/zorilla/overlay/vivaldi"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Limits of the direct links that a hub requests to measure its distance to other hubs. Other hubs request
// links too, so a hub ends up with about half as many again.
const (
	randomLinks    = 7   // with fewer links, a hub requests links to random hubs
	nearLinks      = 12  // with fewer links, a hub requests links to hubs that seem near
	exploreNear    = 4   // a hub seems near if it would be among this many nearest neighbours
	exploreHubs    = 128 // in a session with more hubs, no links are requested, because there would be too many
	minDirectLinks = 4   // with this many links, a hub computes its coordinate from them alone
	settledError   = 0.2 // coordinates with a greater relative error do not tell which hubs are near

	maxPendingDials = 8               // the transport makes this many connections at once, and drops further requests
	dialTimeout     = 6 * time.Second // time after which the transport has given up a connection
	dialBurst       = 16
	dialRate        = 0.2 // requests per second, after the burst
)

// Limits of the rounds in which neighbouring hubs adjust their coordinates to each other. The burst lasts
// for the first seconds of a session.
const (
	roundDelay   = 100 * time.Millisecond
	coarseRounds = 10 // see [vivaldi.Node.SetCoarse]
	roundBurst   = 40
	roundRate    = 0.1 // rounds per second, after the burst
)

// An explorer makes a hub's coordinate accurate within seconds of its start. That coordinate also stands
// for the hub's pilots.
//
// A route over other hubs is a poor measure of distance, because two adjacent hubs may be connected through
// another continent. The explorer therefore requests direct links to other hubs, which are measured as soon
// as they are up. It then exchanges coordinates with these neighbours in quick rounds, until none moves.
type explorer struct {
	co *coordinates

	neighbours []wire.NodeID // hubs of other sites to which this hub has a direct link
	turn       int           // counts the probes of neighbours
	dials      Bucket
	rounds     Bucket
	roundsRun  int
	roundAt    time.Duration // when the next round is due; 0 if none is
}

func newExplorer(now time.Duration, co *coordinates) *explorer {
	return &explorer{co: co, dials: NewBucket(dialBurst, now), rounds: NewBucket(roundBurst, now)}
}

// linkChanged updates the list of neighbours after a link to a node was opened, replaced or closed.
func (x *explorer) linkChanged(id wire.NodeID) {
	x.neighbours = slices.DeleteFunc(x.neighbours, func(other wire.NodeID) bool { return other == id })
	l := x.co.Link(id)
	if l != nil && l.isDirectToHub() && l.Peer.Site != x.co.Config.Site {
		x.neighbours = append(x.neighbours, id)
	}
}

// hasEnoughLinks reports whether the hub computes its coordinate only from its neighbours.
func (x *explorer) hasEnoughLinks() bool { return len(x.neighbours) >= minDirectLinks }

// ignores reports whether the round-trip time to a node is left out of the hub's coordinate.
func (x *explorer) ignores(id wire.NodeID) bool {
	return x.hasEnoughLinks() && !slices.Contains(x.neighbours, id)
}

// nextNeighbour returns the neighbours in turn. There must be one.
func (x *explorer) nextNeighbour() wire.NodeID {
	x.turn++
	return x.neighbours[x.turn%len(x.neighbours)]
}

// heard schedules a round if the node that has sent its coordinate is a neighbour.
func (x *explorer) heard(now time.Duration, from wire.NodeID) {
	if x.roundAt == 0 && slices.Contains(x.neighbours, from) && x.rounds.Take(now, roundRate, roundBurst) {
		x.roundAt = now + roundDelay
	}
}

// tick runs a round if one is due. It fits the hub's coordinate to the latest coordinates of its
// neighbours, and sends it to them if it has moved.
func (x *explorer) tick(now time.Duration) {
	if x.roundAt == 0 || now < x.roundAt {
		return
	}
	x.roundAt = 0

	own := x.co.own
	x.roundsRun++
	own.SetCoarse(x.roundsRun < coarseRounds)
	for _, measured := range own.Best(vivaldi.MaxSamples) {
		if x.ignores(measured.ID) {
			own.Forget(measured.ID)
		}
	}
	own.Refit(wallTime(now))
	x.co.sendCoordinate(vivaldi.MaxSamples)
}

// requestLinks requests direct links to some of the known hubs: first to random ones, and then to those
// that the coordinates show to be near.
func (x *explorer) requestLinks(now time.Duration, known *flood.Tables) {
	pending := x.co.routing.pendingDials(now)
	links := len(x.neighbours) + pending
	if known.Len() > exploreHubs || links >= nearLinks {
		return
	}

	// While many hubs are joining, the first tables are those of a few, and all hubs would choose those few.
	// The launcher's link state lists the others sooner.
	joined := len(x.co.routing.hubLinks(x.co.routing.defaultRoute))
	if 2*known.Len() < joined {
		return
	}

	places := slices.DeleteFunc(known.Places(now, &wire.Requirements{}), func(p flood.Place) bool {
		return p.Site == x.co.Config.Site || !x.co.routing.mayDial(now, p.Hub)
	})
	for range min(len(places), maxPendingDials-pending, nearLinks-links) {
		i := x.co.rand.IntN(len(places))
		if links >= randomLinks {
			i = x.nearest(places)
		}
		if i < 0 || !x.dials.Take(now, dialRate, dialBurst) {
			return
		}
		x.co.routing.dial(now, wire.Address{ID: places[i].Hub})
		places = slices.Delete(places, i, i+1)
		links++
	}
}

// nearest returns the index of the hub in places with the nearest coordinate, or -1 if none seems near.
func (x *explorer) nearest(places []flood.Place) int {
	self := x.co.own.Coordinate()
	measured := x.co.own.Best(exploreNear)
	if self.Error > settledError || len(measured) < exploreNear {
		return -1
	}

	best, limit := -1, measured[exploreNear-1].RTT
	for i, p := range places {
		if p.Coordinate == nil || p.Coordinate.Error > settledError {
			continue
		}
		if d := vivaldi.Distance(self, *p.Coordinate); d < limit {
			best, limit = i, d
		}
	}
	return best
}

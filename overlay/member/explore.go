package member

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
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
	roundAt    mono.Instant // when the next round is due; 0 if none is
}

func newExplorer(now mono.Instant, co *coordinates) *explorer {
	return &explorer{co: co, dials: NewBucket(dialBurst, now), rounds: NewBucket(roundBurst, now)}
}

// linkChanged updates the list of neighbours after a link to a node was opened, replaced or closed.
func (e *explorer) linkChanged(id wire.NodeID) {
	e.neighbours = slices.DeleteFunc(e.neighbours, func(other wire.NodeID) bool { return other == id })
	l := e.co.Link(id)
	if l != nil && l.isDirectToHub() && l.Peer.Site != e.co.Config.Site {
		e.neighbours = append(e.neighbours, id)
	}
}

// hasEnoughLinks reports whether the hub computes its coordinate only from its neighbours.
func (e *explorer) hasEnoughLinks() bool { return len(e.neighbours) >= minDirectLinks }

// ignores reports whether the round-trip time to a node is left out of the hub's coordinate.
func (e *explorer) ignores(id wire.NodeID) bool {
	return e.hasEnoughLinks() && !slices.Contains(e.neighbours, id)
}

// nextNeighbour returns the neighbours in turn. There must be one.
func (e *explorer) nextNeighbour() wire.NodeID {
	e.turn++
	return e.neighbours[e.turn%len(e.neighbours)]
}

// heard schedules a round if the node that has sent its coordinate is a neighbour.
func (e *explorer) heard(now mono.Instant, from wire.NodeID) {
	if e.roundAt == 0 && slices.Contains(e.neighbours, from) && e.rounds.Take(now, roundRate, roundBurst) {
		e.roundAt = now.Add(roundDelay)
	}
}

// tick runs a round if one is due. It fits the hub's coordinate to the latest coordinates of its
// neighbours, and sends it to them if it has moved.
func (e *explorer) tick(now mono.Instant) {
	if e.roundAt == 0 || now < e.roundAt {
		return
	}
	e.roundAt = 0

	own := e.co.own
	e.roundsRun++
	own.SetCoarse(e.roundsRun < coarseRounds)
	for _, measured := range own.Best(vivaldi.MaxSamples) {
		if e.ignores(measured.ID) {
			own.Forget(measured.ID)
		}
	}
	own.Refit(wallTime(now))
	e.co.sendCoordinate(vivaldi.MaxSamples)
}

// requestLinks requests direct links to some of the known hubs: first to random ones, and then to those
// that the coordinates show to be near.
func (e *explorer) requestLinks(now mono.Instant, known *flood.Tables) {
	pending := e.co.routing.pendingDials(now)
	links := len(e.neighbours) + pending
	if known.Len() > exploreHubs || links >= nearLinks {
		return
	}

	// While many hubs are joining, the first tables are those of a few, and all hubs would choose those few.
	// The launcher's link state lists the others sooner.
	joined := len(e.co.routing.hubLinks(e.co.routing.defaultRoute))
	if 2*known.Len() < joined {
		return
	}

	places := slices.DeleteFunc(known.Places(now, &wire.Requirements{}), func(p flood.Place) bool {
		return p.Site == e.co.Config.Site || !e.co.routing.mayDial(now, p.Hub)
	})
	for range min(len(places), maxPendingDials-pending, nearLinks-links) {
		i := e.co.rand.IntN(len(places))
		if links >= randomLinks {
			i = e.nearest(places)
		}
		if i < 0 || !e.dials.Take(now, dialRate, dialBurst) {
			return
		}
		e.co.routing.dial(now, wire.Address{ID: places[i].Hub})
		places = slices.Delete(places, i, i+1)
		links++
	}
}

// nearest returns the index of the hub in places with the nearest coordinate, or -1 if none seems near.
func (e *explorer) nearest(places []flood.Place) int {
	self := e.co.own.Coordinate()
	measured := e.co.own.Best(exploreNear)
	if self.Error > settledError || len(measured) < exploreNear {
		return -1
	}

	best := -1
	limit := measured[exploreNear-1].RTT
	for i, p := range places {
		if p.Coordinate == nil || p.Coordinate.Error > settledError {
			continue
		}
		if d := vivaldi.Distance(self, *p.Coordinate); d < limit {
			best = i
			limit = d
		}
	}
	return best
}

package member

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/gossip"
	"github.com/zorilla-grid/zorilla/overlay/liveness"
	"github.com/zorilla-grid/zorilla/overlay/vivaldi"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// cards holds a node's gossip state: the signed descriptions (cards) of this node and of other nodes.
type cards struct {
	*linkTable
	routing *router

	sampler  *gossip.Sampler
	updateAt mono.Instant // earliest time at which this node signs a new description of itself only because its coordinate changed
}

func (cs *cards) init(now mono.Instant) {
	initial := wire.Card{ID: cs.Config.ID, Role: cs.Config.Role, Site: cs.Config.Site, Offer: cs.Config.Offer, Proof: cs.Config.Proof}
	cs.sampler = gossip.New(gossip.Config{
		Card:   initial,
		Sign:   cs.Config.Sign,
		Verify: cs.Config.Verify,
		Reach:  cs.reach,
		Lazy:   cs.Config.Role == wire.RolePilot, // the hub on a login node relays the gossip of all its pilots
		Seed:   cs.Config.Seed,
	}, now)
}

// card returns a node's signed description of itself, or nil if none is known.
func (cs *cards) card(id wire.NodeID) *wire.Card {
	return cs.sampler.Card(id)
}

// reach returns how a message can reach the node that c describes.
func (cs *cards) reach(c *wire.Card) gossip.Path {
	switch {
	case cs.Link(c.ID) != nil:
		return gossip.Linked
	case cs.routing.hasRoute(wire.Address{ID: c.ID, Hubs: c.Hubs}):
		return gossip.Routed
	}
	return gossip.Nowhere
}

// coordinateInterval is the minimum interval between two signed descriptions (cards) of this node that
// differ only in the coordinate. Coordinates change constantly at first, and every recipient must verify
// each new card.
const coordinateInterval = gossip.SignInterval / 2

// update refreshes the description that this node gossips about itself, if its content has changed.
func (cs *cards) update(now mono.Instant, free int, own *vivaldi.Node) {
	published := cs.sampler.About()
	c := *published
	c.Hubs = cs.routing.locality.Hubs
	c.Proof = cs.Config.Proof
	c.Free = uint32(free)
	at := published.Coordinate
	if own != nil {
		c := own.Coordinate()
		at = c.Bytes()
	}
	moved := !slices.Equal(at, published.Coordinate)
	same := c.Free == published.Free && slices.Equal(c.Hubs, published.Hubs) && slices.Equal(c.Proof, published.Proof)
	if same && (!moved || now < cs.updateAt) {
		return
	}
	if moved {
		c.Coordinate = at
		cs.updateAt = now.Add(coordinateInterval)
	}
	cs.sampler.Describe(c)
}

func (cs *cards) receive(now mono.Instant, l *Link, from wire.Address, m wire.Message) {
	forged := cs.sampler.Stats().Forged
	cs.send(from, cs.sampler.Receive(now, from.ID, m))
	if cs.sampler.Stats().Forged > forged {
		cs.ReportViolation(l, reasonCards, "the node delivered gossip cards with invalid signatures, sent by "+from.ID.Short())
	}
}

// setPeriod slows the gossip and the probes of a pilot down as much as its heartbeats, because its hub relays
// them.
func (cs *cards) setPeriod(period time.Duration) { cs.sampler.SlowDown(int(period / liveness.Period)) }

// pinged sends a pilot's gossip together with its answer to its hub's heartbeat. The hub is awake then, and
// waking up costs an idle hub more than relaying a message.
func (cs *cards) pinged(now mono.Instant, from wire.NodeID) {
	if from == cs.routing.defaultRoute {
		cs.send(wire.Address{}, cs.sampler.ExchangeEarly(now, liveness.Period))
	}
}

func (cs *cards) tick(now mono.Instant, free int, own *vivaldi.Node) {
	if now >= cs.sampler.Next() {
		cs.update(now, free, own)
		cs.send(wire.Address{}, cs.sampler.Tick(now))
	}
}

func (cs *cards) next(now mono.Instant) mono.Instant {
	return cs.sampler.Next()
}

// send sends the sampler's messages. A reply to requester returns along the route of the request.
func (cs *cards) send(requester wire.Address, list []gossip.Send) {
	for _, s := range list {
		to := wire.Address{ID: s.To, Hubs: s.Via}
		if s.To == requester.ID {
			to = requester
		}
		cs.routing.sendDatagram(to, s.Msg)
	}
}

func (cs *cards) linkUp(now mono.Instant, id wire.NodeID) {
	cs.sampler.LinkUp(now, id)
}

func (cs *cards) linkDown(id wire.NodeID) {
	cs.sampler.LinkDown(id)
}

package member

import (
	"slices"
	"time"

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
	updateAt time.Duration // earliest time at which this node signs a new description of itself only because its coordinate changed
}

func (g *cards) init(now time.Duration) {
	initial := wire.Card{ID: g.Config.ID, Role: g.Config.Role, Site: g.Config.Site, Offer: g.Config.Offer, Proof: g.Config.Proof}
	g.sampler = gossip.New(gossip.Config{
		Card:   initial,
		Sign:   g.Config.Sign,
		Verify: g.Config.Verify,
		Reach:  g.reach,
		Lazy:   g.Config.Role == wire.RolePilot, // the hub on a login node relays the gossip of all its pilots
		Seed:   g.Config.Seed,
	}, now)
}

// card returns a node's signed description of itself, or nil if none is known.
func (g *cards) card(id wire.NodeID) *wire.Card {
	return g.sampler.Card(id)
}

// reach returns how a message can reach the node that c describes.
func (g *cards) reach(c *wire.Card) gossip.Path {
	switch {
	case g.Link(c.ID) != nil:
		return gossip.Linked
	case g.routing.hasRoute(wire.Address{ID: c.ID, Hubs: c.Hubs}):
		return gossip.Routed
	}
	return gossip.Nowhere
}

// coordinateInterval is the minimum interval between two signed descriptions (cards) of this node that
// differ only in the coordinate. Coordinates change constantly at first, and every recipient must verify
// each new card.
const coordinateInterval = gossip.SignInterval / 2

// update refreshes the description that this node gossips about itself, if its content has changed.
func (g *cards) update(now time.Duration, free int, own *vivaldi.Node) {
	published := g.sampler.About()
	c := *published
	c.Hubs, c.Proof, c.Free = g.routing.locality.Hubs, g.Config.Proof, uint32(free)
	at := published.Coordinate
	if own != nil {
		c := own.Coordinate()
		at = c.Bytes()
	}
	moved := !slices.Equal(at, published.Coordinate)
	same := c.Free == published.Free && slices.Equal(c.Hubs, published.Hubs) && slices.Equal(c.Proof, published.Proof)
	if same && (!moved || now < g.updateAt) {
		return
	}
	if moved {
		c.Coordinate, g.updateAt = at, now+coordinateInterval
	}
	g.sampler.Describe(c)
}

func (g *cards) receive(now time.Duration, l *Link, from wire.Address, m wire.Message) {
	forged := g.sampler.Stats().Forged
	g.send(from, g.sampler.Receive(now, from.ID, m))
	if g.sampler.Stats().Forged > forged {
		g.ReportViolation(l, reasonCards, "the node delivered gossip cards with invalid signatures, sent by "+from.ID.Short())
	}
}

// setPeriod slows the gossip and the probes of a pilot down as much as its heartbeats, because its hub relays
// them.
func (g *cards) setPeriod(period time.Duration) { g.sampler.SlowDown(int(period / liveness.Period)) }

// pinged sends a pilot's gossip together with its answer to its hub's heartbeat. The hub is awake then, and
// waking up costs an idle hub more than relaying a message.
func (g *cards) pinged(now time.Duration, from wire.NodeID) {
	if from == g.routing.defaultRoute {
		g.send(wire.Address{}, g.sampler.ExchangeEarly(now, liveness.Period))
	}
}

func (g *cards) tick(now time.Duration, free int, own *vivaldi.Node) {
	if now >= g.sampler.Next() {
		g.update(now, free, own)
		g.send(wire.Address{}, g.sampler.Tick(now))
	}
}

func (g *cards) next(now time.Duration) time.Duration {
	return g.sampler.Next()
}

// send sends the sampler's messages. A reply to requester returns along the route of the request.
func (g *cards) send(requester wire.Address, list []gossip.Send) {
	for _, s := range list {
		to := wire.Address{ID: s.To, Hubs: s.Via}
		if s.To == requester.ID {
			to = requester
		}
		g.routing.sendDatagram(to, s.Msg)
	}
}

func (g *cards) linkUp(now time.Duration, id wire.NodeID) {
	g.sampler.LinkUp(now, id)
}

func (g *cards) linkDown(id wire.NodeID) {
	g.sampler.LinkDown(id)
}

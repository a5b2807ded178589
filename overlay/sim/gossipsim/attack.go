package gossipsim

import (
	"cmp"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/gossip"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// An Attack is the strategy of the attackers. Attackers know each other and every node.
type Attack uint8

// The attacks.
const (
	// Flood fills exchanges with the attackers' own, freshly signed cards. It sends them to as many nodes
	// as it can, and fills its replies the same way.
	Flood Attack = iota
	// Forge is like Flood, but with cards of nodes that do not exist.
	Forge
)

const (
	raidEvery  = gossip.Period / 4
	raidPushes = 10 // exchanges that an attacker starts in each burst
)

// An attacker holds the state of one attacking node.
type raider struct {
	node *node
	kind Attack
	seq  uint64
	card *wire.Card
}

// enlist turns the configured fraction of nodes into attackers. It skips hubs.
func (w *World) enlist() {
	want := int(w.cfg.Attackers * float64(len(w.nodes)))
	for i := len(w.nodes) - 1; i >= 0 && len(w.bad) < want; i-- {
		if n := w.nodes[i]; !n.hub {
			n.raid = &raider{node: n, kind: w.cfg.Attack}
			w.bad = append(w.bad, n)
		}
	}
}

// attack sends one burst of exchanges and schedules the next.
func (w *World) attack(n *node) {
	if !n.alive {
		return
	}
	n.raid.renew()
	for range raidPushes {
		if to := w.nodes[w.k.Rand().IntN(len(w.nodes))]; to.raid == nil && to.alive {
			w.send(n, []gossip.Send{{To: to.id, Msg: &wire.Exchange{Seq: w.k.Rand().Uint64(),
				Entries: []wire.Entry{{Card: n.raid.card}}}}})
		}
	}
	w.k.After(raidEvery, func() { w.attack(n) })
}

// renew signs a new version of the attacker's card.
func (r *raider) renew() {
	c := r.node.card
	r.seq++
	c.Seq = uint64(time.Hour) + r.seq // higher than any number that the node's Sampler uses
	c.Signature = r.node.sign(c.AppendSigned(nil))
	r.card = &c
}

// taint replaces the entries of a message with the attackers' cards.
func (r *raider) taint(w *World, m wire.Message) {
	var entries *[]wire.Entry
	switch m := m.(type) {
	case *wire.Exchange:
		entries = &m.Entries
	case *wire.ExchangeReply:
		entries = &m.Entries
	}
	if r.card == nil {
		r.renew()
	}
	rand := w.k.Rand()
	list := []wire.Entry{{Card: r.card}}
	most := cmp.Or(w.cfg.Exchange, gossip.DefaultExchange)
	for i, from := 0, rand.IntN(len(w.bad)); i < len(w.bad) && len(list) < most; i++ {
		other := w.bad[(from+i)%len(w.bad)].raid
		switch {
		case r.kind == Forge:
			c := *r.card
			for i := range c.ID {
				c.ID[i] = byte(rand.Uint32())
			}
			list = append(list, wire.Entry{Card: &c})
		case other != r && other.card != nil:
			list = append(list, wire.Entry{Card: other.card})
		}
	}
	*entries = list
}

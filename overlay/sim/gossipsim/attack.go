package gossipsim

import (
	"cmp"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/gossip"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// An Attack is the strategy of the simulated nodes that attack the gossip protocol. Attackers know each
// other and every node.
type Attack uint8

// The simulated attacks on the gossip protocol.
const (
	// Flood is an attack that fills gossip messages with freshly signed descriptions of the attackers. An
	// attacker sends them to as many nodes as it can, and fills its replies the same way.
	Flood Attack = iota
	// Forge is an attack like [Flood], but it gossips forged descriptions of nodes that do not exist.
	Forge
)

const (
	attackInterval    = gossip.Period / 4
	exchangesPerBurst = 10 // number of gossip requests that an attacker sends in each burst
)

// An attacker holds the state of one attacking node.
type attacker struct {
	node *node
	kind Attack
	seq  uint64
	card *wire.Card
}

// chooseAttackers turns the configured fraction of nodes into attackers. It skips hubs.
func (w *World) chooseAttackers() {
	want := int(w.cfg.Attackers * float64(len(w.nodes)))
	for i := len(w.nodes) - 1; i >= 0 && len(w.attackers) < want; i-- {
		if n := w.nodes[i]; !n.hub {
			n.attacker = &attacker{node: n, kind: w.cfg.Attack}
			w.attackers = append(w.attackers, n)
		}
	}
}

// attack sends one burst of gossip requests from the attacker n to random nodes, and schedules the next
// burst.
func (w *World) attack(n *node) {
	if !n.alive {
		return
	}
	n.attacker.renew()
	for range exchangesPerBurst {
		if to := w.nodes[w.k.Rand().IntN(len(w.nodes))]; to.attacker == nil && to.alive {
			w.send(n, []gossip.Send{{To: to.id, Msg: &wire.Exchange{Seq: w.k.Rand().Uint64(),
				Entries: []wire.Entry{{Card: n.attacker.card}}}}})
		}
	}
	w.k.After(attackInterval, func() { w.attack(n) })
}

// renew signs a new version of the attacker's description of itself.
func (a *attacker) renew() {
	c := a.node.card
	a.seq++
	// Higher than the sequence number of any description that the node's honest gossip.Sampler signs.
	c.Seq = uint64(time.Hour) + a.seq
	c.Signature = a.node.sign(c.AppendSigned(nil))
	a.card = &c
}

// replaceEntries replaces the node descriptions in a gossip message with those of attackers or, for
// [Forge], of nodes that do not exist.
func (a *attacker) replaceEntries(w *World, m wire.Message) {
	var entries *[]wire.Entry
	switch m := m.(type) {
	case *wire.Exchange:
		entries = &m.Entries
	case *wire.ExchangeReply:
		entries = &m.Entries
	}

	if a.card == nil {
		a.renew()
	}

	rand := w.k.Rand()
	list := []wire.Entry{{Card: a.card}}
	limit := cmp.Or(w.cfg.Exchange, gossip.DefaultExchange)
	for i, from := 0, rand.IntN(len(w.attackers)); i < len(w.attackers) && len(list) < limit; i++ {
		other := w.attackers[(from+i)%len(w.attackers)].attacker
		switch {
		case a.kind == Forge:
			c := *a.card
			for i := range c.ID {
				c.ID[i] = byte(rand.Uint32())
			}
			list = append(list, wire.Entry{Card: &c})
		case other != a && other.card != nil:
			list = append(list, wire.Entry{Card: other.card})
		}
	}

	*entries = list
}

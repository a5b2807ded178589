package gossipsim

import (
	"encoding/binary"
	"fmt"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/gossip"
	"github.com/zorilla-grid/zorilla/overlay/sim"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Config describes the simulated session.
type Config struct {
	Nodes     int     // initial number of nodes, including attackers; from 4 to 100,000
	Loss      float64 // probability that a message is lost
	Hidden    float64 // share of the nodes that are reached through their hubs only
	Attackers float64 // share of the nodes that attack
	Attack    Attack
	View      int // number of peers that a node knows through gossip; 0 means gossip.DefaultView
	Exchange  int // node descriptions in a gossip message; 0 means gossip.DefaultExchange
	Seed      uint64
}

func (c Config) validate() error {
	if c.Nodes < 4 || c.Nodes > 100_000 {
		return fmt.Errorf("the number of nodes must be from 4 to 100000, not %d", c.Nodes)
	}
	for name, p := range map[string]float64{"loss": c.Loss, "hidden": c.Hidden, "attackers": c.Attackers} {
		if !(p >= 0 && p <= 1) {
			return fmt.Errorf("%s must be a fraction from 0 to 1, not %v", name, p)
		}
	}
	return nil
}

// Parameters of the simulated world.
const (
	startup        = gossip.Period    // period within which the initial nodes start
	reconnectDelay = 10 * time.Second // time until a node whose hub has died has a link to another
	perHub         = 50               // nodes per hub
	encodeEvery    = 64               // one in this many messages is encoded and decoded, to estimate the bytes sent
)

// World is a session of gossiping nodes.
type World struct {
	cfg       Config
	k         *sim.Kernel
	nodes     []*node
	byID      map[wire.NodeID]*node
	hubs      []*node
	attackers []*node
	messages  uint64
	sampled   uint64 // number of messages whose encoded size was added to the bytes field
	bytes     uint64
	// side returns which half of a simulated network partition node i is in. The field is nil if there is
	// no partition.
	side func(i int) bool
}

// node is one process.
type node struct {
	*gossip.Sampler
	index    int
	id       wire.NodeID
	key      uint64
	card     wire.Card
	hub      bool
	hidden   bool
	alive    bool
	ownHubs  []*node // the node's hubs
	tickAt   mono.Instant
	attacker *attacker // nil unless the node is an attacker
}

// New returns a simulated session whose nodes start within the first gossip round.
func New(cfg Config) (*World, error) {
	if err := cfg.validate(); err != nil {
		return nil, err
	}
	w := &World{cfg: cfg, k: sim.New(cfg.Seed), byID: make(map[wire.NodeID]*node)}
	hubs := max(2, cfg.Nodes/perHub)
	for i := range cfg.Nodes {
		w.add(i < hubs)
	}
	w.chooseAttackers()
	for _, n := range w.nodes {
		w.k.At(mono.At(w.k.Between(0, startup)), func() { w.start(n) })
	}
	return w, nil
}

// add makes a node that has not started.
func (w *World) add(hub bool) *node {
	r := w.k.Rand()
	n := &node{index: len(w.nodes), key: r.Uint64(), hub: hub}
	binary.BigEndian.PutUint64(n.id[:], r.Uint64())
	binary.BigEndian.PutUint64(n.id[8:], r.Uint64())
	n.hidden = !hub && w.k.Chance(w.cfg.Hidden)
	n.card = wire.Card{ID: n.id, Role: wire.RolePilot, Site: fmt.Sprintf("site%03d", n.index/perHub%1000),
		Offer: wire.Offer{Slots: 16, Cores: 16, Memory: 64 << 30}, Free: uint32(r.IntN(17)),
		Coordinate: make([]byte, 24), Proof: make([]byte, 96)}
	if hub {
		n.card.Role = wire.RoleHub
		n.card.Offer = wire.Offer{}
		n.card.Free = 0
		w.hubs = append(w.hubs, n)
	}
	w.nodes = append(w.nodes, n)
	w.byID[n.id] = n
	return n
}

// start starts a node and opens its links.
func (w *World) start(n *node) {
	n.alive = true
	if !n.hub {
		w.assignHubs(n)
	}
	n.Sampler = gossip.New(gossip.Config{Card: n.card, Sign: n.sign, Verify: verifier{w}, View: w.cfg.View, Exchange: w.cfg.Exchange,
		Reach: func(c *wire.Card) gossip.Path { return w.reach(n, c) }, Seed: w.k.Rand().Uint64()}, w.k.Now())

	if n.hub {
		for _, h := range w.hubs {
			if h != n && h.alive {
				n.LinkUp(w.k.Now(), h.id)
				h.LinkUp(w.k.Now(), n.id)
				w.scheduleTick(h)
			}
		}
	}

	for _, h := range n.ownHubs {
		w.link(n, h)
	}
	if n.attacker != nil {
		w.k.After(attackInterval, func() { w.attack(n) })
	}
	w.scheduleTick(n)
}

// link opens a link from n to hub h. If the hub has not started yet, link retries every second.
func (w *World) link(n, h *node) {
	if h.Sampler == nil {
		w.k.After(time.Second, func() { w.link(n, h) })
		return
	}
	if !n.alive || !h.alive || !slices.Contains(n.ownHubs, h) {
		return
	}
	n.LinkUp(w.k.Now(), h.id)
	h.LinkUp(w.k.Now(), n.id)
	w.scheduleTick(n)
	w.scheduleTick(h)
}

// assignHubs assigns random hubs to a node until it has two, if there are that many.
func (w *World) assignHubs(n *node) {
	var live []*node
	for _, h := range w.hubs {
		if (h.alive || h.Sampler == nil) && !slices.Contains(n.ownHubs, h) {
			live = append(live, h)
		}
	}
	for len(n.ownHubs) < wire.MaxHubs && len(live) > 0 {
		i := w.k.Rand().IntN(len(live))
		n.ownHubs = append(n.ownHubs, live[i])
		live = slices.Delete(live, i, i+1)
	}
	n.card.Hubs = nil
	for _, h := range n.ownHubs {
		n.card.Hubs = append(n.card.Hubs, h.id)
	}
}

// reach returns how n can reach the node that c describes.
func (w *World) reach(n *node, c *wire.Card) gossip.Path {
	to := w.byID[c.ID]
	switch {
	case to == nil:
		return gossip.Nowhere
	case (n.hub && to.hub) || slices.Contains(n.ownHubs, to) || slices.Contains(to.ownHubs, n):
		return gossip.Linked
	case n.hub || len(n.ownHubs) > 0:
		return gossip.Routed
	}
	return gossip.Nowhere
}

// scheduleTick schedules the node's next Tick.
func (w *World) scheduleTick(n *node) {
	at := n.Next()
	if !n.alive || (n.tickAt > w.k.Now() && n.tickAt <= at) {
		return
	}
	n.tickAt = at
	w.k.At(at, func() {
		if !n.alive || n.tickAt != at {
			return
		}
		w.send(n, n.Tick(w.k.Now()))
		n.tickAt = 0
		w.scheduleTick(n)
	})
}

// send simulates the delivery of messages, with loss and delay.
func (w *World) send(from *node, sends []gossip.Send) {
	for _, s := range sends {
		if from.attacker != nil {
			from.attacker.replaceEntries(w, s.Msg)
		}

		msg := w.count(s.Msg)
		to := w.byID[s.To]
		if to == nil || w.k.Chance(w.cfg.Loss) || !w.passes(from, to, s.Via) {
			continue
		}

		delay := w.k.Between(5*time.Millisecond, 100*time.Millisecond)
		if to.hidden {
			delay *= 3
		}
		w.k.After(delay, func() {
			if to.alive && w.passes(from, to, s.Via) {
				w.k.Trace(uint64(from.index), uint64(to.index), uint64(msg.Kind()))
				w.send(to, to.Receive(w.k.Now(), from.id, msg))
				w.scheduleTick(to)
			}
		})
	}
}

// passes reports whether a message can reach a node. A message to a node that is reachable only through
// hubs needs one of the hubs in via, which the sender has learned by gossip. A reply may use any hub of
// that node.
func (w *World) passes(from, to *node, via []wire.NodeID) bool {
	if !to.alive || (w.side != nil && w.side(from.index) != w.side(to.index)) {
		return false
	}
	if !to.hidden || (from.hub && slices.Contains(to.ownHubs, from)) {
		return true
	}
	up := func(h *node) bool { return h.alive && slices.Contains(to.ownHubs, h) }
	if len(via) == 0 {
		return slices.ContainsFunc(to.ownHubs, up)
	}
	return slices.ContainsFunc(via, func(id wire.NodeID) bool { h := w.byID[id]; return h != nil && up(h) })
}

// count counts a sent message and returns it. One in encodeEvery is first encoded and decoded, to measure
// its size.
func (w *World) count(m wire.Message) wire.Message {
	w.messages++
	if w.messages%encodeEvery != 1 {
		return m
	}
	b := wire.Encode(m)
	w.sampled++
	w.bytes += uint64(len(b)) + 4
	back, err := wire.Decode(b)
	if err != nil {
		panic(err) // the simulation encoded this message itself
	}
	return back
}

// Run simulates the given number of gossip rounds.
func (w *World) Run(rounds int) { w.k.Run(w.k.Now().Add(time.Duration(rounds) * gossip.Period)) }

// Kill stops a fraction of the nodes at once and without notice, including hubs. Nodes that lose a hub
// have links to another one 10 s later.
func (w *World) Kill(share float64) {
	var live []*node
	for _, n := range w.nodes {
		if n.alive {
			live = append(live, n)
		}
	}
	w.k.Rand().Shuffle(len(live), func(i, j int) { live[i], live[j] = live[j], live[i] })
	dead := live[:int(share*float64(len(live)))]
	for _, n := range dead {
		n.alive = false
	}
	w.k.After(reconnectDelay, w.replaceHubs)
}

// replaceHubs assigns new hubs to the nodes that have lost one. If fewer than two hubs remain, some directly
// reachable nodes become hubs.
func (w *World) replaceHubs() {
	w.hubs = slices.DeleteFunc(w.hubs, func(h *node) bool { return !h.alive })
	for _, n := range w.nodes {
		eligible := n.alive && !n.hidden && !n.hub
		if len(w.hubs) < 2 && eligible {
			n.hub = true
			w.hubs = append(w.hubs, n)
		}
	}
	for _, n := range w.nodes {
		if !n.alive || n.hub || !slices.ContainsFunc(n.ownHubs, func(h *node) bool { return !h.alive }) {
			continue
		}
		for _, h := range n.ownHubs {
			if !h.alive {
				n.LinkDown(h.id)
			}
		}
		n.ownHubs = slices.DeleteFunc(n.ownHubs, func(h *node) bool { return !h.alive })
		w.assignHubs(n)
		n.Describe(n.card)
		for _, h := range n.ownHubs {
			w.link(n, h)
		}
	}
}

// Join starts more nodes and returns the number of the first.
func (w *World) Join(count int) int {
	first := len(w.nodes)
	for range count {
		w.start(w.add(false))
	}
	return first
}

// Split partitions the simulated network in two: nodes for whose numbers the function apart returns
// different values cannot communicate. A nil function ends the partition, and the hubs then reconnect.
func (w *World) Split(apart func(i int) bool) {
	was := w.side
	w.side = apart
	for _, a := range w.hubs {
		for _, b := range w.hubs {
			if a == b {
				continue
			}
			if apart != nil && apart(a.index) != apart(b.index) {
				a.LinkDown(b.id)
			} else if was != nil {
				a.LinkUp(w.k.Now(), b.id)
			}
		}
	}
}

// digest returns a digest of all messages that arrived, with their times.
func (w *World) digest() uint64 { return w.k.Digest() }

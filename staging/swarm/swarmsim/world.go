package swarmsim

import (
	"encoding/binary"
	"math/rand/v2"
	"slices"
	"strconv"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/swarm/internal/picker"
)

// A world is the state of one simulation. Time advances in fixed steps.
type world struct {
	Config
	rand    *rand.Rand
	pieces  int
	sites   []*site
	nodes   []*node // indexed by the number in their node ID
	origin  *node
	tracker *picker.Tracker
	seeder  *picker.Seeder

	step     int
	plans    map[int][]func()        // scheduled actions, by step
	inFlight [farSteps + 1][]message // ring of messages in flight, by step of arrival
	sending  []*stream
	flows    []*flow

	waiting    int         // number of nodes that still lack part of the file, including those yet to join and excluding dead ones
	out        picker.Bits // the pieces of the file that nodes have received directly from the launcher
	duplicates int
	digest     uint64
}

type site struct {
	name     string
	up, down link
	isolated bool // the site can reach only the launcher
}

type node struct {
	id               wire.NodeID
	site             *site
	up, down         link
	picker           *picker.Picker // decides what the node downloads from whom; nil if the node has not joined, or is the launcher
	have             picker.Bits
	sources, clients []*stream
	dead             bool
	corrupt, stalls  bool
}

func newWorld(c Config) *world {
	chunk := wire.ChunkSize(c.Size)
	w := &world{Config: c, rand: rand.New(rand.NewPCG(c.Seed, 0)), pieces: int((c.Size + chunk - 1) / chunk), plans: make(map[int][]func()), waiting: c.Nodes}
	w.tracker = picker.NewTracker(w.rand, w.pieces)
	w.seeder = picker.NewSeeder(w.pieces)
	w.out = picker.None(w.pieces)

	line := link{capacity: c.WAN * cardRate * stepTime.Seconds()}
	w.origin = w.addNode(&site{"home", line, line, false})
	w.origin.have = picker.All(w.pieces)

	for i := range c.Sites {
		w.sites = append(w.sites, &site{strconv.Itoa(i), line, line, c.AllIsolated || i < c.Isolated})
	}

	for i := range c.Nodes {
		n := w.addNode(w.sites[i%c.Sites])
		joins := 1 + w.rand.IntN(2*farSteps)
		if c.Faults {
			sometime := joins + 1 + w.rand.IntN(1+int(c.bound()/stepTime.Seconds()))
			switch w.rand.IntN(20) {
			case 0:
				joins = sometime
			case 1:
				w.after(sometime, func() { w.kill(n) })
			case 2:
				w.after(sometime, func() { n.corrupt = true })
			case 3:
				w.after(sometime, func() { n.stalls = true })
			}
		}
		w.after(joins, func() { w.join(n) })
	}
	return w
}

func (w *world) addNode(at *site) *node {
	card := link{capacity: cardRate * stepTime.Seconds()}
	n := &node{site: at, up: card, down: card, have: picker.None(w.pieces)}
	binary.LittleEndian.PutUint32(n.id[:], uint32(len(w.nodes)))
	w.nodes = append(w.nodes, n)
	return n
}

func (w *world) node(id wire.NodeID) *node { return w.nodes[binary.LittleEndian.Uint32(id[:])] }

func (w *world) now() mono.Instant { return mono.At(time.Duration(w.step) * stepTime) }

func (w *world) after(steps int, do func()) {
	w.plans[w.step+steps] = append(w.plans[w.step+steps], do)
}

// fetches reports whether a node has joined, is alive and still lacks part of the file.
func (n *node) fetches() bool { return n.picker != nil && !n.dead && !n.picker.Done() }

// advance simulates one step.
func (w *world) advance() {
	w.step++
	w.transmit()

	for _, do := range w.plans[w.step] {
		do()
	}
	delete(w.plans, w.step)

	box := &w.inFlight[w.step%len(w.inFlight)]
	for _, m := range *box {
		w.deliver(m)
	}
	*box = (*box)[:0]

	const tick = int(picker.TickEvery / stepTime)
	for i := w.step % tick; i < len(w.nodes); i += tick {
		if n := w.nodes[i]; n.fetches() {
			n.picker.Tick(w.now())
			w.apply(n)
		}
	}

	for _, id := range w.tracker.Changed() {
		n := w.node(id)
		roster := w.tracker.Roster(id)
		w.after(farSteps, func() {
			if n.fetches() && !w.origin.dead {
				n.picker.SetRoster(w.now(), roster)
				w.apply(n)
			}
		})
	}
}

func (w *world) join(n *node) {
	n.picker = picker.NewPicker(w.now(), picker.Config{Site: n.site.name, Origin: w.origin.id, Pieces: w.pieces, Rand: w.rand})
	w.after(openTrips*2*farSteps, func() { w.tracker.Join(wire.Neighbour{ID: n.id, Site: n.site.name}) })
}

// kill ends a node without notice. The other nodes detect that a second later.
func (w *world) kill(n *node) {
	if n.fetches() {
		w.waiting--
	}
	n.dead = true
	n.closeSources()
	w.after(int(time.Second/stepTime), func() {
		w.tracker.Leave(n.id)
		for _, s := range slices.Clone(n.clients) {
			w.fail(s)
		}
	})
}

// apply closes and opens the simulated streams, and sends the requests, that the node's [picker.Picker]
// asks for.
func (w *world) apply(n *node) {
	fx := n.picker.Ready()
	for _, id := range fx.Closes {
		if s := n.streamFrom(w.node(id)); s != nil {
			s.close()
		}
	}
	for _, id := range fx.Opens {
		w.open(w.node(id), n)
	}
	for _, a := range fx.Asks {
		w.post(message{stream: n.streamFrom(w.node(a.Source)), kind: wire.KindPieceWanted, piece: a.Piece, among: a.Among})
	}
}

// got delivers to node n the answer to its request for a piece of the file.
func (w *world) got(n, from *node, piece int) {
	n.picker.Got(w.now(), from.id, piece)
	switch {
	case piece == wire.AnyPiece:
		return
	case n.have.Has(piece):
		w.duplicates++
		return
	}

	w.digest = (w.digest ^ uint64(w.step)<<40 ^ uint64(piece)<<24 ^ binary.LittleEndian.Uint64(n.id[:])) * 0x100000001b3
	n.have = n.picker.Have()
	for _, s := range n.clients {
		s.unannounced = true
		w.serve(s)
	}

	if n.picker.Done() {
		w.waiting--
		n.closeSources()
	}
	if from == w.origin && w.OriginLeaves {
		w.out.Add(piece)
		if w.out.Len() == w.pieces {
			w.kill(w.origin)
		}
	}
}

// Package vivaldisim evaluates network coordinates on a matrix of round-trip times. One [vivaldi.Node] for
// each row probes the others in rounds, and the resulting coordinates are compared with the matrix.
//
// In one round, each node makes one probe. Nodes also exchange hints in the probe's messages, and send
// coordinates to the peers that remember them. Scores count both probes and these messages.
//
// The package is pure, and a trial is repeatable from its seed. It models neither time within a round nor
// loss, and is not part of the pilot.
package vivaldisim

import (
	"math"
	"math/rand/v2"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/vivaldi"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// maxUpdates limits the number of peers to which a node sends its new coordinate in a round.
const maxUpdates = 16

// Options configure a simulation of network coordinates ([Trial]). With the zero value, all nodes of the
// matrix take part, are honest and have no site.
type Options struct {
	Seed uint64
	// Sites are the site labels of the nodes, or nil.
	Sites []string
	// Absent lists the nodes that take part only after [Trial.Join].
	Absent []int
	// Lie returns the network coordinate that a node reports for a peer, which may be the node itself, and
	// whether the node is dishonest. Dishonest nodes are left out of the accuracy scores. If Lie is nil,
	// all nodes are honest.
	Lie func(node int, about vivaldi.Peer) (claimed wire.Coordinate, liar bool)
	// AskerOnly makes only the probing node measure the round-trip time of a probe. Otherwise the probed
	// node also measures it, from its reply to the acknowledgement.
	AskerOnly bool
}

// A Score measures how accurately the simulated nodes' network coordinates predict round-trip times, after
// a round of probes.
type Score struct {
	Round   int     `json:"round"`
	Median  float64 `json:"median_relative_error"` // median relative error of the estimated round-trip time, over all pairs of nodes
	P90     float64 `json:"p90_relative_error"`
	Near    float64 `json:"near_fraction"` // fraction of nodes whose best measured neighbour has at most twice the round-trip time of the truly nearest node, plus 1 ms
	Probes  float64 `json:"probes"`        // mean number of probes that a node has sent per round
	Updates float64 `json:"updates"`       // mean number of times per round that a node has sent its coordinate to a peer without a probe
}

// A Trial is one simulation of network coordinates: a set of nodes and the matrix of round-trip times that
// they measure.
type Trial struct {
	opt     Options
	matrix  Matrix
	rand    *rand.Rand
	now     time.Time
	nodes   []*vivaldi.Node // nil for an absent node
	ids     []wire.NodeID
	index   map[wire.NodeID]int
	view    []wire.NodeID // IDs of all present nodes
	round   int
	probes  int
	updates int
}

// New starts a simulation of network coordinates for the nodes whose round-trip times are in m.
func New(m Matrix, o Options) *Trial {
	t := &Trial{opt: o, matrix: m, rand: rand.New(rand.NewPCG(o.Seed, 0x747269616c)), now: time.Unix(0, 0),
		nodes: make([]*vivaldi.Node, len(m)), ids: make([]wire.NodeID, len(m)), index: make(map[wire.NodeID]int)}
	for i := range m {
		for k := range t.ids[i] {
			t.ids[i][k] = byte(t.rand.Uint32())
		}
		t.index[t.ids[i]] = i
	}
	for i := range m {
		if !slices.Contains(o.Absent, i) {
			t.Join(i, wire.Coordinate{})
		}
	}
	return t
}

// Join adds node i, which was absent, to the simulation with the given initial network coordinate.
func (t *Trial) Join(i int, start wire.Coordinate) {
	o := vivaldi.Options{ID: t.ids[i], Start: start, Rand: rand.New(rand.NewPCG(t.opt.Seed, uint64(i)))}
	if t.opt.Sites != nil {
		o.Site = t.opt.Sites[i]
	}
	n, err := vivaldi.New(o)
	if err != nil {
		panic(err) // the caller passed an invalid starting coordinate
	}
	t.nodes[i] = n
	t.view = append(t.view, t.ids[i])
}

// Change replaces the round-trip times that the simulated nodes measure from now on. The new matrix must
// have the same size.
func (t *Trial) Change(m Matrix) { t.matrix = m }

// Node returns the simulated node i, or nil if it has not joined yet.
func (t *Trial) Node(i int) *vivaldi.Node { return t.nodes[i] }

// Peer returns the ID, site and network coordinate that node i reports for itself. The coordinate is false
// if Options.Lie makes the node dishonest.
func (t *Trial) Peer(i int) vivaldi.Peer {
	p := vivaldi.Peer{ID: t.ids[i], Coordinate: t.nodes[i].Coordinate()}
	if t.opt.Sites != nil {
		p.Site = t.opt.Sites[i]
	}
	p.Coordinate = t.claim(i, p)
	return p
}

// claim returns the coordinate that node i reports for a peer, which may be i itself.
func (t *Trial) claim(i int, about vivaldi.Peer) wire.Coordinate {
	if t.opt.Lie != nil {
		if c, liar := t.opt.Lie(i, about); liar {
			return c
		}
	}
	return about.Coordinate
}

func (t *Trial) hints(i int, to vivaldi.Peer) []vivaldi.Hint {
	hints := t.nodes[i].Hints(t.now, to)
	for k := range hints {
		hints[k].Peer.Coordinate = t.claim(i, hints[k].Peer)
	}
	return hints
}

// Round simulates one round, in which every node probes one peer and sends its changed coordinate to
// peers.
func (t *Trial) Round() {
	t.round++
	t.now = t.now.Add(vivaldi.DefaultInterval)
	for _, i := range t.rand.Perm(len(t.nodes)) {
		if t.nodes[i] == nil {
			continue
		}
		if id, ok := t.nodes[i].Next(t.now, t.view); ok {
			t.probes++
			t.probe(i, t.index[id])
		}
	}
	for i, n := range t.nodes {
		if n == nil {
			continue
		}
		for _, id := range n.TakeOutdated(maxUpdates) {
			t.updates++
			t.nodes[t.index[id]].ReceiveHints(t.now, t.ids[i], []vivaldi.Hint{{Peer: t.Peer(i)}})
		}
	}
}

// probe simulates node i measuring the round-trip time to node j, with a ping, a reply and an
// acknowledgement.
func (t *Trial) probe(i, j int) {
	asker := t.nodes[i]
	asked := t.nodes[j]
	rtt := t.matrix[i][j]
	if rtt == 0 {
		asker.Failed(t.ids[j])
		return
	}
	a := t.Peer(i)
	b := t.Peer(j)
	toAsked := t.hints(i, b)
	toAsker := t.hints(j, a)
	// Errors for invalid measurements are ignored: the simulation scores only the resulting coordinates.
	_ = asker.Observe(t.now, b, rtt)
	if !t.opt.AskerOnly {
		_ = asked.Observe(t.now, a, rtt)
	}
	asked.ReceiveHints(t.now, a.ID, toAsked)
	asker.ReceiveHints(t.now, b.ID, toAsker)
}

// Score measures how accurately the network coordinates of the present, honest nodes predict their
// round-trip times.
func (t *Trial) Score() Score {
	s := Score{Round: t.round}
	var errs []float64
	near := 0
	judged := 0

	for i := range t.nodes {
		if !t.isScored(i) {
			continue
		}
		me := t.nodes[i].Coordinate()
		var nearest time.Duration
		for j, rtt := range t.matrix[i] {
			if rtt == 0 || !t.isScored(j) {
				continue
			}
			errs = append(errs, math.Abs(float64(vivaldi.Distance(me, t.nodes[j].Coordinate())-rtt))/float64(rtt))
			if nearest == 0 || rtt < nearest {
				nearest = rtt
			}
		}

		if nearest == 0 {
			continue
		}
		judged++
		// The measured peers may include dishonest nodes, which are excluded from the scores.
		for _, b := range t.nodes[i].Best(vivaldi.MaxSamples) {
			if j := t.index[b.ID]; t.isScored(j) {
				if t.matrix[i][j] <= 2*nearest+time.Millisecond {
					near++
				}
				break
			}
		}
	}

	if len(errs) > 0 {
		slices.Sort(errs)
		s.Median = errs[len(errs)/2]
		s.P90 = errs[len(errs)*9/10]
	}
	if judged > 0 {
		s.Near = float64(near) / float64(judged)
	}
	if t.round > 0 {
		s.Probes = float64(t.probes) / float64(t.round*len(t.nodes))
		s.Updates = float64(t.updates) / float64(t.round*len(t.nodes))
	}
	return s
}

func (t *Trial) isScored(i int) bool {
	if t.nodes[i] == nil {
		return false
	}
	if t.opt.Lie != nil {
		_, liar := t.opt.Lie(i, vivaldi.Peer{ID: t.ids[i], Coordinate: t.nodes[i].Coordinate()})
		return !liar
	}
	return true
}

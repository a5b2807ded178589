package gossipsim

import "fmt"

// A Plan describes a whole gossip simulation: the nodes, the number of rounds, and the fraction of the
// nodes that dies halfway.
type Plan struct {
	Config
	Rounds int     // number of gossip rounds to simulate, from 1 to 100,000
	Kill   float64 // share of the nodes that die at once after half of the rounds
}

// A Result holds the measurements at the end of a simulation.
type Result struct {
	Seed  uint64 `json:"seed"`
	Nodes int    `json:"nodes"` // nodes alive at the end
	Degrees
	Components    int    `json:"components"`      // number of weakly connected components in the graph of which node knows which through gossip
	Strong        int    `json:"strong"`          // size of the largest strongly connected component
	DeadEntries   int    `json:"dead_entries"`    // entries in the live nodes' lists of known peers that refer to dead nodes at the end
	RoundsToClean int    `json:"rounds_to_clean"` // gossip rounds from the killing of nodes until no live node listed a dead one; 0 if none were killed, -1 if never
	Messages      uint64 `json:"messages"`
	Bytes         uint64 `json:"bytes"` // size of the messages on the wire
	Digest        string `json:"digest"`
}

// Run simulates a plan. It returns an error if a parameter is out of range.
func Run(p Plan) (Result, error) {
	if p.Rounds < 1 || p.Rounds > 100_000 {
		return Result{}, fmt.Errorf("the number of rounds must be from 1 to 100000, not %d", p.Rounds)
	}
	if !(p.Kill >= 0 && p.Kill <= 1) {
		return Result{}, fmt.Errorf("the fraction of nodes to kill must be from 0 to 1, not %v", p.Kill)
	}

	w, err := New(p.Config)
	if err != nil {
		return Result{}, err
	}

	clean := 0
	if p.Kill > 0 {
		w.Run(p.Rounds / 2)
		w.Kill(p.Kill)
		clean = w.Clean(p.Rounds - p.Rounds/2)
	} else {
		w.Run(p.Rounds)
	}

	r := Result{Seed: p.Seed, Nodes: w.Alive(), Degrees: w.Degrees(), DeadEntries: w.Dead(), RoundsToClean: clean,
		Digest: fmt.Sprintf("%016x", w.digest())}
	r.Components, r.Strong = w.Components()
	r.Messages, r.Bytes = w.Messages()
	return r, nil
}

// Clean simulates the given number of gossip rounds. It returns the first round after which no live node
// listed a dead one among its peers, or -1.
func (w *World) Clean(rounds int) int {
	clean := -1
	for i := range rounds {
		w.Run(1)
		if clean < 0 && w.Dead() == 0 {
			clean = i + 1
		}
	}
	return clean
}

// Alive returns how many nodes are alive.
func (w *World) Alive() (count int) {
	for _, n := range w.nodes {
		if n.alive {
			count++
		}
	}
	return count
}

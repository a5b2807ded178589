package gossipsim

import (
	"cmp"
	"math"

	"github.com/zorilla-grid/zorilla/overlay/gossip"
)

// Degrees summarises the in-degree of the live nodes: for each node, the number of other nodes that know
// it through gossip.
type Degrees struct {
	Mean   float64 `json:"in_degree_mean"`
	Stddev float64 `json:"in_degree_stddev"`
	Min    int     `json:"in_degree_min"`
	Max    int     `json:"in_degree_max"`
}

// InDegree returns, for each node by number, how many live nodes know it through gossip.
func (w *World) InDegree() []int {
	in := make([]int, len(w.nodes))
	w.edges(func(_, to *node) { in[to.index]++ })
	return in
}

// Degrees returns the mean, standard deviation and range of [World.InDegree] over the live nodes.
func (w *World) Degrees() Degrees {
	in := w.InDegree()
	d := Degrees{Min: math.MaxInt}
	var n, sum, squares float64
	for i, k := range in {
		if !w.nodes[i].alive {
			continue
		}
		n++
		sum += float64(k)
		squares += float64(k) * float64(k)
		d.Min = min(d.Min, k)
		d.Max = max(d.Max, k)
	}
	if n == 0 {
		return Degrees{}
	}
	d.Mean = sum / n
	d.Stddev = math.Sqrt(max(0, squares/n-d.Mean*d.Mean))
	return d
}

// edges calls f for every live node and every peer that it knows through gossip, in a fixed order.
func (w *World) edges(f func(from, to *node)) {
	for _, n := range w.nodes {
		if !n.alive {
			continue
		}
		for _, e := range n.Peers(w.k.Now()) {
			f(n, w.byID[e.Card.ID])
		}
	}
}

// Dead returns how many entries in the live nodes' lists of known peers refer to dead nodes.
func (w *World) Dead() (count int) {
	w.edges(func(_, to *node) {
		if !to.alive {
			count++
		}
	})
	return count
}

// Capture holds the fraction of attackers among the peers that honest nodes know through gossip.
type Capture struct {
	Mean   float64 // fraction of attackers among the known peers of all honest nodes together
	Worst  float64 // highest fraction of attackers among the known peers of one honest node
	Steady float64 // fraction of attackers in the attack-resistant halves of the honest nodes' lists of known peers
}

// Captured measures the fraction of attackers among the peers that honest nodes know through gossip.
func (w *World) Captured() (c Capture) {
	var bad, all, steadyBad, steadyAll float64
	for _, n := range w.nodes {
		if !n.alive || n.attacker != nil {
			continue
		}

		list := n.Peers(w.k.Now())
		var mine, steady float64
		for i, e := range list {
			if w.byID[e.Card.ID].attacker == nil {
				continue
			}
			mine++
			if i < w.steady() {
				steady++
			}
		}

		bad = bad + mine
		all = all + float64(len(list))
		steadyBad = steadyBad + steady
		steadyAll = steadyAll + float64(min(len(list), w.steady()))
		c.Worst = max(c.Worst, mine/max(1, float64(len(list))))
	}
	c.Mean = bad / max(1, all)
	c.Steady = steadyBad / max(1, steadyAll)
	return c
}

// steady returns the size of the attack-resistant half of a node's list of known peers.
func (w *World) steady() int { return cmp.Or(w.cfg.View, gossip.DefaultView) / 2 }

// Components returns the number of weakly connected components, and the size of the largest strongly
// connected component, in the graph of which live node knows which through gossip. Attackers are excluded.
func (w *World) Components() (weak, strong int) {
	out := make([][]int32, len(w.nodes))
	root := make([]int32, len(w.nodes))
	for i := range root {
		root[i] = int32(i)
	}

	find := func(i int32) int32 {
		for root[i] != i {
			root[i] = root[root[i]]
			i = root[i]
		}
		return i
	}

	w.edges(func(from, to *node) {
		if to.alive && from.attacker == nil && to.attacker == nil {
			out[from.index] = append(out[from.index], int32(to.index))
			root[find(int32(from.index))] = find(int32(to.index))
		}
	})

	var members []int32
	for i, n := range w.nodes {
		if n.alive && n.attacker == nil {
			members = append(members, int32(i))
			if find(int32(i)) == int32(i) {
				weak++
			}
		}
	}
	return weak, largest(members, out)
}

// largest returns the size of the largest strongly connected component, by
// Kosaraju's two searches.
func largest(members []int32, out [][]int32) int {
	in := make([][]int32, len(out))
	for from, list := range out {
		for _, to := range list {
			in[to] = append(in[to], int32(from))
		}
	}
	seen := make([]bool, len(out))
	var order []int32
	for _, m := range members {
		walk(m, out, seen, func(i int32) { order = append(order, i) })
	}
	clear(seen)
	most := 0
	for i := len(order) - 1; i >= 0; i-- {
		size := 0
		walk(order[i], in, seen, func(int32) { size++ })
		most = max(most, size)
	}
	return most
}

// walk does a depth-first search and calls done for each node in post-order.
func walk(from int32, edges [][]int32, seen []bool, done func(int32)) {
	if seen[from] {
		return
	}

	type step struct {
		at   int32
		next int
	}
	seen[from] = true
	for stack := []step{{from, 0}}; len(stack) > 0; {
		top := &stack[len(stack)-1]
		if top.next == len(edges[top.at]) {
			done(top.at)
			stack = stack[:len(stack)-1]
			continue
		}

		to := edges[top.at][top.next]
		top.next++
		if !seen[to] {
			seen[to] = true
			stack = append(stack, step{to, 0})
		}
	}
}

// Messages returns the number of messages sent, and their size on the wire in bytes. The size is estimated
// from a sample of one message in 64.
func (w *World) Messages() (count, bytes uint64) {
	if w.sampled == 0 {
		return 0, 0
	}
	return w.messages, uint64(float64(w.bytes) / float64(w.sampled) * float64(w.messages))
}

// Stats returns the gossip counters summed over all honest nodes.
func (w *World) Stats() (sum gossip.Stats) {
	for _, n := range w.nodes {
		if n.Sampler == nil || n.attacker != nil {
			continue
		}
		s := n.Stats()
		sum.Begun += s.Begun
		sum.Retried += s.Retried
		sum.Answered += s.Answered
		sum.Served += s.Served
		sum.Limited += s.Limited
		sum.Verified += s.Verified
		sum.Forged += s.Forged
		sum.Signed += s.Signed
	}
	return sum
}

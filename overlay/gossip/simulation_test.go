package gossip_test

import (
	"testing"

	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/overlay/gossip"
	"github.com/zorilla-grid/zorilla/overlay/sim/gossipsim"
)

// The tests in this file simulate gossip in sessions of hundreds of nodes. Their thresholds have a margin
// over the measured values, which grow with the size of the session.

// nodes is the default size of a simulated session.
var nodes = long.Amount(300, 1000)

func world(t *testing.T, cfg gossipsim.Config) *gossipsim.World {
	t.Helper()
	if testing.Short() {
		t.Skip("simulates hundreds of nodes")
	}
	t.Parallel()
	if cfg.Nodes == 0 {
		cfg.Nodes = nodes
	}
	if cfg.Seed == 0 {
		cfg.Seed = 1
	}
	w, err := gossipsim.New(cfg)
	if err != nil {
		t.Fatal(err)
	}
	return w
}

// wantConnected checks that the graph of views is weakly connected, and that its largest strongly
// connected component has at least strong nodes.
func wantConnected(t *testing.T, w *gossipsim.World, strong int) {
	t.Helper()
	weak, got := w.Components()
	t.Logf("%d components; %d of %d nodes are strongly connected", weak, got, w.Alive())
	if weak != 1 || got < strong {
		t.Errorf("%d components, %d strongly connected nodes; want 1 component and at least %d nodes", weak, got, strong)
	}
}

// wantBalanced checks the distribution of in-degrees.
func wantBalanced(t *testing.T, w *gossipsim.World, stddev float64, minDegree, most int) {
	t.Helper()
	d := w.Degrees()
	t.Logf("in-degree %+v", d)
	if d.Mean < gossip.DefaultView-2 || d.Stddev > stddev || d.Min < minDegree || d.Max > most {
		t.Errorf("in-degree %+v, want a mean of about %d, a deviation up to %v, %d to %d", d, gossip.DefaultView, stddev, minDegree, most)
	}
}

// All nodes start at once, and initially know only their hubs.
func TestInDegreesAreBalanced(t *testing.T) {
	w := world(t, gossipsim.Config{})
	w.Run(30)
	wantConnected(t, w, nodes*99/100)
	w.Run(50)
	wantConnected(t, w, nodes)
	wantBalanced(t, w, long.Amount(11.0, 16), 1, long.Amount(80, 120))
}

func TestHalfTheMessagesLost(t *testing.T) {
	w := world(t, gossipsim.Config{Loss: 0.5})
	w.Run(30)
	for range 3 {
		w.Run(10)
		wantConnected(t, w, nodes*99/100)
	}
	wantBalanced(t, w, long.Amount(19.0, 24), 0, long.Amount(120, 180))
}

// Four in five nodes can be reached only through their hubs.
func TestHiddenNodes(t *testing.T) {
	w := world(t, gossipsim.Config{Hidden: 0.8})
	w.Run(30)
	for range 2 {
		w.Run(10)
		wantConnected(t, w, nodes*99/100)
	}
	wantBalanced(t, w, long.Amount(13.0, 24), 1, long.Amount(80, 140))
}

// TestHalfOfNodesDie kills half of the nodes, including hubs. The others must remain connected, and remove the
// dead nodes when their entries expire.
func TestHalfOfNodesDie(t *testing.T) {
	w := world(t, gossipsim.Config{Hidden: 0.8, Loss: 0.1})
	w.Run(30)
	w.Kill(0.5)
	w.Run(1)
	wantConnected(t, w, nodes*47/100)
	const most = int(gossip.Expire/gossip.Period) + 1
	rounds := w.Clean(most)
	t.Logf("no dead entries after %d rounds", rounds+1)
	if rounds < 0 {
		t.Errorf("%d dead entries after %d rounds", w.Dead(), most)
	}
	wantConnected(t, w, nodes*49/100)
}

// TestJoin adds 100 nodes at once to a session of 500, and checks that they enter the views of others.
func TestJoin(t *testing.T) {
	w := world(t, gossipsim.Config{Nodes: 500, Hidden: 0.8})
	w.Run(40)
	first := w.Join(100)
	known := func(minDegree int) (count int) {
		for _, k := range w.InDegree()[first:] {
			if k >= minDegree {
				count++
			}
		}
		return count
	}
	w.Run(5)
	if n := known(1); n < 65 {
		t.Errorf("%d of 100 new nodes are in some view after 5 rounds, want at least 65", n)
	}
	w.Run(10)
	if n := known(1); n < 98 {
		t.Errorf("%d of 100 new nodes are in some view after 15 rounds, want at least 98", n)
	}
	w.Run(15)
	if n := known(gossip.DefaultView / 4); n < 90 {
		t.Errorf("%d of 100 new nodes are in %d views after 30 rounds, want at least 90", n, gossip.DefaultView/4)
	}
	t.Logf("after 30 rounds %d of 100 are in 4 views, %d in 8, %d in 16", known(4), known(8), known(16))
}

// One node in twenty is an attacker that starts forty exchanges in each round. Its exchanges and replies
// contain only the attackers' entries.
func TestFlood(t *testing.T) {
	w := world(t, gossipsim.Config{Attackers: 0.05, Attack: gossipsim.Flood})
	w.Run(40)
	c := w.Captured()
	t.Logf("captured %+v, %+v", c, w.Stats())
	limit := long.Amount(0.32, 0.45)
	if c.Mean > limit || c.Steady > 0.25 {
		t.Errorf("attackers have %+v of the views, want at most %v and 0.25 of the steady halves", c, limit)
	}
	wantConnected(t, w, nodes*93/100)
}

// TestForge is like TestFlood, but the attackers send entries of nodes that do not exist.
func TestForge(t *testing.T) {
	size := min(nodes, 600)
	w := world(t, gossipsim.Config{Nodes: size, Attackers: 0.05, Attack: gossipsim.Forge})
	w.Run(25)
	c := w.Captured()
	s := w.Stats()
	t.Logf("captured %+v, %+v", c, s)
	limit := long.Amount(0.2, 0.4)
	if c.Mean > limit {
		t.Errorf("attackers have %+v of the views, want at most %v", c, limit)
	}
	if s.Forged == 0 || s.Forged > s.Verified/4 {
		t.Errorf("%d of %d verifications are of forged cards, want some, and few", s.Forged, s.Verified)
	}
	wantConnected(t, w, size*90/100)
}

// A session merges again after a partition that lasted longer than the lifetime of entries.
func TestPartitionHeals(t *testing.T) {
	w := world(t, gossipsim.Config{Nodes: 200})
	w.Run(30)
	w.Split(func(i int) bool { return i%2 == 0 })
	w.Run(45)
	if weak, _ := w.Components(); weak < 2 {
		t.Fatalf("%d components during the partition, want at least 2", weak)
	}
	w.Split(nil)
	w.Run(10)
	wantConnected(t, w, 190)
}

func TestSameSeed(t *testing.T) {
	t.Parallel()
	run := func(seed uint64) gossipsim.Result {
		r, err := gossipsim.Run(gossipsim.Plan{Config: gossipsim.Config{Nodes: 100, Loss: 0.2, Hidden: 0.5, Attackers: 0.05, Seed: seed}, Rounds: 20, Kill: 0.3})
		if err != nil {
			t.Fatal(err)
		}
		return r
	}
	a := run(5)
	b := run(5)
	c := run(6)
	if a != b {
		t.Errorf("the same seed gave different results:\n%+v\n%+v", a, b)
	}
	if a.Digest == c.Digest {
		t.Errorf("different seeds gave the same digest %s", a.Digest)
	}
}

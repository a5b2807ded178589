package swarmsim

import (
	"math"
	"testing"
)

func run(t *testing.T, c Config) Result {
	t.Helper()
	r, err := Run(c)
	if err != nil {
		t.Fatalf("%+v: %v", c, err)
	}
	return r
}

func TestTimeIsNearLowerBound(t *testing.T) {
	for _, c := range []Config{
		{Nodes: 20, Sites: 5, Size: 32e6, WAN: 0.01},
		{Nodes: 60, Sites: 5, Size: 512e6, WAN: 1},
		{Nodes: 50, Sites: 50, Size: 512e6, WAN: 0.25},
		{Nodes: 12, Sites: 3, Size: 64e6, WAN: 0.25, AllIsolated: true},
		{Nodes: 20, Sites: 5, Size: 32e6, WAN: 0.01, Isolated: 1},
		{Nodes: 20, Sites: 5, Size: 32e6, WAN: 0.01, OriginLeaves: true},
	} {
		if testing.Short() && c.Size > 100e6 {
			continue
		}
		r := run(t, c)
		if r.Time < r.Bound || r.Time > 1.2*r.Bound || r.Copies < 0.999 || r.Copies > 1.05 || (!c.AllIsolated && r.OriginCopies > 1.05*float64(1+c.Isolated)) {
			t.Errorf("%+v: %+v", c, r)
		}
	}
}

func TestFaults(t *testing.T) {
	for seed := range uint64(10) {
		c := Config{Nodes: 40, Sites: 4, Size: 16e6, WAN: 0.05, Faults: true, Seed: seed}
		if seed == 0 { // a file large enough for several importers per site
			c.Size = 270e6
			c.WAN = 0.5
		}
		r := run(t, c)
		if r.Duplicates > 0.02 {
			t.Errorf("seed %d: %.1f%% of all pieces arrived twice, want at most 2%%", seed, 100*r.Duplicates)
		}
		if again := run(t, c); again != r {
			t.Errorf("seed %d gave different results: %+v and %+v", seed, r, again)
		}
	}
}

func TestFlowsShareLinksFairly(t *testing.T) {
	wide := &link{capacity: 10}
	narrow := &link{capacity: 2}
	slow := &flow{path: []*link{wide, narrow}, left: 100}
	fast := &flow{path: []*link{wide}, left: 100}
	advanceFlows(1, []*flow{slow, fast})
	if math.Abs(slow.left-98)+math.Abs(fast.left-92) > 1e-9 {
		t.Errorf("%v and %v bytes are left, want 98 and 92", slow.left, fast.left)
	}
}

package sim_test

import (
	"os"
	"strconv"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/pilot/sim"
)

func gang(t *testing.T, cfg sim.GangConfig) sim.Gang {
	t.Helper()
	g, err := sim.RunGang(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%+v", g)
	if len(g.Violations) > 0 {
		t.Errorf("violations: %v", g.Violations)
	}
	return g
}

// A gang finds slots that are near each other. It needs little more than one claim and one grant per
// worker.
func TestGang(t *testing.T) {
	t.Parallel()
	g := gang(t, sim.GangConfig{Nodes: 360, Sites: 12, Free: 60, Want: 16, Seed: 1})
	if limit := 16*2 + 16 + 2; g.Granted != 16 || g.Messages > limit || g.Ratio > 1.25 || g.Seconds > 3 {
		t.Errorf("want 16 workers granted within 3 s with at most %d messages, and a mean round-trip time of at most 1.25 times the best", limit)
	}
	blind := gang(t, sim.GangConfig{Nodes: 360, Sites: 12, Free: 60, Want: 16, Seed: 1, Blind: true})
	if blind.Granted != 16 || blind.Fanout < 3*g.Fanout {
		t.Errorf("ring search: %d granted with a fanout of %d, against %d with tables; want 16, and at least three times the fanout", blind.Granted, blind.Fanout, g.Fanout)
	}
}

// Gangs that together need four times the available slots all run, in turn and with little idle time.
func TestGangs(t *testing.T) {
	t.Parallel()
	g, err := sim.RunGangs(sim.GangsConfig{Nodes: 50, Sites: 5, Jobs: 10, Want: 20, Seed: 1})
	if err != nil {
		t.Fatal(err)
	}
	if g.Stuck > 0 || g.Lost > 0 || g.Ratio > 1.2 || len(g.Violations) > 0 {
		t.Errorf("%+v", g)
	}
}

// TestGangNumbers checks the performance targets, with one seed or as many as ZORILLA_GANG_SEEDS specifies.
// Each seed takes a minute or more.
func TestGangNumbers(t *testing.T) {
	long.Require(t)
	seeds, _ := strconv.ParseUint(os.Getenv("ZORILLA_GANG_SEEDS"), 10, 32)
	for seed := uint64(1); seed <= max(seeds, 1); seed++ {
		if g := gang(t, sim.GangConfig{Nodes: 10_000, Free: 200, Want: 64, Seed: seed}); g.Granted != 64 || g.Messages > 250 || g.Ratio > 1.1 {
			t.Errorf("seed %d: %d granted, %d messages, %.3f times the best", seed, g.Granted, g.Messages, g.Ratio)
		}
		g, err := sim.RunGangs(sim.GangsConfig{Nodes: 1000, Jobs: 40, Want: 100, Seed: seed})
		if err != nil {
			t.Fatal(err)
		}
		if g.Stuck > 0 || g.Ratio > 1.2 {
			t.Errorf("seed %d: %+v", seed, g)
		}
	}
}

func TestGangConfig(t *testing.T) {
	for _, cfg := range []sim.GangConfig{{}, {Nodes: 10, Want: 11}, {Nodes: 10, Free: 11, Want: 1}, {Nodes: 10, Sites: 11, Want: 1},
		{Nodes: 10, Sites: 3, Want: 1, RTT: make([][]time.Duration, 2)}} {
		if _, err := sim.RunGang(cfg); err == nil {
			t.Errorf("RunGang(%+v) succeeded, want an error", cfg)
		}
	}
	for _, cfg := range []sim.GangsConfig{{Nodes: 10, Want: 1}, {Nodes: 10, Want: 1, Jobs: 11}, {Nodes: 10, Want: 1, Jobs: 1, Runs: 1}} {
		if _, err := sim.RunGangs(cfg); err == nil {
			t.Errorf("RunGangs(%+v) succeeded, want an error", cfg)
		}
	}
}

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
}

// meanRatio runs a gang experiment with several seeds. It returns the workers' mean round-trip time over the
// best possible, averaged over the seeds.
func meanRatio(t *testing.T, cfg sim.GangConfig) float64 {
	t.Helper()
	seeds := long.Amount(2, 10)
	sum := 0.0
	for seed := range seeds {
		cfg.Seed = uint64(seed + 1)
		g := gang(t, cfg)
		if g.Granted != cfg.Want {
			t.Fatalf("seed %d: %d of %d workers were granted", cfg.Seed, g.Granted, cfg.Want)
		}
		sum += g.Ratio
	}
	return sum / float64(seeds)
}

// Five seconds into a session of eight sites, the launcher or a hub knows the measured distances between
// them, and needs no coordinates.
func TestNearAtEightSites(t *testing.T) {
	t.Parallel()
	for _, away := range []bool{false, true} {
		for _, without := range []bool{false, true} {
			cfg := sim.GangConfig{Nodes: 64, Sites: 8, Free: 32, Want: 12, Age: 5 * time.Second, Away: away, NoCoordinates: without}
			if ratio := meanRatio(t, cfg); ratio > 1.2 {
				t.Errorf("launcher away %v, without coordinates %v: %.2f times the best, want at most 1.2", away, without, ratio)
			}
		}
	}
}

// Among forty sites most distances are not measured. Five seconds into the session, coordinates estimate them.
func TestNearAtFortySites(t *testing.T) {
	t.Parallel()
	cfg := sim.GangConfig{Nodes: 80, Sites: 40, Free: 60, Want: 12, Age: 5 * time.Second}
	with := meanRatio(t, cfg)
	if with > 1.5 {
		t.Errorf("%.2f times the best, want at most 1.5", with)
	}

	cfg.NoCoordinates = true
	if without := meanRatio(t, cfg); without < 1.25*with {
		t.Errorf("%.2f times the best without coordinates and %.2f with them, want at least a quarter more without", without, with)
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
		for _, age := range []time.Duration{5 * time.Second, 10 * time.Minute} {
			if g := gang(t, sim.GangConfig{Nodes: 10_000, Free: 200, Want: 64, Age: age, Seed: seed}); g.Granted != 64 || g.Messages > 250 || g.Ratio > 1.1 {
				t.Errorf("seed %d at %v: %d granted, %d messages, %.3f times the best", seed, age, g.Granted, g.Messages, g.Ratio)
			}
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

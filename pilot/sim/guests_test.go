package sim_test

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/pilot/sim"
)

func runGuests(t *testing.T, cfg sim.GuestsConfig) sim.Guests {
	t.Helper()
	g, err := sim.RunGuests(cfg)
	if err != nil {
		t.Fatal(err)
	}
	t.Logf("%+v", g)
	if len(g.Violations) > 0 || g.Done != cfg.Tasks || g.Outcome != "ok" {
		t.Errorf("%d of %d tasks done, outcome %q, violations %q", g.Done, cfg.Tasks, g.Outcome, g.Violations)
	}
	if g.Left == 0 || g.Vanished == 0 || g.Slept == 0 {
		t.Errorf("%d guests left, %d vanished and %d slept, want some of each", g.Left, g.Vanished, g.Slept)
	}
	return g
}

// Guests that come and go finish each task exactly once, and waste little of their time.
func TestGuestsAreEfficient(t *testing.T) {
	t.Parallel()
	guests := long.Amount(10, 1000)
	tasks := long.Amount(1500, 100_000)
	g := runGuests(t, sim.GuestsConfig{Guests: guests, Cores: 2, Tasks: tasks, Took: 30 * time.Second, Stay: 10 * time.Minute, Seed: 1})
	if g.Efficiency < 0.9 {
		t.Errorf("efficiency is %.1f %%, want at least 90 %%", 100*g.Efficiency)
	}
}

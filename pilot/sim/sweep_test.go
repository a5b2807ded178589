package sim_test

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/testbed/long"
	"github.com/zorilla-grid/zorilla/pilot/sim"
)

func runSweep(t *testing.T, cfg sim.SweepConfig) sim.Sweep {
	t.Helper()
	began := time.Now()
	s, err := sim.RunSweep(cfg, func() time.Duration { return time.Since(began) })
	if err != nil {
		t.Fatal(err)
	}
	for _, v := range s.Violations {
		t.Errorf("seed %d: %s", cfg.Seed, v)
	}
	if s.Done != cfg.Tasks {
		t.Errorf("seed %d: %d of %d tasks done, %s", cfg.Seed, s.Done, cfg.Tasks, s.Outcome)
	}
	return s
}

// With one-second tasks and a round-trip time of 100 ms, a sweep keeps its slots busy and needs few
// messages.
func TestSweepKeepsSlotsBusy(t *testing.T) {
	t.Parallel()
	s := runSweep(t, sim.SweepConfig{Tasks: 30_000, Slots: 600, Seed: 1})
	if s.Runs != s.Tasks || s.Outcome != "ok" || s.MaxConcurrent > s.Slots {
		t.Errorf("%d tasks ran, %d at once: %s", s.Runs, s.MaxConcurrent, s.Outcome)
	}
	if s.Busy < 0.95 || s.Each > 0.2 {
		t.Errorf("slots were busy %.1f %% of the time, want at least 95 %%; %.3f messages per task, want at most 0.2", 100*s.Busy, s.Each)
	}
}

// Every task of a sweep is done exactly once, despite faults.
func TestSweepUnderFaults(t *testing.T) {
	t.Parallel()
	for seed := range long.Amount[uint64](5, 60) {
		s := runSweep(t, sim.SweepConfig{Tasks: 2000, Slots: 100, Cores: 8, Took: 3 * time.Second, Fails: 0.01 * float64(seed%2), Seed: seed, Faults: true})
		if want := []string{"ok", "app"}[seed%2]; s.Outcome != want {
			t.Errorf("seed %d: %s, want %s", seed, s.Outcome, want)
		}
	}
}

// The pilots of a sweep continue while the launcher sleeps, and their results count.
func TestSweepWhileLauncherSleeps(t *testing.T) {
	t.Parallel()
	s := runSweep(t, sim.SweepConfig{Tasks: 6000, Slots: 50, Cores: 8, Took: 10 * time.Second, Away: 15 * time.Minute, Seed: 1})
	if s.Runs > s.Tasks || s.Busy < 0.9 {
		t.Errorf("%d tasks ran, slots were busy %.1f %% of %.0f s", s.Runs, 100*s.Busy, s.Seconds)
	}
}

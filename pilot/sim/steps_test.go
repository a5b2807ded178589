package sim_test

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/pilot/sim"
)

// The control traffic of the launcher and the hubs grows at most linearly with the number of pilots.
func TestStepsGrowLinearly(t *testing.T) {
	t.Parallel()
	const few, factor, tolerance = 6, 4, 1.5
	run := func(pilots int) map[string]sim.Step {
		cfg := sim.StepsConfig{Idle: 10 * time.Second, Tasks: 8 * pilots, Took: time.Second, Seed: 1}
		for _, name := range []string{"a", "b", "c", "d"} {
			cfg.Sites = append(cfg.Sites, sim.Site{Name: name, Pilots: pilots, Slots: 1, RTT: 20 * time.Millisecond})
		}
		s, err := sim.RunSteps(cfg)
		if err != nil {
			t.Fatal(err)
		}
		return map[string]sim.Step{"join": s.Join, "idle": s.Idle, "sweep": s.Sweep, "job": s.Job, "exit": s.Exit}
	}
	small := run(few)
	for name, step := range run(factor * few) {
		got := step.LauncherBytes + step.HubBytes
		base := small[name].LauncherBytes + small[name].HubBytes
		if base == 0 || float64(got) > tolerance*factor*float64(base) {
			t.Errorf("%s: %d bytes, and %d with %d times as many pilots: %v", name, base, got, factor, step.Kinds)
		}
	}
}

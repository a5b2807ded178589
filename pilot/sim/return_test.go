package sim

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// A pilot is declared dead while its worker runs, and then returns. No other slot is free, so the next
// attempt needs the slot that the old attempt holds.
func TestPilotComesBack(t *testing.T) {
	t.Parallel()
	for _, away := range []time.Duration{20 * time.Second, 45 * time.Second} {
		a := site{Name: "a", Hubs: 1, Reach: closed, Behind: -1, LAN: sessionLAN, Groups: []group{{Count: 3, Offer: offer(1), Reach: closed}}}
		w := newWorld(worldConfig{Seed: 1, Alone: time.Hour, Layout: layout{Sites: []site{a}, LauncherRTT: []time.Duration{time.Millisecond}, WAN: [][]time.Duration{{0}}}})
		w.build(time.Second)
		w.k.Run(mono.At(sessionStart))
		j := w.submit(job.Spec{ID: w.jobID(), Want: 3, Lease: nodeLease, Alone: time.Hour, Program: wire.Program{Argv: []string{"app"}}}, time.Hour)
		w.k.Run(w.k.Now().Add(40 * time.Second))
		w.cutSpot(w.pilots()[0].spot, away)
		w.k.Run(w.k.Now().Add(2 * time.Minute))
		if starts := len(j.started); starts != 4 || len(w.violations) > 0 {
			t.Errorf("disconnected for %v: %d starts, want 4; violations: %q", away, starts, w.violations)
		}
	}
}

// A sweep's only pilot is disconnected, perhaps for so long that the job forgets it. It must get tasks again
// when it returns.
func TestPilotComesBackToSweep(t *testing.T) {
	t.Parallel()
	for _, away := range []time.Duration{5 * time.Second, 20 * time.Second, 45 * time.Second, 2 * time.Minute, 5 * time.Minute} {
		a := site{Name: "a", Hubs: 1, Reach: closed, Behind: -1, LAN: sessionLAN, Groups: []group{{Count: 1, Offer: offer(1), Reach: closed}}}
		w := newWorld(worldConfig{Seed: 1, Lease: time.Hour, Layout: layout{Sites: []site{a}, LauncherRTT: []time.Duration{time.Millisecond}, WAN: [][]time.Duration{{0}}}})
		w.build(time.Second)
		w.k.Run(mono.At(sessionStart))
		spec := job.Spec{ID: w.jobID(), Want: 1, Lease: 30 * time.Second, Sweep: &sweep.Spec{Tasks: 100}, Program: wire.Program{Argv: []string{"app"}, Table: "tasks"}}
		j := w.submit(spec, time.Second)
		w.k.Run(w.k.Now().Add(10 * time.Second))
		w.cutSpot(w.launcher().spot, away)
		w.k.Run(w.k.Now().Add(away).Add(5 * time.Minute))
		if !j.ended || j.sweep.runs < spec.Sweep.Tasks || len(w.violations) > 0 {
			t.Errorf("disconnected for %v: ended is %v after %d tasks; violations: %q", away, j.ended, j.sweep.runs, w.violations)
		}
	}
}

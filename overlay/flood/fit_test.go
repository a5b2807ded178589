package flood_test

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/flood"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// TestFitRespectsTimeLeft checks that a slot counts only for workers that finish before its pilot exits. If
// either time is unknown, the slot counts for all workers.
func TestFitRespectsTimeLeft(t *testing.T) {
	t.Parallel()
	offer := wire.Offer{Slots: 4, Cores: 4}
	table := &wire.Table{Hub: wire.NodeID{1}, Seq: 1, Pilots: 6, Classes: []wire.Class{
		{Offer: offer, Pilots: 1, Slots: 1},
		{Offer: offer, Pilots: 2, Slots: 2, Left: time.Hour},
		{Offer: offer, Pilots: 3, Slots: 4, Left: time.Minute}}}
	for needed, want := range map[time.Duration]int{0: 7, time.Second: 7, time.Minute: 7, 2 * time.Minute: 3, time.Hour: 3, time.Hour + 1: 1} {
		if got := flood.Fit(table, &wire.Requirements{Walltime: needed}); got != want {
			t.Errorf("Fit with walltime %v = %d, want %d", needed, got, want)
		}
	}
}

// TestRoundTimeLeft checks that the rounded time is never too high, is not much too low, and rarely changes.
func TestRoundTimeLeft(t *testing.T) {
	t.Parallel()
	if got := flood.RoundTimeLeft(0); got != 0 {
		t.Errorf("RoundTimeLeft(0) = %v, want 0", got)
	}
	changes := 0
	last := time.Duration(0)
	for left := 24 * time.Hour; left > 0; left -= time.Second {
		got := flood.RoundTimeLeft(left)
		if got > left || 3*got < 2*left-3*time.Second {
			t.Fatalf("RoundTimeLeft(%v) = %v, want between two thirds of the argument and the argument", left, got)
		}
		if got != last {
			changes = changes + 1
			last = got
		}
	}
	if changes > 40 {
		t.Errorf("the rounded time changed %d times in a day, want at most 40", changes)
	}
	if got := flood.RoundTimeLeft(1); got != time.Second {
		t.Errorf("RoundTimeLeft(1ns) = %v, want 1s, because 0 means no limit", got)
	}
}

package pace_test

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/gat/x/pace"
)

func TestDelayGrowsUntilProgress(t *testing.T) {
	var p pace.Pace
	now := mono.At(time.Hour)
	for i, want := range []time.Duration{0, 2, 4, 8, 16, 32, 64, 128, 256, 512, 600, 600} {
		started := now
		now = now.Add(time.Second)
		p.Setback(now, started)
		p.Setback(now, started) // another pilot in the same accident

		delay := max(0, p.ResumeAt().Sub(now))
		if delay != want*time.Second {
			t.Errorf("the delay after setback %d is %v, want %v", i+1, delay, want*time.Second)
		}
		now = now.Add(delay)
	}

	p.Progress()
	if p.ResumeAt() != 0 {
		t.Error("pilots still wait after progress")
	}
}

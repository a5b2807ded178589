package hub

import (
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/hub/internal/grow"
)

// The launcher goes offline while its only pilot waits in the queue. A hub that manages the sweep keeps
// that pilot beyond the launcher's lease, and cancels it when the sweep no longer has a manager.
func TestQueuedPilotAfterLease(t *testing.T) {
	const night = 8 * time.Hour
	for _, c := range []struct {
		name         string
		managesUntil mono.Instant
		wantCancel   mono.Instant // 0 means never
	}{
		{"manages all night", mono.At(night), 0},
		{"manages for less than the lease", mono.At(core.DefaultLease / 2), mono.At(core.DefaultLease)},
		{"manages for an hour", mono.At(time.Hour), mono.At(time.Hour)},
		{"never manages", 0, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			order := wire.GrowOrder{Seq: 1, Workers: 1, Away: time.Minute, Interval: time.Minute, TTL: night, Jobs: []string{"7"}}
			g := &grower{lease: core.DefaultLease, growth: grow.New(0, order)}

			var cancelled mono.Instant
			for now := mono.Instant(0); now < mono.At(night) && cancelled == 0; now = now.Add(maxGrowPoll) {
				v := grow.View{Now: now, Quiet: now.Elapsed(), Work: true, Manages: now < c.managesUntil}
				if !g.applyLease(&v) {
					continue
				}

				switch step := g.growth.Next(v); {
				case slices.Contains(step.Cancel, "7"):
					cancelled = now
				case len(step.Status) > 0:
					g.growth.Record(now, step, "7 queued\n", nil)
				}
			}
			if cancelled != c.wantCancel {
				t.Errorf("the pilot was cancelled after %v, want %v (0 means never)", cancelled, c.wantCancel)
			}
		})
	}
}

package sim

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Hubs exchange many probes and coordinates in the first seconds of a session, and few afterwards.
func TestProbesBecomeRare(t *testing.T) {
	t.Parallel()
	const sites, from, until = 16, 10 * time.Second, 40 * time.Second
	w := gangWorld(worldConfig{Seed: 1}, sites, sites, nil)
	w.bootHubs()
	w.k.Run(from)

	received := 0
	w.onSend = func(_, to *node, m wire.Message) {
		switch m.(type) {
		case *wire.Probe, *wire.ProbeReply, *wire.Placed:
			if to.spot.role == wire.RoleHub {
				received++
			}
		}
	}
	w.k.Run(until)

	if rate := float64(received) / sites / (until - from).Seconds(); rate == 0 || rate > 2 {
		t.Errorf("a hub receives %.1f probes and coordinates a second, want some, and at most 2", rate)
	}
}

package sim

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// Hubs exchange many probes and coordinates in the first seconds of a session, and few afterwards.
func TestProbesBecomeRare(t *testing.T) {
	t.Parallel()
	const sites, from, until = 16, 10 * time.Second, 40 * time.Second
	w := gangWorld(worldConfig{Seed: 1}, sites, sites, nil)
	w.bootHubs()
	w.k.Run(mono.At(from))

	received := 0
	w.onSend = func(_, to *node, m wire.Message) {
		switch m.(type) {
		case *wire.Probe, *wire.ProbeReply, *wire.Placed:
			if to.spot.role == wire.RoleHub {
				received++
			}
		}
	}
	w.k.Run(mono.At(until))

	if rate := float64(received) / sites / (until - from).Seconds(); rate == 0 || rate > 2 {
		t.Errorf("a hub receives %.1f probes and coordinates a second, want some, and at most 2", rate)
	}
}

// Five seconds into a session, a pilot that searches for slots learns the measured distances between all eight
// sites from its hub. That includes the sites without free slots, where its job may have workers.
func TestPilotLearnsDistances(t *testing.T) {
	t.Parallel()
	const sites = 8
	w := gangWorld(worldConfig{Seed: 1}, sites, sites, nil)
	w.bootHubs()
	w.k.Run(mono.At(hubsStart))
	w.bootPilots(func(s *spot) bool { return s.site.index%2 == 0 })
	w.k.Run(mono.At(MinGangAge))

	measured := 0
	w.onSend = func(_, _ *node, m wire.Message) {
		found, ok := m.(*wire.Found)
		if !ok {
			return
		}
		for _, r := range found.Rows {
			for _, l := range r.Links {
				if l.RTT > 0 && w.byID[l.ID].spot.role == wire.RoleHub {
					measured++
				}
			}
		}
	}
	pilot := w.pilots()[0]
	w.send(pilot, core.Send{To: pilot.spot.site.hubs[0].node.id, Msg: &wire.Find{Seq: 1}})
	w.k.Run(mono.At(MinGangAge + time.Second))

	if want := sites * (sites - 1); measured != want {
		t.Errorf("the answer has %d measured links between hubs, want %d", measured, want)
	}
}

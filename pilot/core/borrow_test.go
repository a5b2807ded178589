package core_test

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/member"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// TestBusyHost advertises a job for 8 workers to a pilot with 4 slots, and grants every claim.
func TestBusyHost(t *testing.T) {
	t.Parallel()
	tests := []struct {
		name        string
		busy        uint32
		needs       wire.Requirements
		wait        time.Duration
		normal, low int // workers that start at each priority
	}{
		{name: "idle host", wait: time.Minute, normal: 4},
		{name: "one free slot", busy: 3, wait: time.Minute, normal: 1},
		{name: "free hosts claim first", busy: 4, wait: time.Second},
		{name: "no free slot", busy: 4, wait: time.Minute, low: 1},
		{name: "worker larger than the free slots", busy: 2, needs: wire.Requirements{Cores: 3}, wait: time.Minute, low: 1},
		{name: "worker larger than the host", busy: 4, needs: wire.Requirements{Cores: 5}, wait: time.Minute},
		{name: "gang waits longer", busy: 4, needs: wire.Requirements{Gang: 3}, wait: 5 * time.Second},
		{name: "gang", busy: 4, needs: wire.Requirements{Gang: 3}, wait: time.Minute, low: 3},
		{name: "this site", needs: wire.Requirements{Sites: []string{"a", "b"}}, wait: time.Minute, normal: 4},
		{name: "another site", busy: 2, needs: wire.Requirements{Sites: []string{"b"}}, wait: time.Minute},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			launcher := wire.Peer{ID: nodeID("l"), Role: wire.RoleLauncher, Site: "home"}
			own := member.Config{ID: nodeID("p"), Role: wire.RolePilot, Site: "a", Offer: wire.Offer{Slots: 4, Busy: tt.busy}}
			n := linkedNode(t, core.Config{Borrow: true, Idle: time.Hour, Config: own}, launcher)
			job := jobID("j")
			n.Receive(mono.At(time.Second), launcher.ID, signed(&wire.Advert{Job: job, Epoch: 1, Seq: 1, Primary: launcher.ID, Open: 8, Needs: tt.needs, Lease: time.Hour}))
			var rank uint32
			var normal, low int
			for now := mono.At(time.Second); now <= mono.At(time.Second+tt.wait); now = now.Add(time.Second) {
				n.Occupy(now, int(tt.busy), 0)
				fx := n.Ready()
				for _, start := range fx.Starts {
					if start.LowPriority {
						low++
					} else {
						normal++
					}
				}
				for _, send := range fx.Sends {
					claim, ok := send.Msg.(*wire.Claim)
					if !ok {
						continue
					}
					grant := &wire.Grant{Job: job, Epoch: 1, Seq: claim.Seq, Lease: time.Hour, Size: 8, Program: wire.Program{Argv: []string{"app"}}}
					for range claim.Workers {
						grant.Workers = append(grant.Workers, wire.Attempt{Rank: rank, Attempt: 1})
						rank++
					}
					n.Receive(now, launcher.ID, grant)
				}
			}
			if normal != tt.normal || low != tt.low {
				t.Errorf("%d workers at normal and %d at low priority, want %d and %d", normal, low, tt.normal, tt.low)
			}
		})
	}
}

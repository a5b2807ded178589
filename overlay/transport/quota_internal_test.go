package transport

import (
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A neighbour gets no more streams by naming other sources than its role allows, and takes none from other neighbours.
func TestStreamQuotas(t *testing.T) {
	const quota = 2
	for _, c := range []struct {
		name    string
		role    wire.Role
		kind    wire.StreamKind
		sources int
		want    wire.LimitReached
	}{
		{"pilot", wire.RolePilot, wire.StreamSwarm, 1, wire.LimitReached{Limit: wire.LimitStreams, Max: quota}},
		{"pilot with forged sources", wire.RolePilot, wire.StreamOutput, 100, wire.LimitReached{Limit: wire.LimitResultStreams, Max: quota}},
		{"programs", wire.RolePilot, wire.StreamNetwork, 1, wire.LimitReached{Limit: wire.LimitProgramStreams, Max: programFactor * quota}},
		{"one pilot behind a hub", wire.RoleHub, wire.StreamSwarm, 1, wire.LimitReached{Limit: wire.LimitStreams, Max: quota}},
		{"many pilots behind a hub", wire.RoleHub, wire.StreamSwarm, 100, wire.LimitReached{Limit: wire.LimitRelayedStreams, Max: relayFactor * quota}},
	} {
		t.Run(c.name, func(t *testing.T) {
			q := streamQuotas{maxStreams: quota, open: make(map[account]int)}
			var releases []func()
			take := func(neighbour byte, kind wire.StreamKind) *wire.LimitReached {
				o := &wire.Open{Stream: kind, Src: wire.NodeID{byte(len(releases) % c.sources)}}
				release, full := q.take(Peer{ID: wire.NodeID{0, neighbour}, Role: c.role}, o)
				if full == nil {
					releases = append(releases, release)
				}
				return full
			}

			for i := range c.want.Max {
				if full := take(1, c.kind); full != nil {
					t.Fatalf("stream %d was refused: %+v", i, full)
				}
			}
			if full := take(1, c.kind); full == nil || *full != c.want {
				t.Errorf("a stream beyond the quota: got %+v, want %+v", full, c.want)
			}
			if take(2, c.kind) != nil || take(1, wire.StreamLink) != nil {
				t.Error("another neighbour or a control link was refused")
			}

			for _, release := range releases {
				release()
			}
			if len(q.open) > 0 {
				t.Errorf("%d accounts remain", len(q.open))
			}
		})
	}
}

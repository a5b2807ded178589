package hub

import (
	"context"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/hostile"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
	"github.com/zorilla-grid/zorilla/staging"
)

func TestNoCachedPackagesWithoutGrant(t *testing.T) {
	peer := hostile.NewLauncher(t)
	a := agent.New(system.Real{}, nil, nil)
	go a.Run(t.Context(), peer.Victim, agent.Member(system.Real{}, peer.Identity))
	t.Cleanup(func() { <-a.Done() })

	want := wire.PackagesWanted{Job: wire.JobID{1}}
	m := newCaches(a, nil, nil)
	m.jobs[want.Job] = &jobCache{lease: &lease{ctx: t.Context()}, packages: []Packages{{Wanted: want, Set: staging.Name{Root: wire.Digest{1}}}}}

	for _, role := range []wire.Role{wire.RolePilot, wire.RoleHub, wire.RoleLauncher} {
		got, err := m.packagesFor(t.Context(), transport.Peer{ID: peer.ID, Role: role}, &want)
		if err == nil || !got.Root.IsZero() {
			t.Errorf("reply to a %v: got %+v, want a refusal", role, got)
		}
	}
}

// A cached set is offered even while another one is downloading, but not after its eviction.
func TestCachedPackagesUntilEviction(t *testing.T) {
	ctx, evict := context.WithCancel(t.Context())
	want := wire.PackagesWanted{Layer: wire.Digest{1}}
	s := &jobCache{lease: &lease{ctx: ctx}, packages: []Packages{{Wanted: want}}}
	s.download.Store(&download{want: wire.PackagesWanted{Layer: wire.Digest{2}}})
	if _, err := s.packagesFor(&want); err != nil {
		t.Error(err)
	}

	evict()
	if _, err := s.packagesFor(&want); err == nil {
		t.Error("an evicted set is still offered")
	}
}

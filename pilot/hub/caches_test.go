package hub

import (
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/hostile"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
	"github.com/zorilla-grid/zorilla/staging"
)

func TestNoCachedPackagesWithoutGrant(t *testing.T) {
	peer, a := hostile.NewLauncher(t), agent.New(system.Real{}, nil, nil)
	go a.Run(t.Context(), peer.Victim, agent.Member(system.Real{}, peer.Identity))
	t.Cleanup(func() { <-a.Done() })

	want := wire.PackagesWanted{Job: wire.JobID{1}}
	m := newCaches(a, nil, nil)
	m.jobs[want.Job] = &sweepCache{packages: []Packages{{Wanted: want, Set: staging.Name{Root: wire.Digest{1}}}}}

	for _, role := range []wire.Role{wire.RolePilot, wire.RoleHub, wire.RoleLauncher} {
		got := m.servePackages(t.Context(), transport.Peer{ID: peer.ID, Role: role}, &want)
		if got == nil || !got.Root.IsZero() {
			t.Errorf("reply to a %v: got %+v, want a refusal", role, got)
		}
	}
}

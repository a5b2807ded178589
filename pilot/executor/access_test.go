package executor

import (
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/access"
)

// Every member may open the stream. A hub must not reach the workers of other sites through it.
func TestOnlyLaunchersOpenShellsAndPorts(t *testing.T) {
	for _, role := range []wire.Role{wire.RolePilot, wire.RoleHub, wire.RoleLauncher} {
		for _, op := range []access.Op{access.Dial, access.Shell} {
			got := new(Executor).isAuthorized(t.Context(), transport.Peer{Role: role}, access.Request{Op: op})
			if want := role == wire.RoleLauncher; got != want {
				t.Errorf("operation %v for a %v: authorized = %t, want %t", op, role, got, want)
			}
		}
	}
}

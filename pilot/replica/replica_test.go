package replica

import (
	"errors"
	"path/filepath"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
)

func TestStrangers(t *testing.T) {
	n := New(filepath.Join(t.TempDir(), "chunks"))
	held := n.Hold(n.Store.New()).Ticket
	if _, err := n.lookup(wire.JobID{1}); !errors.Is(err, staging.ErrNotHeld) {
		t.Errorf("without the ticket: %v", err)
	}
	for _, role := range []wire.Role{wire.RolePilot, wire.RoleHub, wire.RoleLauncher} {
		var from transport.Peer
		from.Role = role
		_, err := n.Orders(t.Context(), from, &wire.Replicate{Drop: []wire.Ticket{held}})
		if dropped := n.Held(held) == nil; dropped != (role == wire.RoleLauncher) || dropped != (err == nil) {
			t.Errorf("order of a %v: dropped %v, error %v", role, dropped, err)
		}
	}
}

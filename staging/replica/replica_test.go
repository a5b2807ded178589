package replica

import (
	"crypto/rand"
	"errors"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/snapshot"
)

func TestStrangers(t *testing.T) {
	n := New(filepath.Join(t.TempDir(), "chunks"))
	held := n.Hold(snapshot.New(n.Store)).Ticket
	if _, err := n.lookup(wire.JobID{1}); !errors.Is(err, staging.ErrNotHeld) {
		t.Errorf("lookup with a wrong ticket: got %v, want ErrNotHeld", err)
	}
	for _, role := range []wire.Role{wire.RolePilot, wire.RoleHub, wire.RoleLauncher} {
		var from transport.Peer
		from.Role = role
		_, err := n.HandleRequest(t.Context(), from, &wire.Replicate{Drop: []wire.Ticket{held}})
		if dropped := n.Held(held) == nil; dropped != (role == wire.RoleLauncher) || dropped != (err == nil) {
			t.Errorf("drop request from a %v: dropped %v, error %v; want only a launcher to succeed", role, dropped, err)
		}
	}
}

func TestDepotEvictsAndListsDeposits(t *testing.T) {
	n, ticket := New(filepath.Join(t.TempDir(), "chunks")), wire.Ticket{1}
	var lease time.Duration
	n.Needed = func(d time.Duration) { lease = d }
	var pilot, other transport.Peer
	pilot.ID, other.ID = wire.NodeID{1}, wire.NodeID{2}
	addDeposits := func(from transport.Peer, count int) {
		for range count {
			m := &wire.Deposit{Depot: ticket}
			rand.Read(m.Checkpoint.Version.Ticket[:])
			first := n.addDeposit(from.ID, m, snapshot.New(n.Store))
			repeated := n.addDeposit(from.ID, m, snapshot.New(n.Store)) // has no effect
			if err := errors.Join(first, repeated); err != nil {
				t.Fatal(err)
			}
		}
	}
	checkList := func(after uint64, held int, want ...uint64) {
		t.Helper()
		var got []uint64
		for _, x := range n.manageDepot(&wire.DepotOrder{Ticket: ticket, Lease: time.Hour, After: after}) {
			got = append(got, x.Seq)
		}
		if !slices.Equal(got, want) || len(n.held) != held || lease < time.Hour/2 {
			t.Errorf("the depot lists %v, holds %d versions and has a lease of %v; want %v and %d", got, len(n.held), lease, want, held)
		}
	}
	checkList(0, 0)
	if _, err := n.HandleRequest(t.Context(), pilot, &wire.Deposit{Depot: wire.Ticket{2}}); !errors.Is(err, errNoDepot) {
		t.Errorf("deposit with a wrong ticket: got %v, want errNoDepot", err)
	}
	addDeposits(pilot, 5)
	addDeposits(other, 4) // a pilot cannot evict or withdraw the deposits of another pilot
	n.HandleRequest(t.Context(), other, &wire.Deposit{Depot: ticket, Done: true})
	checkList(0, 3, 3, 4, 5)
	addDeposits(pilot, 1)
	checkList(0, 4, 3, 4, 5, 10) // listed deposits are not evicted, because the launcher may rely on them
	checkList(5, 4, 10)
	if n.manageDepot(&wire.DepotOrder{Ticket: ticket}); len(n.held) != 3 || lease != 0 {
		t.Errorf("after closing the depot: %d versions held, lease %v; want 3 and 0", len(n.held), lease)
	}
}

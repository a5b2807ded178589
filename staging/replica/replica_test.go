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
	n, job := New(filepath.Join(t.TempDir(), "chunks")), wire.JobID{1}
	var lease time.Duration
	n.Needed = func(d time.Duration) { lease = d }
	var pilot, other transport.Peer
	pilot.ID, other.ID = wire.NodeID{1}, wire.NodeID{2}
	addDeposits := func(from transport.Peer, count int) {
		for range count {
			m := &wire.Deposit{Job: job}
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
		for _, x := range n.manageDepot(&wire.DepotOrder{Job: job, Lease: time.Hour, After: after}).Deposits {
			got = append(got, x.Seq)
		}
		if !slices.Equal(got, want) || len(n.held) != held || lease < time.Hour/2 {
			t.Errorf("the depot lists %v, holds %d versions and has a lease of %v; want %v and %d", got, len(n.held), lease, want, held)
		}
	}
	checkList(0, 0)
	if _, err := n.HandleRequest(t.Context(), pilot, &wire.Deposit{Job: wire.JobID{2}}); !errors.Is(err, errNoDepot) {
		t.Errorf("deposit for another job: got %v, want errNoDepot", err)
	}
	addDeposits(pilot, 5)
	addDeposits(other, 4) // a pilot cannot evict or withdraw the deposits of another pilot
	n.HandleRequest(t.Context(), other, &wire.Deposit{Job: job, Done: true})
	checkList(0, 3, 3, 4, 5, 10) // the last entry records the withdrawal
	addDeposits(pilot, 1)
	checkList(0, 4, 3, 4, 5, 10, 11) // listed deposits are not evicted, because the launcher may rely on them
	checkList(10, 4, 11)
	if n.manageDepot(&wire.DepotOrder{Job: job}); len(n.held) != 3 || lease != 0 {
		t.Errorf("after closing the depot: %d versions held, lease %v; want 3 and 0", len(n.held), lease)
	}
}

// A pilot of another site, such as a guest, can neither store nor find checkpoints.
func TestNoDepotAtAnotherSite(t *testing.T) {
	n := New(filepath.Join(t.TempDir(), "chunks"))
	n.manageDepot(&wire.DepotOrder{Site: "das", Lease: time.Hour})

	for site, want := range map[string]error{"das": nil, "lab": errNoDepot, wire.GuestSite(1): errNoDepot} {
		var from transport.Peer
		from.Site = site
		for _, m := range []wire.Message{new(wire.Deposit), new(wire.CheckpointWanted)} {
			if _, err := n.HandleRequest(t.Context(), from, m); !errors.Is(err, want) {
				t.Errorf("%T from %s: got %v, want %v", m, site, err, want)
			}
		}
	}
}

// A hub lets a task start only if no newer checkpoint can exist elsewhere.
func TestDepotResumes(t *testing.T) {
	version := wire.FileVersion{Ticket: wire.Ticket{1}}
	stored := func(attempt uint32) []wire.Deposited {
		return []wire.Deposited{{Seq: 1, Checkpoint: wire.Checkpoint{Of: wire.Attempt{Rank: 7, Attempt: attempt}, Version: version}}}
	}
	saved := []wire.Range{{First: 6, Count: 2}}

	for name, c := range map[string]struct {
		depot  depot
		failed wire.Ticket
		want   wire.FileVersion
		wait   bool
	}{
		"a new task":                     {depot: depot{saved: []wire.Range{{Count: 7}}}},
		"only the launcher has one":      {depot: depot{saved: saved}, wait: true},
		"stored since the launcher left": {depot: depot{saved: saved, deposits: stored(1)}, want: version},
		"the launcher has been back":     {depot: depot{deposits: stored(1), listed: 1}, wait: true},
		"of an unknown attempt":          {depot: depot{deposits: stored(2)}, wait: true},
		"damaged":                        {depot: depot{deposits: stored(1)}, failed: version.Ticket, wait: true},
		"the newest did not arrive":      {depot: depot{deposits: stored(1), missed: map[uint32]bool{7: true}}, want: version},
	} {
		got, wait := c.depot.resume(wire.NodeID{1}, &wire.CheckpointWanted{Of: wire.Attempt{Rank: 7, Attempt: 2}, Failed: c.failed})
		if got != c.want || wait != c.wait || len(c.depot.setbacks) != len(c.depot.missed) {
			t.Errorf("%s: got %v, %v and the setbacks %v; want %v, %v", name, got, wait, c.depot.setbacks, c.want, c.wait)
		}
	}
}

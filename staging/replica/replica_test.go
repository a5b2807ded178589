package replica

import (
	"crypto/rand"
	"errors"
	"path/filepath"
	"reflect"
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
	n := New(filepath.Join(t.TempDir(), "chunks"))
	job := wire.JobID{1}
	var lease time.Duration
	n.Needed = func(d time.Duration) { lease = d }
	var pilot, other transport.Peer
	pilot.ID = wire.NodeID{1}
	other.ID = wire.NodeID{2}
	addDeposits := func(from transport.Peer, count int) {
		for range count {
			m := &wire.Deposit{Job: job}
			rand.Read(m.Checkpoint.Version.Ticket[:])
			first := n.addDeposit(from, m, snapshot.New(n.Store))
			repeated := n.addDeposit(from, m, snapshot.New(n.Store)) // has no effect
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
	if n.manageDepot(&wire.DepotOrder{Job: job}); len(n.held) != 0 || lease != 0 {
		t.Errorf("after closing the depot: %d versions held, lease %v; want 0 and 0", len(n.held), lease)
	}
}

// A pilot of another site, such as a guest, can neither store nor find checkpoints.
func TestNoDepotAtAnotherSite(t *testing.T) {
	n := New(filepath.Join(t.TempDir(), "chunks"))
	n.manageDepot(&wire.DepotOrder{Site: "das", Lease: time.Hour})

	for site, want := range map[string]error{"das": nil, "lab": errNoDepot, wire.GuestSite(1): errNoDepot} {
		var from transport.Peer
		from.Site = site
		for _, m := range []wire.Message{new(wire.Deposit), new(wire.CheckpointWanted), &wire.CheckpointWanted{List: true}} {
			if _, err := n.HandleRequest(t.Context(), from, m); !errors.Is(err, want) {
				t.Errorf("%T from %s: got %v, want %v", m, site, err, want)
			}
		}
	}
}

// A hub lets a task start only if no newer checkpoint can exist elsewhere.
func TestDepotResumes(t *testing.T) {
	version := wire.FileVersion{Ticket: wire.Ticket{1}}
	stored := func(attempt uint32) deposit {
		c := wire.Checkpoint{Of: wire.Attempt{Rank: 7, Attempt: attempt}, Version: version}
		return deposit{Deposited: wire.Deposited{Seq: 1, Checkpoint: c}}
	}
	outdated := stored(1)
	foreign := stored(1)
	withdrawal := stored(1)
	outdated.Outdated = true
	foreign.foreign = true
	withdrawal.Checkpoint.Version = wire.FileVersion{}

	saved := []wire.Range{{First: 6, Count: 2}}
	resumes := wire.VersionReply{Version: version, SameSite: true}
	waits := wire.VersionReply{Wait: true}
	for name, c := range map[string]struct {
		depot  depot
		failed wire.Ticket
		want   wire.VersionReply
	}{
		"a new task":                {depot: depot{saved: []wire.Range{{Count: 7}}}, want: wire.VersionReply{SameSite: true}},
		"only the launcher has one": {depot: depot{saved: saved}, want: waits},
		"known to the launcher":     {depot: depot{saved: saved, deposits: []deposit{stored(1)}, listed: 1}, want: resumes},
		"outdated":                  {depot: depot{deposits: []deposit{outdated}}, want: waits},
		"replaced since":            {depot: depot{deposits: []deposit{outdated, stored(1)}}, want: resumes},
		"of another site":           {depot: depot{deposits: []deposit{foreign}}, want: wire.VersionReply{Version: version}},
		"a later one was withdrawn": {depot: depot{saved: saved, deposits: []deposit{stored(1), withdrawal}}, want: waits},
		"of the same attempt":       {depot: depot{deposits: []deposit{stored(2)}}, want: wire.VersionReply{Wait: true, Reused: true}},
		"damaged":                   {depot: depot{deposits: []deposit{stored(1)}}, failed: version.Ticket, want: waits},
		"the newest did not arrive": {depot: depot{deposits: []deposit{stored(1)}, missed: map[uint32]bool{7: true}}, want: resumes},
	} {
		got := c.depot.resume(wire.NodeID{1}, &wire.CheckpointWanted{Of: wire.Attempt{Rank: 7, Attempt: 2}, Failed: c.failed})
		if !reflect.DeepEqual(got, c.want) || len(c.depot.setbacks) != len(c.depot.missed) {
			t.Errorf("%s: got %+v and the setbacks %v; want %+v", name, got, c.depot.setbacks, c.want)
		}
	}
}

// A testHub is a node with a depot, in which task 7 has checkpoints.
type testHub struct {
	*Node
	t               *testing.T
	pilot, launcher transport.Peer
}

func newTestHub(t *testing.T) *testHub {
	h := &testHub{Node: New(filepath.Join(t.TempDir(), "chunks")), t: t}
	h.pilot.Role = wire.RolePilot
	h.launcher.Role = wire.RoleLauncher
	h.order(0)
	return h
}

// order sends the order of a launcher that has a checkpoint of task 7, and knows the deposits up to after.
func (h *testHub) order(after uint64, newer ...uint32) {
	h.manageDepot(&wire.DepotOrder{Lease: time.Hour, After: after, Saved: Cover([]uint32{7}), Newer: Cover(newer)})
}

func (h *testHub) store(from transport.Peer, ticket byte, after uint64) error {
	c := wire.Checkpoint{Of: wire.Attempt{Rank: 7, Attempt: 1}, Version: wire.FileVersion{Ticket: wire.Ticket{ticket}}}
	return h.addDeposit(from, &wire.Deposit{Checkpoint: c, After: after, Foreign: from.Role == wire.RoleLauncher}, snapshot.New(h.Store))
}

func (h *testHub) mustStore(from transport.Peer, ticket byte, after uint64) {
	h.t.Helper()
	if err := h.store(from, ticket, after); err != nil {
		h.t.Fatal(err)
	}
}

// resumesFrom checks the ticket of the checkpoint that task 7 starts from. Zero means that it waits.
func (h *testHub) resumesFrom(ticket byte) {
	h.t.Helper()
	reply, err := h.findDeposit(h.pilot, &wire.CheckpointWanted{Of: wire.Attempt{Rank: 7, Attempt: 2}})
	if got := reply.Version.Ticket[0]; err != nil || got != ticket || reply.Wait != (ticket == 0) {
		h.t.Errorf("got checkpoint %d, wait %v and error %v; want checkpoint %d", got, reply.Wait, err, ticket)
	}
}

func TestDepotKnowsWhatIsOutdated(t *testing.T) {
	h := newTestHub(t)
	h.mustStore(h.pilot, 1, 0)
	h.order(0, 7) // the launcher has copied the checkpoint, and does not know yet that the hub has it too
	h.resumesFrom(1)
	h.order(1)
	h.resumesFrom(1)

	h.order(1, 7)
	h.resumesFrom(0)
	h.order(0) // a launcher that takes over knows nothing yet
	h.resumesFrom(0)
	h.order(1) // the newer checkpoint is lost
	h.resumesFrom(1)

	if _, err := h.HandleRequest(t.Context(), h.launcher, &wire.Replicate{Drop: []wire.Ticket{{1}}}); err != nil {
		t.Fatal(err)
	}
	h.resumesFrom(0)
}

func TestLateSupplyIsRefused(t *testing.T) {
	h := newTestHub(t)
	h.mustStore(h.pilot, 1, 0)
	if err := h.store(h.launcher, 2, 0); !errors.Is(err, errSuperseded) {
		t.Errorf("got %v, want errSuperseded", err)
	}
	h.resumesFrom(1)

	h.mustStore(h.launcher, 2, 1)
	h.resumesFrom(2)
	if list := h.manageDepot(&wire.DepotOrder{Lease: time.Hour}).Deposits; len(list) != 2 || list[0].Supplied || !list[1].Supplied {
		t.Errorf("the hub lists %+v; want only the second as supplied", list)
	}
}

// A checkpoint that the launcher has brought from another site must not replace the job's inputs.
func TestSuppliedCheckpointStaysForeign(t *testing.T) {
	h := newTestHub(t)
	h.mustStore(h.launcher, 1, 0)
	reply, err := h.findDeposit(h.pilot, &wire.CheckpointWanted{Of: wire.Attempt{Rank: 7, Attempt: 2}})
	if err != nil || reply.SameSite {
		t.Errorf("got %+v, %v", reply, err)
	}
}

// The list for the pilots has the tasks of which the launcher or the hub knows a checkpoint.
func TestDepotListsSavedTasks(t *testing.T) {
	h := newTestHub(t)
	h.depots[wire.JobID{}].missed[1] = true
	h.depots[wire.JobID{}].add(deposit{Deposited: wire.Deposited{Checkpoint: wire.Checkpoint{Of: wire.Attempt{Rank: 3}}}})

	reply, err := h.findDeposit(h.pilot, &wire.CheckpointWanted{List: true})
	if want := Cover([]uint32{1, 3, 7}); err != nil || !slices.Equal(reply.Saved, want) {
		t.Errorf("got %v, %v; want %v", reply.Saved.Ranges(), err, want.Ranges())
	}
}

func TestPinDefersDrop(t *testing.T) {
	n := New(filepath.Join(t.TempDir(), "chunks"))
	ticket := n.Hold(snapshot.New(n.Store)).Ticket
	n.pin(ticket)()
	unpin := n.pin(ticket)
	if unpin == nil {
		t.Fatal("the snapshot is gone, although nobody has dropped it")
	}

	n.Drop(ticket)
	if n.Held(ticket) == nil {
		t.Error("the pinned snapshot is gone")
	}
	unpin()
	if n.pin(ticket) != nil {
		t.Error("the dropped snapshot is still held")
	}
}

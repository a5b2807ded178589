package transport

import (
	"context"
	"errors"
	"io"
	"net"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport/mux"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A stopped task group starts nothing, and waits for the goroutines that it has started.
func TestTaskGroup(t *testing.T) {
	g := newTaskGroup(nil)
	var ended bool
	g.spawn(func() {
		g.await(nil)
		ended = true
	})

	g.stop()
	if g.spawn(func() {}) {
		t.Error("a stopped group started a goroutine")
	}
	g.wait()
	if !ended {
		t.Error("wait returned before the goroutine had ended")
	}
}

// Each limit is reported once in each interval.
func TestReportLimit(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		q := newEventQueue(newTaskGroup(nil))
		report := func(limit wire.Limit, want int) {
			t.Helper()
			q.reportLimit(wire.LimitReached{Limit: limit})
			synctest.Wait()
			if len(q.c) != want {
				t.Errorf("after limit %v: got %d events, want %d", limit, len(q.c), want)
			}
		}

		report(wire.LimitStreams, 1)
		report(wire.LimitStreams, 1)
		report(wire.LimitConnections, 2)
		<-time.After(limitInterval)
		report(wire.LimitStreams, 3)
	})
}

func newTestCarriers(t *testing.T) *carrierTable {
	table := &carrierTable{
		events:     newEventQueue(newTaskGroup(nil)),
		self:       &credentials{identity: &ca.Identity{ID: wire.NodeID{99}}},
		expelled:   new(expulsions),
		meters:     newMeterTable(false),
		all:        make(map[*carrier]struct{}),
		neighbours: make(map[wire.NodeID]*neighbour),
	}
	t.Cleanup(table.closeAll)
	return table
}

func addTestCarrier(t *testing.T, table *carrierTable, p Peer, bulk bool) (*carrier, error) {
	conn, other := net.Pipe()
	t.Cleanup(func() { other.Close() })
	go io.Copy(io.Discard, other)

	c, err := table.add(conn, Local, true, mux.SmallWindow)
	if err != nil {
		return nil, err
	}
	return c, table.setPeer(c, p, bulk)
}

func mustAddCarrier(t *testing.T, table *carrierTable, p Peer, bulk bool) *carrier {
	t.Helper()
	c, err := addTestCarrier(t, table, p, bulk)
	if err != nil {
		t.Fatal(err)
	}
	return c
}

// A stream gets the newest carrier of its kind, and a node is a neighbour until its last carrier has ended.
func TestCarrierTablePick(t *testing.T) {
	table := newTestCarriers(t)
	hub := Peer{ID: wire.NodeID{1}, Role: wire.RoleHub}
	older := mustAddCarrier(t, table, hub, false)
	newer := mustAddCarrier(t, table, hub, false)
	bulk := mustAddCarrier(t, table, hub, true)
	if table.pick(hub.ID, true) != bulk {
		t.Error("a bulk stream did not get the reserved carrier")
	}

	for i, want := range []*carrier{newer, older, bulk} {
		if table.pick(hub.ID, false) != want {
			t.Errorf("wrong carrier after %d have ended", i)
		}
		want.close(ErrClosed)
		<-want.gone
	}
	if table.isNeighbour(hub.ID) {
		t.Error("a node without carriers is still a neighbour")
	}
}

func TestCarrierTableRefuses(t *testing.T) {
	table := newTestCarriers(t)
	guest := Peer{ID: wire.NodeID{1}, Site: "guest-1"}
	table.expelled.add([]wire.Expulsion{wire.Revocation(guest.Site)})
	if _, err := addTestCarrier(t, table, guest, false); !errors.Is(err, errExpelled) {
		t.Errorf("an expelled peer: got %v, want %v", err, errExpelled)
	}

	table.refuseNew()
	if _, err := addTestCarrier(t, table, Peer{ID: wire.NodeID{2}}, false); !errors.Is(err, ErrClosed) {
		t.Errorf("a closed table: got %v, want %v", err, ErrClosed)
	}
}

// The transit ends when the default route moves away from a launcher, but not from a hub.
func TestRouterEndsTransit(t *testing.T) {
	table := newTestCarriers(t)
	launcher := Peer{ID: wire.NodeID{1}, Role: wire.RoleLauncher}
	hub := Peer{ID: wire.NodeID{2}, Role: wire.RoleHub}
	mustAddCarrier(t, table, launcher, false)
	toHub := mustAddCarrier(t, table, hub, false)
	r := newRouter(t.Context(), table.self, table)
	transit := r.transitContext()

	if r.setDefault(hub.ID) || r.setDefault(launcher.ID) || transit.Err() != nil {
		t.Error("the transit ended although the launcher is in use")
	}
	if !r.setDefault(hub.ID) || transit.Err() == nil {
		t.Error("the transit continues although routes avoid the launcher")
	}
	if w, _ := r.find(wire.NodeID{3}, wire.StreamLink); w.carrier != toHub {
		t.Error("a stream to an unknown node does not take the default route")
	}
}

// The delay between hole punches doubles after each failure, and does not apply to a neighbour.
func TestPunchScheduleBackoff(t *testing.T) {
	s := newPunchSchedule()
	id := wire.NodeID{1}
	now := time.Now()
	for failures := range 3 {
		if !s.tryStart(id, now, false, false) {
			t.Fatalf("no punch after %d failures", failures)
		}
		if s.tryStart(id, now, true, false) {
			t.Fatal("two punches to one node run at once")
		}
		s.done(id, now, false)

		now = now.Add(punchBackoff.First << failures)
		if s.tryStart(id, now.Add(-time.Second), false, false) {
			t.Fatalf("the punch after %d failures started early", failures+1)
		}
	}
	if !s.tryStart(id, now.Add(-time.Second), true, false) {
		t.Error("the delay applies to a neighbour")
	}
}

// A lane counts towards maxNegotiating only until openLane returns, so a carrier can request any number in succession.
func TestLaneNegotiationFreesItsPlace(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		c := &carrier{negotiating: make(chan struct{}, maxNegotiating)}
		c.laneFailed() // each request then ends before it needs a connection
		ctx, cancel := context.WithTimeout(t.Context(), time.Second)
		defer cancel()

		for i := range maxNegotiating + 1 {
			if _, err := c.openLane(ctx, new(wire.Open)); !errors.Is(err, errNoLane) || ctx.Err() != nil {
				t.Fatalf("request %d: got %v, want errNoLane at once", i+1, err)
			}
		}
	})
}

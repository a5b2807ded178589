package record_test

import (
	"encoding/binary"
	"errors"
	"io/fs"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/member"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

func TestOverlayOf(t *testing.T) {
	var o core.Overview
	for i := range 4 {
		var id wire.NodeID
		binary.BigEndian.PutUint32(id[:], uint32(i+1))
		v := member.NodeView{Peer: wire.Peer{ID: id, Role: wire.RolePilot, Site: "das5", Name: "node", Offer: wire.Offer{Slots: 8}}, Hubs: []wire.NodeID{{9}}}
		if i%2 == 0 {
			v.Place = &wire.Coordinate{Position: wire.Position{1.5, -2}, Height: 0.25, Error: 0.5}
		}
		o.Nodes = append(o.Nodes, v)
		if i < 3 {
			o.Links = append(o.Links, member.LinkView{A: wire.NodeID{9}, B: id, Path: wire.PathSSH, RTT: 1500 * time.Microsecond})
		}
	}
	got := record.OverlayOf(o)
	if n := got.Nodes[0]; n.Coordinate == nil || !cmp.Equal(n.Coordinate.PositionMS, []float64{1.5, -2, 0, 0}) || n.Hubs[0] != "09000000000000000000000000000000" {
		t.Errorf("a node: %+v, at %+v", n, n.Coordinate)
	}
	if l := got.Links[0]; l.Path != "ssh" || l.RTTMS != 1.5 {
		t.Errorf("a link: %+v", l)
	}
}

func TestOverlayHistory(t *testing.T) {
	dir := t.TempDir()
	if _, err := record.ReadOverlay(dir); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("ReadOverlay without a saved network: %v, want ErrNotExist", err)
	}
	hub := wire.Peer{ID: wire.NodeID{1}, Role: wire.RoleHub}
	launcher := wire.Peer{ID: wire.NodeID{2}, Role: wire.RoleLauncher}
	pilot := wire.Peer{ID: wire.NodeID{3}, Role: wire.RolePilot, Name: "node1"}
	whole := record.OverlayOf(core.Overview{
		Nodes: []member.NodeView{{Peer: hub}, {Peer: launcher}, {Peer: pilot}},
		Links: []member.LinkView{
			{A: hub.ID, B: pilot.ID, Path: wire.PathDirect, RTT: time.Millisecond},
			{A: launcher.ID, B: pilot.ID, Path: wire.PathRouted},
		},
	})
	h := record.NewOverlayHistory(record.Overlay{})
	h.Update(whole, false)
	h.SetTraffic(hub.ID, []wire.LinkTraffic{{Peer: pilot.ID, Sent: 7, Received: 8}, {Peer: wire.NodeID{4}, Sent: 1}})
	h.Left(pilot.ID)
	h.Update(whole, false) // this state is older than the pilot's departure
	h.Update(record.OverlayOf(core.Overview{Nodes: []member.NodeView{{Peer: hub, Lost: true}}}), true)
	o := h.Overlay()
	o.AddTraffic(launcher.ID, map[wire.NodeID]transport.Traffic{
		hub.ID:   {Sent: 100, Received: 200, Path: wire.PathSSH},
		pilot.ID: {Sent: 10, Received: 20, Path: wire.PathReverse},
		{4}:      {Sent: 1},
	})
	if err := o.Save(dir); err != nil {
		t.Fatal(err)
	}
	got, err := record.ReadOverlay(dir)
	if err != nil {
		t.Fatal(err)
	}
	hubID := hub.ID.String()
	launcherID := launcher.ID.String()
	pilotID := pilot.ID.String()
	want := record.Overlay{
		Nodes: []record.OverlayNode{
			{ID: hubID, Role: wire.RoleHub},
			{ID: launcherID, Role: wire.RoleLauncher},
			{ID: pilotID, Role: wire.RolePilot, Host: "node1", Gone: true},
		},
		Links: []record.OverlayLink{
			{A: hubID, B: launcherID, Path: "ssh", AToB: 200, BToA: 100},
			{A: hubID, B: pilotID, Path: "direct", RTTMS: 1, AToB: 7, BToA: 8, Gone: true},
			{A: launcherID, B: pilotID, Path: "reverse", AToB: 10, BToA: 20, Gone: true},
		},
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("saved network (-want +got):\n%s", diff)
	}

	// Another launcher takes over, and finds only the hub.
	h = record.NewOverlayHistory(got)
	h.Joined(hub)
	want.Nodes[1].Gone = true
	want.Links[0].Gone = true
	if diff := cmp.Diff(want, h.Overlay()); diff != "" {
		t.Errorf("network after a take-over (-want +got):\n%s", diff)
	}

	for i := range 3000 {
		id := wire.NodeID{9, byte(i >> 8), byte(i)}
		h.Joined(wire.Peer{ID: id, Role: wire.RolePilot})
		h.Left(id)
	}
	if o := h.Overlay(); len(o.Nodes) != 2002 || len(o.Links) != 1 {
		t.Errorf("%d nodes and %d links, want the hub, the first launcher, their link and 2000 pilots", len(o.Nodes), len(o.Links))
	}
}

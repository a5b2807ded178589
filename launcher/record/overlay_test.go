package record_test

import (
	"encoding/binary"
	"testing"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/member"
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

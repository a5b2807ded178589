package view

import (
	"fmt"
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func TestLargeSitesAreFolded(t *testing.T) {
	overlay := record.Overlay{
		Nodes: []record.OverlayNode{
			{ID: "lab", Role: wire.RolePilot, Site: "lab", Host: "lab", Slots: 2},
			{ID: "hub", Role: wire.RoleHub, Site: "das", Host: "fs0"},
			{ID: "me", Role: wire.RoleLauncher},
		},
		Links: []record.OverlayLink{
			{A: "hub", B: "me", Path: "ssh", RTTMS: 20, AToB: 1, BToA: 2},
			{A: "me", B: "lab", Path: "reverse"},
		},
	}
	for i := range 1001 {
		id := fmt.Sprint("node", i)
		overlay.Nodes = append(overlay.Nodes, record.OverlayNode{ID: id, Role: wire.RolePilot, Site: "das", Host: id, Slots: 4, Lost: i < 3})
		overlay.Links = append(overlay.Links, record.OverlayLink{A: "hub", B: id, Path: "direct", RTTMS: float64(i + 1), AToB: 10})
	}
	r := new(Run)
	r.reset(new(source))
	want := Network{
		Nodes: []Node{
			{ID: "me", Role: wire.RoleLauncher, Count: 1},
			{ID: "hub", Role: wire.RoleHub, Site: "das", Host: "fs0", Count: 1},
			{ID: "lab", Role: wire.RolePilot, Site: "lab", Host: "lab", Count: 1, Slots: 2},
			{ID: "pilots/das", Role: wire.RolePilot, Site: "das", Folded: true, Count: 1001, Dead: 3, Slots: 4004},
		},
		Links: []Link{
			{A: "me", B: "hub", Kind: "login", Count: 1, RTT: 20, AToB: 2, BToA: 1},
			{A: "me", B: "lab", Kind: "reverse", Count: 1},
			{A: "hub", B: "pilots/das", Kind: "direct", Count: 1001, RTT: 501, AToB: 10010},
		},
	}
	if diff := cmp.Diff(want, r.fold(overlay, nil, 10)); diff != "" {
		t.Errorf("folded map (-want +got):\n%s", diff)
	}
	opened := r.fold(overlay, []string{"das"}, 10).Nodes
	if rest := opened[len(opened)-2]; len(opened) != 4+maxOpened || rest.Count != 1001-maxOpened {
		t.Errorf("with das unfolded: %d nodes, of which the last of das is %+v", len(opened), rest)
	}
}

package core_test

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/member"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

type acceptAllVerifier struct{}

func (acceptAllVerifier) Verify(*wire.Card, []byte) bool { return true }

// A hub requests direct links to other hubs one at a time, and the hub with the nearest coordinate is
// among the first. In a large session it requests none.
func TestHubDialsNearHubs(t *testing.T) {
	for hubs, some := range map[int]bool{30: true, 300: false} {
		h := linkedNode(t, core.Config{Config: member.Config{ID: hubH.ID, Role: wire.RoleHub, Site: "s", Seed: 7, Verify: acceptAllVerifier{}}}, hubI)
		now := 2 * time.Second
		for i := range hubs {
			at := &wire.Coordinate{Position: wire.Position{float32(10 + i)}, Error: 0.1}
			h.Receive(now, hubI.ID, &wire.Tables{Rows: []wire.Row{{Table: &wire.Table{Hub: wire.NodeID{5, byte(i >> 8), byte(i)}, Seq: 1, Coordinate: at, Author: new(wire.Author)}}}})
		}
		asked := make(map[wire.NodeID]bool)
		for now < 62*time.Second {
			now = max(h.Next(), now+1)
			h.Tick(now)
			dials := h.Ready().Dials
			if len(dials) > 1 {
				t.Errorf("%d links were requested at once, want at most 1", len(dials))
			}
			for _, a := range dials {
				asked[a.ID] = true
			}
		}
		if nearest := asked[wire.NodeID{5}]; nearest != some || (len(asked) > 5) != some || len(asked) > 14 {
			t.Errorf("with %d hubs: %d links were requested; the nearest hub is among them: %v", hubs, len(asked), nearest)
		}
	}
}

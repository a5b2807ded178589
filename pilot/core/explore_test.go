package core_test

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/member"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

type acceptAllVerifier struct{}

func (acceptAllVerifier) Verify(*wire.Card, []byte) bool { return true }

// A hub requests several direct links as soon as it learns of other hubs, but no more than the transport makes
// at once. If none succeeds, it tries other hubs slowly. In a large session it requests none.
func TestHubDialsOtherHubs(t *testing.T) {
	for hubs, some := range map[int]bool{60: true, 300: false} {
		h := linkedNode(t, core.Config{Config: member.Config{ID: hubH.ID, Role: wire.RoleHub, Site: "s", Seed: 7, Verify: acceptAllVerifier{}}}, hubI)
		now := mono.At(2 * time.Second)
		tables := new(wire.Tables)
		for i := range hubs {
			tables.Rows = append(tables.Rows, wire.Row{Table: &wire.Table{Hub: wire.NodeID{5, byte(i >> 8), byte(i)}, Seq: 1, Author: new(wire.Author)}})
		}
		h.Receive(now, hubI.ID, tables)
		first := len(h.Ready().Dials)
		if (first >= 4) != some || first > 8 {
			t.Errorf("with %d hubs: %d links were requested at once", hubs, first)
		}

		later := 0
		for now < mono.At(62*time.Second) {
			now = max(h.Next(), now+1)
			h.Tick(now)
			later += len(h.Ready().Dials)
		}
		if (later > 0) != some || later > 24 {
			t.Errorf("with %d hubs: %d more links were requested in a minute", hubs, later)
		}
	}
}

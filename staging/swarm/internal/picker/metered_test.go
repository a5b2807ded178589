package picker_test

import (
	"math/rand/v2"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/swarm/internal/picker"
)

func TestMeteredSiteServesNoOther(t *testing.T) {
	tracker := picker.NewTracker(rand.New(rand.NewPCG(1, 1)), 100, wire.SiteRate{Site: "cloud", Metered: true})
	sites := []string{"cloud", "das", "cloud", "lab"}
	for i, site := range sites {
		tracker.Join(wire.Neighbour{ID: wire.NodeID{byte(i + 1)}, Site: site})
	}
	for i, want := range []string{"cloud", "lab", "cloud", "das"} {
		if got := tracker.Roster(wire.NodeID{byte(i + 1)}).Neighbours; len(got) != 1 || got[0].Site != want {
			t.Errorf("a member at %s has the neighbours %+v, want one at %s", sites[i], got, want)
		}
	}
}

// The user's own sites neither wait for a guest that has joined first, nor become known to it.
func TestGuestsHaveTheirOwnSwarm(t *testing.T) {
	tracker := picker.NewTracker(rand.New(rand.NewPCG(1, 1)), 100)
	sites := []string{wire.GuestSite(1), "das", wire.GuestSite(2), "lab"}
	for i, site := range sites {
		tracker.Join(wire.Neighbour{ID: wire.NodeID{byte(i + 1)}, Site: site})
	}
	for i, site := range sites {
		want := sites[(i+2)%len(sites)]
		if got := tracker.Roster(wire.NodeID{byte(i + 1)}).Neighbours; len(got) != 1 || got[0].Site != want {
			t.Errorf("a member at %s has the neighbours %+v, want one at %s", site, got, want)
		}
	}
}

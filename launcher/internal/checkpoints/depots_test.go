package checkpoints

import (
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// In each case, pilot a of the site das is known to run attempt 2 of rank 0.
func TestAcceptsOnlyAuthorizedDeposits(t *testing.T) {
	a, b := wire.NodeID{1}, wire.NodeID{2}
	for name, c := range map[string]struct {
		tasks         int
		site          string // of the hub
		from          wire.NodeID
		rank, attempt uint32
		want          bool
	}{
		"the pilot's own attempt":           {0, "das", a, 0, 2, true},
		"an older attempt":                  {0, "das", a, 0, 1, false},
		"a rank of another pilot":           {0, "das", b, 0, 2, false},
		"an attempt that was never granted": {0, "das", b, 0, 3, false},
		"forged by the hub of another site": {0, "lab", a, 0, 2, false},
		"a task that started offline":       {5, "lab", b, 4, 1, true},
		"a task of another pilot":           {5, "das", b, 0, 2, false},
		"no such task":                      {5, "das", b, 5, 1, false},
	} {
		k := &Tracker{Config: Config{Tasks: c.tasks}, catalog: *newCatalog(0), tickets: make(map[wire.Ticket]*point), runners: map[uint32]runner{0: {2, a, "das"}}}
		checkpoint := wire.Checkpoint{Of: wire.Attempt{Rank: c.rank, Attempt: c.attempt}, Number: 1, Step: 7}
		taken := k.acceptDeposit(wire.Peer{ID: wire.NodeID{3}, Site: c.site}, wire.Deposited{From: c.from, Checkpoint: checkpoint})
		if taken && k.unit(c.rank).points[0].site != c.site {
			t.Errorf("%s: the checkpoint is attributed to site %q", name, k.unit(c.rank).points[0].site)
		}
		if step := stepOf(k.decide(k.unit(c.rank))); taken != c.want || (step == 7) != c.want {
			t.Errorf("%s: accepted is %v, and the next start has step %d", name, taken, step)
		}
	}
}

// A pilot, such as a guest, cannot store checkpoints at the hub of another site.
func TestNoDepotAtAnotherSite(t *testing.T) {
	k := &Tracker{hubs: []wire.Peer{{ID: wire.NodeID{3}, Site: "das"}}}
	for _, site := range []string{"lab", wire.GuestSite(1)} {
		if got := k.Depot(wire.Peer{ID: wire.NodeID{1}, Site: site}, wire.Attempt{}); got != nil {
			t.Errorf("a pilot of %s gets the depot %+v", site, got)
		}
		if k.depotTicket(site) == k.depotTicket("das") {
			t.Errorf("%s has the ticket of das", site)
		}
	}
}

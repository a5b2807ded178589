package checkpoints

import (
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// In each case, the site das is known to run attempt 2 of rank 0.
func TestAcceptsOnlyAuthorizedDeposits(t *testing.T) {
	for name, c := range map[string]struct {
		tasks         int
		site          string // of the hub
		rank, attempt uint32
		want          bool
	}{
		"the known attempt":                 {0, "das", 0, 2, true},
		"an older attempt":                  {0, "das", 0, 1, false},
		"an attempt that a manager started": {0, "das", 0, 3, true},
		"the same attempt at another site":  {0, "lab", 0, 2, false},
		"no such rank":                      {0, "das", 1, 1, false},
		"a task that started offline":       {5, "lab", 4, 1, true},
		"no such task":                      {5, "das", 5, 1, false},
	} {
		k := &Tracker{Config: Config{Tasks: c.tasks, Ranks: 1}, catalog: *newCatalog(0), tickets: make(map[wire.Ticket]*point), runners: map[uint32]runner{0: {2, "das"}}}
		checkpoint := wire.Checkpoint{Of: wire.Attempt{Rank: c.rank, Attempt: c.attempt}, Number: 1, Step: 7}
		taken := k.acceptDeposit(wire.Peer{ID: wire.NodeID{3}, Site: c.site}, wire.Deposited{Checkpoint: checkpoint})
		if taken && k.unit(c.rank).points[0].site != c.site {
			t.Errorf("%s: the checkpoint is attributed to site %q", name, k.unit(c.rank).points[0].site)
		}
		if step := stepOf(k.decide(k.unit(c.rank))); taken != c.want || (step == 7) != c.want {
			t.Errorf("%s: accepted is %v, and the next start has step %d", name, taken, step)
		}
	}
}

// The list for the hubs includes every task with a checkpoint, also if they do not all fit.
func TestSavedTasks(t *testing.T) {
	for _, n := range []uint32{3, 3 * maxSavedRanges} {
		k := &Tracker{catalog: *newCatalog(0), earlier: map[uint32]*earlierCheckpoint{0: {}, 1: {}}}
		for i := range n {
			k.unit(3 * i)
		}

		list := k.savedTasks().Ranges()
		first, last := list[0], list[len(list)-1]
		if first.Count != 2 || last.First+last.Count != 3*n-2 || len(list) != min(int(n), maxSavedRanges) {
			t.Errorf("%d tasks: got %d ranges from %v to %v", n, len(list), first, last)
		}
	}
}

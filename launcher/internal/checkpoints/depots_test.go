package checkpoints

import (
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/replica"
)

// In each case, pilot a is known to run attempt 2 of rank 0.
func TestAcceptsOnlyAuthorizedDeposits(t *testing.T) {
	a, b := wire.NodeID{1}, wire.NodeID{2}
	for name, c := range map[string]struct {
		tasks         int
		author, from  wire.NodeID
		rank, attempt uint32
		want          bool
	}{
		"the pilot's own attempt":           {0, a, a, 0, 2, true},
		"an older attempt":                  {0, a, a, 0, 1, false},
		"a rank of another pilot":           {0, b, b, 0, 2, false},
		"an attempt that was never granted": {0, b, b, 0, 3, false},
		"a note forged by another pilot":    {0, b, a, 0, 2, false},
		"a task that started offline":       {5, b, b, 4, 1, true},
		"a task of another pilot":           {5, b, b, 0, 2, false},
		"no such task":                      {5, b, b, 5, 1, false},
	} {
		k := &Tracker{Config: Config{Tasks: c.tasks, Remote: func(*sites.Site) bool { return true }, Sites: func() []*sites.Site { return []*sites.Site{{Name: "lab"}, {Name: "das"}} }}, catalog: *newCatalog(0), tickets: make(map[wire.Ticket]*point), runners: map[uint32]runner{0: {2, a}}}
		note := replica.Note{Checkpoint: wire.NewVersion{Of: wire.Attempt{Rank: c.rank, Attempt: c.attempt}, Checkpoint: 1, Step: 7}}
		taken := k.acceptDeposit(somewhere, wire.Deposited{From: c.from, Note: note.Seal(k.noteKey(c.author, "das"))})
		if taken && k.unit(c.rank).points[0].site != "das" {
			t.Errorf("%s: the checkpoint is attributed to site %q", name, k.unit(c.rank).points[0].site)
		}
		if step := stepOf(k.decide(k.unit(c.rank))); taken != c.want || (step == 7) != c.want {
			t.Errorf("%s: accepted is %v, and the next start has step %d", name, taken, step)
		}
	}
}

package checkpoints

import (
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// At the end of a job, a pilot may delete its checkpoint only if the output directory has it. Otherwise the run warns.
func TestReleasesOnlyFetchedPilots(t *testing.T) {
	for name, c := range map[string]struct {
		change   func(*point)
		released bool
	}{
		"on the disk":       {change: func(*point) {}, released: true},
		"only at the pilot": {change: func(p *point) { p.copied = false }},
		"not written yet":   {change: func(p *point) { p.volatile = true }},
		"cannot be copied":  {change: func(p *point) { *p = point{origin: p.origin, failures: maxTries} }},
	} {
		tr := newSweepTracker(t)
		warned := false
		tr.Emit = func(e record.EventData) {
			w, ok := e.(record.Warned)
			warned = warned || (ok && w.Code == record.WarnCheckpointLost)
		}

		pilot := pilotAt("das")
		p := tr.saveAt(0, "das")
		p.origin = pilot
		c.change(p)
		tr.contacts = map[wire.NodeID]*contact{pilot.ID: {pilot: pilot, after: 1, listed: map[*point]uint32{p: 0}}}

		released := len(tr.releasePilots()) > 0
		if released != c.released || warned == c.released {
			t.Errorf("%s: released is %v and warned is %v, want %v and %v", name, released, warned, c.released, !c.released)
		}
	}
}

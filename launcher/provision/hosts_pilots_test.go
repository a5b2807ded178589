package provision

import (
	"errors"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/record"
)

// A site may fail between the registration of a pilot and its submission. The site must still wait for that
// pilot's exit, or it would expect the pilot forever.
func TestSiteFailsWhilePilotStarts(t *testing.T) {
	s := &Site{status: &reporter{status: record.SiteChanged{Submitted: 1}}, deps: &Deps{Observer: noObserver{}}}
	d := newHostsDriver(s)
	first, _ := d.newStart(new(siteHost))
	first.submitted = true
	second, _ := d.newStart(new(siteHost))
	d.stop(errors.New("denied"))
	if d.awaited(first) || !d.awaited(second) || d.missed != 1 {
		t.Errorf("awaited: %v and %v, %d missed; want only the second pilot, and 1", d.awaited(first), d.awaited(second), d.missed)
	}
}

type noObserver struct{ Observer }

func (noObserver) Changed() {}

package sweep

import (
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// forgivingDemand counts the calls of Forgive.
type forgivingDemand struct {
	demand
	calls int
}

func (d *forgivingDemand) Forgive(string) { d.calls++ }

// A site may kill its pilots regardless of their tasks, so the isolation of tasks excuses its failures only once.
func TestIsolationForgivesOnce(t *testing.T) {
	d, warnings := new(forgivingDemand), 0
	h := &hosts{demand: d, emit: func(record.EventData) { warnings++ }}
	for range 2 {
		h.notice(core.SweepNotice{Reason: wire.Reason{Code: wire.ReasonIsolating}})
	}
	if d.calls != 1 || warnings != 2 {
		t.Errorf("the site was forgiven %d times with %d warnings, want once with 2", d.calls, warnings)
	}
}

package terminal

import (
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// TestPrinterUsesCodes checks that the fields of an event decide what is shown, not its wording.
func TestPrinterUsesCodes(t *testing.T) {
	const text = "ANY TEXT"
	worker := record.RunStarted{Workers: 1}
	sweep := record.RunStarted{Workers: 1, Sweep: &record.SweepStarted{Tasks: 9}}
	for _, tt := range []struct {
		name  string
		start record.RunStarted
		event record.EventData
		shown bool
	}{
		{"over its memory", worker, record.WorkerChanged{State: record.WorkerDone, Signal: "SIGKILL", Reason: text, Code: wire.ReasonOverMemory}, true},
		{"killed", worker, record.WorkerChanged{State: record.WorkerDone, Signal: "SIGKILL", Reason: text}, false},
		{"sweep stopped", sweep, record.RunEnded{Stopped: text}, true},
		{"sweep complete", sweep, record.RunEnded{Error: text}, false},
	} {
		var out strings.Builder
		p := NewPrinter(&Screen{stdout: &out, stderr: &out}, PrinterOptions{Workers: 1})
		p.Event(record.Event{Data: tt.start})
		p.Event(record.Event{Data: tt.event})
		if strings.Contains(out.String(), text) != tt.shown {
			t.Errorf("%s: printed %q; want the reason shown: %v", tt.name, out.String(), tt.shown)
		}
	}
}

package terminal

import (
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// TestSuccessfulRun compares the whole output of sweeps at a cluster.
func TestSuccessfulRun(t *testing.T) {
	pilots := func(up, queued int) record.SiteChanged {
		d := record.SiteChanged{Site: "das", State: record.SiteUp, Wanted: 2, Submitted: 2, Up: up, Slots: 4 * up, Queued: queued}
		if up == 0 {
			d.State = record.SiteQueued
		}
		return d
	}
	all := []record.SiteChanged{pilots(0, 2), pilots(1, 1), pilots(2, 0), pilots(1, 0)}

	for _, tt := range []struct {
		name     string
		changes  []record.SiteChanged
		interval time.Duration
		verbose  bool
	}{
		{"free queue", all, time.Second, false},
		{"verbose", all, time.Second, true},
		{"busy queue", all, waitDelay, false},
		{"one pilot is enough", []record.SiteChanged{pilots(0, 2), pilots(1, 1), pilots(0, 1)}, time.Second, false},
		{"slow start", []record.SiteChanged{pilots(0, 0), pilots(2, 0)}, waitDelay, false},
		{"queued again", []record.SiteChanged{pilots(2, 0), pilots(0, 2), pilots(2, 0)}, waitDelay, false},
	} {
		var out strings.Builder
		synctest.Test(t, func(*testing.T) {
			p := NewPrinter(&Screen{stdout: &out, stderr: &out}, PrinterOptions{Verbose: tt.verbose})
			emit := func(d record.EventData) {
				p.Event(record.Event{Run: "abcd2345", Data: d})
			}

			emit(record.RunStarted{Workers: 2, Inputs: "INPUTS", Sweep: &record.SweepStarted{Tasks: 2, First: "sim 1"}})
			emit(record.Noted{Site: "das", Text: "REQUEST", Code: record.NoteRequest})
			for _, d := range tt.changes {
				emit(d)
				<-time.After(tt.interval)
				synctest.Wait()
			}
			emit(record.TasksEnded{Site: "das", Tasks: []record.TaskEnded{{Task: 1}, {Task: 2}}})
			emit(record.RunEnded{Outcome: record.OutcomeOK, Wall: 20})
			<-time.After(time.Minute) // no delayed line may follow
		})
		golden.Check(t, tt.name, strings.TrimSpace(out.String()))
	}
}

// A stopped sweep says that tasks have not run only if all its pilots have reported.
func TestEndOfStoppedSweep(t *testing.T) {
	for name, end := range map[string]record.RunEnded{
		"complete":   {},
		"cut short":  {CutShort: true},
		"attachable": {CutShort: true, Attachable: true},
	} {
		lines := new(sweepPrinter).end(&record.TasksStatus{Tasks: 9, Done: 5}, end, "RUN")
		golden.Check(t, name, strings.Join(lines, "\n"))
	}
}

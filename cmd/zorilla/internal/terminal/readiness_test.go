package terminal

import (
	"io"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/record"
)

func TestReadinessWaitsForLongRuns(t *testing.T) {
	ready := func(text string) record.EventData { return record.Noted{Code: record.NoteSiteContinues, Text: text} }
	blocked := record.Noted{Code: record.NoteNeedsLauncher, Text: "<c>"}
	for name, tt := range map[string]struct {
		live        bool
		events      []record.EventData
		first, last string // the statements that are printed at once, and in the end
	}{
		"log":      {false, []record.EventData{ready("<a>"), record.RunEnded{}}, "a", "a"},
		"short":    {true, []record.EventData{ready("<a>"), record.RunEnded{}}, "", ""},
		"long":     {true, []record.EventData{ready("<a>"), ready("<b>")}, "", "b"},
		"obstacle": {true, []record.EventData{ready("<a>"), blocked}, "c", "c"},
	} {
		synctest.Test(t, func(t *testing.T) {
			var out strings.Builder
			p := NewPrinter(&Screen{stdout: io.Discard, stderr: &out, live: tt.live}, PrinterOptions{})
			printed := func() (found string) {
				p.readiness.mu.Lock()
				defer p.readiness.mu.Unlock()
				for _, letter := range []string{"a", "b", "c"} {
					found += strings.Repeat(letter, strings.Count(out.String(), "<"+letter+">"))
				}
				return found
			}

			p.Event(record.Event{Time: time.Now(), Data: record.RunStarted{Workers: 1}})
			for _, e := range tt.events {
				p.Event(record.Event{Time: time.Now(), Data: e})
			}
			if got := printed(); got != tt.first {
				t.Errorf("%s: printed %q at once, want %q", name, got, tt.first)
			}
			<-time.After(2 * readinessAge)
			if got := printed(); got != tt.last {
				t.Errorf("%s: printed %q in the end, want %q", name, got, tt.last)
			}
		})
	}
}

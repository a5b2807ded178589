package record_test

import (
	"fmt"
	"path/filepath"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/gat/x/golden"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A site that floods the launcher with events fills neither the terminal nor the state directory, and does
// not suppress the events of other sites.
func TestEventsOfASiteAreBounded(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		journal, err := record.OpenJournal(filepath.Join(t.TempDir(), "events"))
		if err != nil {
			t.Fatal(err)
		}
		defer journal.Close()
		warnings := make(map[string][]string)
		pilots := 0
		e := record.NewEmitter("run", journal, func(e record.Event) {
			switch d := e.Data.(type) {
			case record.Warned:
				warnings[d.Site] = append(warnings[d.Site], d.Text)
			case record.PilotChanged:
				pilots++
			}
		})
		e.Emit(record.Warned{Site: "bad", Text: strings.Repeat("x", 1<<20)})
		for i := range 51_000 {
			e.Emit(record.Warned{Site: "bad", Text: fmt.Sprint(i)})
			e.Emit(record.PilotChanged{Site: "bad"})
		}
		e.Emit(record.Warned{Site: "good", Text: "of another site"})
		e.Emit(record.Warned{Text: "of the launcher"})
		time.Sleep(time.Minute) //nolint:forbidigo // it advances the fake clock
		e.Emit(record.Warned{Site: "bad", Text: "later"})
		e.Close()

		bad := warnings["bad"]
		if len(bad) != 502 || len(bad[0]) > 8<<10 || bad[501] != "later" {
			t.Fatalf("got %d warnings of the site, want 500 short ones, a notice and the later one", len(bad))
		}
		golden.Check(t, "notice", bad[500])
		if pilots != 50_000 || len(warnings["good"]) != 1 || len(warnings[""]) != 1 {
			t.Errorf("got %d changes of pilots, want 50000; other warnings: %q, %q", pilots, warnings["good"], warnings[""])
		}
	})
}

func TestEmitSeparatesHints(t *testing.T) {
	journal, err := record.OpenJournal(filepath.Join(t.TempDir(), "events"))
	if err != nil {
		t.Fatal(err)
	}
	defer journal.Close()

	var got []record.EventData
	e := record.NewEmitter("run", journal, func(e record.Event) { got = append(got, e.Data) })
	e.Emit(record.Warned{Site: "a", Text: hint.Add(hint.Add("x", "h"), "i")})
	e.Emit(record.Noted{Text: hint.Add("y", "h")})
	e.Close()

	want := []record.EventData{
		record.Warned{Site: "a", Text: "x", Hints: []string{"h", "i"}},
		record.Noted{Text: "y", Hints: []string{"h"}},
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("events (-want +got):\n%s", diff)
	}
}

func TestGuestsShareOneQuota(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		journal, err := record.OpenJournal(filepath.Join(t.TempDir(), "events"))
		if err != nil {
			t.Fatal(err)
		}
		defer journal.Close()
		events := 0
		e := record.NewEmitter("run", journal, func(record.Event) { events++ })
		for i := range 1000 {
			e.Emit(record.Warned{Site: wire.GuestSite(i), Text: "noise"})
		}
		e.Close()
		if events != 501 {
			t.Errorf("got %d warnings, want 500 and a notice", events)
		}
	})
}

package record_test

import (
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/record"
)

// The difference of two monotonic readings would omit a suspension of the machine.
func TestEventTimesAreOnWallClock(t *testing.T) {
	state, err := record.OpenState(filepath.Join(t.TempDir(), "state"))
	if err != nil {
		t.Fatal(err)
	}
	dir, err := state.Create(record.Header{Run: "abcdefgh"})
	if err != nil {
		t.Fatal(err)
	}
	defer dir.Close()

	var times []time.Time
	e := record.NewEmitter("abcdefgh", dir.Journal, func(e record.Event) { times = append(times, e.Time) })
	e.Emit(record.RunStarted{})
	e.Output(record.OutputWritten{})
	e.CloseWith(record.Event{Time: time.Now(), Data: record.RunEnded{}})

	hasMonotonicReading := func(at time.Time) bool { return at != at.Round(0) }
	if len(times) != 3 || slices.ContainsFunc(times, hasMonotonicReading) {
		t.Errorf("got the times %v, want three without a monotonic reading", times)
	}
}

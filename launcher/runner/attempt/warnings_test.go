package attempt

import (
	"strconv"
	"testing"

	"github.com/zorilla-grid/zorilla/launcher/record"
)

func TestRepeatedWarningsAreCounted(t *testing.T) {
	var events []record.EventData
	w := NewWarnings(func(e record.EventData) { events = append(events, e) })
	for number := range 3 {
		w.Task(number, "lab", "x")
	}
	w.Worker(0, "lab", "x")
	if len(events) != 2 {
		t.Fatalf("got the events %+v, want one for the tasks and one for the worker", events)
	}

	w.Summarize()
	if len(events) != 3 {
		t.Fatalf("got the events %+v, want one summary", events)
	}
	w.Task(9, "lab", "x")
	if len(events) != 4 {
		t.Error("the warning is not shown again after the summary")
	}
}

func TestGuestsCannotSilenceOtherSites(t *testing.T) {
	shown := 0
	w := NewWarnings(func(record.EventData) { shown++ })
	for i := range maxWarnings {
		w.Task(i, "guest-1", strconv.Itoa(i))
	}
	w.Task(0, "lab", "x")
	if want := maxGuestWarnings + 1; shown != want {
		t.Errorf("%d warnings are shown, want %d", shown, want)
	}
}

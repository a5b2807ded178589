package sweep_test

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// leave makes a pilot hand its undelivered results to the hub and exit. The primary learns of the exit
// after the delay until.
func (w *world) leave(m *machine, until time.Duration) {
	if m.q == nil {
		return
	}
	if w.hub == nil {
		w.hub = &machine{id: wire.NodeID{byte(len(w.nodes) + 1)}, host: "hub", life: 1, q: sweep.NewQueue(job, 1), kept: make(map[uint64]wire.Bundle)}
		w.nodes = append(w.nodes, w.hub)
	}
	for _, seq := range slices.Sorted(maps.Keys(m.kept)) {
		b := m.kept[seq]
		b.Root[1] = byte(w.hub.life)
		w.pilot(w.hub, func(fx *sweep.Effects) { w.hub.kept[w.hub.q.Hold(w.now, m.id, b, fx)] = b })
	}
	w.end(m, until)
}

// No task runs again if a pilot must leave while the launcher is offline. It does not matter whether the
// launcher first learns of the pilot's exit or of its results.
func TestHandoverAvoidsReruns(t *testing.T) {
	for _, noticeDelay := range []time.Duration{0, time.Hour} {
		w := newWorld(t, sweep.Spec{Tasks: 100})
		w.took = func(*machine, uint32) time.Duration { return time.Minute }
		m := w.add("a", 4)
		w.after(5*time.Minute, func() { m.cut = true })
		w.after(time.Hour, func() {
			w.leave(m, noticeDelay)
			w.hub.cut = true
			w.after(30*time.Minute, func() { w.hub.cut = false })
		})
		w.run(3 * time.Hour)
		w.complete(100)
		if w.runs != 100 || len(w.again) > 0 {
			t.Errorf("%d tasks ran, repeated: %q; want 100 and no repeats", w.runs, w.again)
		}
	}
}

// No task runs again if its results are being collected when its pilot leaves.
func TestHandoverDuringCollection(t *testing.T) {
	w := newWorld(t, sweep.Spec{Tasks: 4})
	w.rtt = 20 * time.Second
	m := w.add("a", 4)
	var poll func()
	poll = func() {
		if w.coming > 0 {
			w.leave(m, time.Minute)
		} else {
			w.after(time.Second, poll)
		}
	}
	w.after(0, poll)
	w.run(time.Hour)
	w.complete(4)
	if w.runs != 4 || len(w.again) > 0 {
		t.Errorf("%d tasks ran, repeated: %q; want 4 and no repeats", w.runs, w.again)
	}
}

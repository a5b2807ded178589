package sweep_test

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// leave has a pilot hand over what is not at home, and end.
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

// TestHandedOver holds that nothing runs again when a pilot has to leave while home is away, whether home
// hears first that the pilot is gone or what it left.
func TestHandedOver(t *testing.T) {
	for _, heard := range []time.Duration{0, time.Hour} {
		w := newWorld(t, sweep.Spec{Tasks: 100})
		w.took = func(*machine, uint32) time.Duration { return time.Minute }
		m := w.add("a", 4)
		w.after(5*time.Minute, func() { m.cut = true })
		w.after(time.Hour, func() {
			w.leave(m, heard)
			w.hub.cut = true
			w.after(30*time.Minute, func() { w.hub.cut = false })
		})
		w.run(3 * time.Hour)
		w.complete(100)
		if w.runs != 100 || len(w.again) > 0 {
			t.Errorf("%d tasks ran, again %q", w.runs, w.again)
		}
	}
}

// TestHandedOverMeanwhile holds the same for results that are on their way home when their pilot leaves.
func TestHandedOverMeanwhile(t *testing.T) {
	w := newWorld(t, sweep.Spec{Tasks: 4})
	w.rtt = 20 * time.Second
	m := w.add("a", 4)
	var look func()
	look = func() {
		if w.coming > 0 {
			w.leave(m, time.Minute)
		} else {
			w.after(time.Second, look)
		}
	}
	w.after(0, look)
	w.run(time.Hour)
	w.complete(4)
	if w.runs != 4 || len(w.again) > 0 {
		t.Errorf("%d tasks ran, again %q", w.runs, w.again)
	}
}

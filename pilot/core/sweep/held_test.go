package sweep_test

import (
	"maps"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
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

// twoCopies is a launcher's dispatcher, and a pilot and a hub that both have the results of its tasks.
type twoCopies struct {
	*sweep.Dispatcher
	fx         sweep.Effects
	pilot, hub wire.NodeID
	bundles    []wire.Bundle
}

// newTwoCopies returns a sweep in which each task has a bundle.
func newTwoCopies(t *testing.T, tasks int) *twoCopies {
	d, err := sweep.New(job, sweep.Spec{Tasks: tasks, AwaitRecord: true, Proven: true}, time.Hour)
	if err != nil {
		t.Fatal(err)
	}
	c := &twoCopies{Dispatcher: d, pilot: wire.NodeID{1}, hub: wire.NodeID{2}}
	c.Meet(0, sweep.Pilot{ID: c.pilot, Site: "a", Host: "a"})
	c.Slots(0, c.pilot, tasks, &c.fx)
	c.AddHolder(c.hub, false)

	for i := range uint32(tasks) {
		ended := []wire.TaskEnd{{Index: i, Attempt: 1, Exit: wire.Exit{Reason: wire.ExitProgram}}}
		c.bundles = append(c.bundles, wire.Bundle{Seq: uint64(i + 1), Root: wire.Digest{1}, Ended: ended})
	}
	return c
}

func (c *twoCopies) report(nodes ...wire.NodeID) {
	for _, node := range nodes {
		bundles := slices.Clone(c.bundles)
		for i := range bundles {
			if node == c.hub {
				bundles[i].Of = c.pilot
			}
		}
		c.Report(mono.At(time.Second), node, &wire.TaskReport{Job: job, Term: 1, Life: 1, Bundles: bundles}, &c.fx)
	}
}

// released reports whether a node has been told by now to delete a bundle.
func (c *twoCopies) released(now mono.Instant, node wire.NodeID) bool {
	c.Tick(now, &c.fx)
	return slices.ContainsFunc(c.fx.Sends, func(s sweep.Send) bool { return s.To == node && s.Msg.(*wire.Tasks).Delivered > 0 })
}

// The launcher downloads one copy, or the other if that fails. Both stay until the results are on its disk.
func TestSpareCopy(t *testing.T) {
	for _, hubIsFirst := range []bool{false, true} {
		for _, fails := range []bool{false, true} {
			c := newTwoCopies(t, 1)
			first := c.pilot
			second := c.hub
			if hubIsFirst {
				first, second = second, first
			}
			c.report(first, second)

			source := first
			downloads := 1
			if fails {
				c.Collected(mono.At(time.Second), first, 1, "gone", &c.fx)
				source = second
				downloads = 2
			}
			if got := c.fx.Collects; len(got) != downloads || got[downloads-1].Node != source {
				t.Fatalf("hub first %v, failure %v: got the downloads %+v", hubIsFirst, fails, got)
			}

			c.Collected(mono.At(time.Second), source, 1, "", &c.fx)
			if len(c.fx.Done) != 1 || len(c.fx.Requeues) > 0 || c.released(mono.At(time.Minute), second) {
				t.Fatalf("hub first %v, failure %v: got %+v before the record; want one result, and no release", hubIsFirst, fails, c.fx)
			}
			c.Recorded(mono.At(time.Minute), source, 1, true)
			if !c.released(mono.At(2*time.Minute), first) || !c.released(mono.At(2*time.Minute), second) {
				t.Errorf("hub first %v, failure %v: a node keeps its copy", hubIsFirst, fails)
			}
		}
	}
}

// After the death of a pilot, only the downloads that have begun wait for it. There are more bundles than may be
// downloaded at a time.
func TestSparesReplaceDeadPilot(t *testing.T) {
	const tasks = 100
	c := newTwoCopies(t, tasks)
	c.report(c.pilot, c.hub)
	begun := len(c.fx.Collects)
	c.Lost(mono.At(time.Second), c.pilot, wire.Reason{Code: wire.ReasonKilled}, &c.fx)

	for i := 0; i < len(c.fx.Collects); i++ {
		request := c.fx.Collects[i]
		err := ""
		if request.Node == c.pilot {
			err = "gone"
		}
		c.Collected(mono.At(time.Second), request.Node, request.Bundle.Seq, err, &c.fx)
	}
	if len(c.fx.Collects) != begun+tasks || len(c.fx.Done) != tasks || len(c.fx.Losses) > 0 {
		t.Errorf("%d downloads, %d results and the losses %v; want %d, %d and none", len(c.fx.Collects), len(c.fx.Done), c.fx.Losses, begun+tasks, tasks)
	}
}

func TestLossOfBothCopiesIsReported(t *testing.T) {
	c := newTwoCopies(t, 1)
	c.report(c.pilot, c.hub)
	c.Collected(mono.At(time.Second), c.pilot, 1, "gone", &c.fx)
	c.Collected(mono.At(time.Second), c.hub, 1, "gone", &c.fx)
	if got := c.fx.Losses; len(got) != 1 || got[0].Count != 1 || got[0].Site != "a" || c.Summary().Waiting != 1 {
		t.Errorf("got the losses %+v and %+v; want one task of site a, which waits", got, c.Summary())
	}
}

// No copy of a bundle that the launcher could not store is acknowledged, whenever it is reported.
func TestUnstoredBundleIsAnException(t *testing.T) {
	for _, hubIsLate := range []bool{false, true} {
		c := newTwoCopies(t, 1)
		c.report(c.pilot)
		if !hubIsLate {
			c.report(c.hub)
		}
		c.Collected(mono.At(time.Second), c.pilot, 1, "", &c.fx)
		c.Recorded(mono.At(time.Second), c.pilot, 1, false)
		if hubIsLate {
			c.report(c.hub)
		}

		for _, node := range []wire.NodeID{c.pilot, c.hub} {
			if !c.released(mono.At(time.Minute), node) {
				t.Errorf("hub late %v: node %v gets no acknowledgement", hubIsLate, node)
			}
		}
		for _, s := range c.fx.Sends {
			if m := s.Msg.(*wire.Tasks); m.Delivered > 0 && !slices.Equal(m.Unstored, []uint64{1}) {
				t.Errorf("hub late %v: node %v is told to delete the bundle: %+v", hubIsLate, s.To, m)
			}
		}
	}
}

package sweep

import (
	"slices"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A broken host, on which every task fails within a second, would eat a sweep: it is always the
// first that has room for more. So a host has to show that tasks can end well there. When
// its first ones all fail it waits until another host has shown it: then it gets no more, and what failed
// there runs again elsewhere. When all hosts fail so, it is the program, and the sweep stops.
const (
	suspectAfter = 5
	loneAfter    = 20 // where there is no other host
)

type host struct {
	slots  int
	well   bool     // a task ended well there
	failed []uint32 // the tasks that did not, until one does
	broken bool
}

func (d *Dispatcher) hostOf(name string) *host {
	h := d.hosts[name]
	if h == nil {
		h = new(host)
		d.hosts[name] = h
	}
	return h
}

func (h *host) suspect() bool { return !h.well && !h.broken && len(h.failed) >= suspectAfter }

// lone reports whether no other host has workers.
func (d *Dispatcher) lone(h *host) bool { return h.slots == d.slots }

// mayRun reports whether a host gets tasks.
func (d *Dispatcher) mayRun(h *host) bool { return !h.broken && (!h.suspect() || d.lone(h)) }

// failedAt counts a task that has failed against its host.
func (d *Dispatcher) failedAt(h *host, i uint32) {
	if h.well {
		return
	}
	h.failed = append(h.failed, i)
	d.doubts = d.doubts || len(h.failed) >= suspectAfter
}

// wellAt clears a host of all doubt.
func (h *host) wellAt() { h.well, h.failed = true, nil }

// judge decides on hosts that are suspect.
func (d *Dispatcher) judge(fx *Effects) {
	if !d.doubts || d.Calling() || !d.stopped.IsZero() {
		return
	}
	well, suspects, slots := false, 0, 0
	for _, h := range d.hosts {
		well = well || h.well
		if h.suspect() {
			suspects++
			slots += h.slots
		}
	}
	switch {
	case suspects == 0:
		d.doubts = false
	case well:
		for _, p := range d.pilots { // in an order that does not change
			if p.host.suspect() {
				d.breakHost(p, fx)
			}
		}
	case slots == d.slots && slots > 0 && (suspects > 1 || d.failedAlone()):
		d.Stop(wire.Reason{Code: wire.ReasonAllHostsFailed})
	}
}

// failedAlone reports whether the only host has had its chance.
func (d *Dispatcher) failedAlone() bool {
	for _, h := range d.hosts {
		if h.suspect() && len(h.failed) >= loneAfter {
			return true
		}
	}
	return false
}

// breakHost gives the host of a pilot no more tasks, and runs elsewhere what has failed there.
func (d *Dispatcher) breakHost(p *pilot, fx *Effects) {
	h := p.host
	h.broken = true
	var again []wire.TaskEnd
	for _, i := range h.failed {
		t := &d.tasks[i]
		if d.pilots[t.pilot].host != h || t.state != taskComing && t.state != taskDone && t.state != taskGivenUp {
			continue
		}
		again = append(again, wire.TaskEnd{Index: i, Attempt: t.attempt, Exit: wire.Exit{Reason: t.reason, Code: t.status}})
		if t.state != taskComing {
			d.left++
		}
		d.forgive(i)
		d.queue(i)
	}
	h.failed = nil
	why := wire.Reason{Code: wire.ReasonFirstTasksFailed, Number: int64(max(len(again), suspectAfter))}
	if len(again) > 0 {
		slices.SortFunc(again, func(a, b wire.TaskEnd) int { return int(a.Index) - int(b.Index) })
		fx.Again = append(fx.Again, Again{p.id, again, why})
	}
	for _, q := range d.pilots {
		if q.host == h {
			fx.Broken = append(fx.Broken, Broken{q.id, why})
		}
	}
}

// checkFails stops the sweep when as many tasks have failed as may. Those of a host that may be broken
// do not count, as long as there is another.
func (d *Dispatcher) checkFails() {
	if d.spec.MaxFails == 0 || d.fails < d.spec.MaxFails || !d.stopped.IsZero() {
		return
	}
	n := d.fails
	for _, h := range d.hosts {
		if !h.well && !d.lone(h) {
			for _, i := range h.failed {
				if d.tasks[i].failed() {
					n--
				}
			}
		}
	}
	if n >= d.spec.MaxFails {
		d.Stop(wire.Reason{Code: wire.ReasonMaxFails, Number: int64(n)})
	}
}

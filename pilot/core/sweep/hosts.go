package sweep

import (
	"slices"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A broken host, on which every task fails within a second, would consume a whole sweep, because it is
// always the first to have room for more tasks. Each host must therefore prove that tasks can succeed on
// it. A host whose first tasks all fail is paused until a task has succeeded on another host. It is then
// considered broken: it gets no more tasks, and its failed tasks run again elsewhere. If all hosts fail in
// this way, the program is at fault and the sweep stops.
const (
	suspectAfter     = 5
	onlyHostFailures = 20 // number of failed tasks without a success that stops the sweep if there is only one host
)

type host struct {
	slots     int
	succeeded bool     // a task has succeeded on the host
	failed    []uint32 // failed tasks, recorded until the first success
	broken    bool
	guest     bool
}

func (h *host) suspect() bool { return !h.succeeded && !h.broken && len(h.failed) >= suspectAfter }

// isOnlyHost reports whether no other host has workers. The user's hosts do not rely on guests, which may
// never finish a task. A guest is never the only host while the user's own sites can run tasks.
func (d *Dispatcher) isOnlyHost(h *host) bool {
	if !d.Guests.ownSites {
		return h.slots == d.slots
	}
	return !h.guest && h.slots == d.slots-d.guestSlots
}

// mayRun reports whether h may receive tasks.
func (d *Dispatcher) mayRun(h *host) bool { return !h.broken && (!h.suspect() || d.isOnlyHost(h)) }

// failedAt counts the failure of task i against h.
func (d *Dispatcher) failedAt(h *host, i uint32) {
	if h.succeeded {
		return
	}
	h.failed = append(h.failed, i)
	d.hasSuspects = d.hasSuspects || len(h.failed) >= suspectAfter
}

// markSucceeded records that a task has succeeded on h, which clears any suspicion.
func (h *host) markSucceeded() { h.succeeded, h.failed = true, nil }

// checkHosts marks hosts on which all tasks have failed as broken, if a task has succeeded elsewhere. It
// stops the sweep if all hosts are failing.
func (d *Dispatcher) checkHosts(fx *Effects) {
	if !d.hasSuspects || d.Takeover.InRollCall() || !d.stopped.IsZero() {
		return
	}
	anySucceeded, suspects, slots := false, 0, 0
	for _, h := range d.hosts {
		anySucceeded = anySucceeded || h.succeeded
		if h.suspect() {
			suspects++
			slots += h.slots
		}
	}
	switch {
	case suspects == 0:
		d.hasSuspects = false
	case anySucceeded:
		for _, p := range d.pilots { // iterate over pilots for a deterministic order
			if p.host.suspect() {
				d.breakHost(p, fx)
			}
		}
	case d.Guests.ownSites && d.slots == d.guestSlots: // guests alone cannot stop the sweep
	case slots == d.slots && slots > 0 && (suspects > 1 || d.failedAlone()):
		d.Stop(wire.Reason{Code: wire.ReasonAllHostsFailed})
	}
}

// failedAlone reports whether some host has had onlyHostFailures failed tasks and no successful one.
func (d *Dispatcher) failedAlone() bool {
	for _, h := range d.hosts {
		if h.suspect() && len(h.failed) >= onlyHostFailures {
			return true
		}
	}
	return false
}

// breakHost marks the host of p as broken and requeues the tasks that failed on it.
func (d *Dispatcher) breakHost(p *pilot, fx *Effects) {
	h := p.host
	h.broken = true
	var again []wire.TaskEnd
	for _, i := range h.failed {
		t := &d.tasks[i]
		if d.pilots[t.pilot].host != h || t.state != taskCollecting && t.state != taskDone && t.state != taskGivenUp {
			continue
		}
		again = append(again, wire.TaskEnd{Index: i, Attempt: t.attempt, Exit: wire.Exit{Reason: t.reason, Code: t.status}})
		if t.state != taskCollecting {
			d.countLeft(i, +1)
		}
		d.uncountFailure(i)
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

// checkFails stops the sweep when the number of failed tasks reaches MaxFails. Failures on a host that may
// be broken do not count, as long as there is another host.
func (d *Dispatcher) checkFails() {
	if d.spec.MaxFails == 0 || d.fails < d.spec.MaxFails || !d.stopped.IsZero() {
		return
	}
	n := d.fails
	for _, h := range d.hosts {
		if !h.succeeded && !d.isOnlyHost(h) {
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

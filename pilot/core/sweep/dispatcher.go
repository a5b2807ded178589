package sweep

import (
	"cmp"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// maxLosses is how often a task may be lost to a failure of Zorilla, as opposed to a failure of its
// program, before the task is given up.
const maxLosses = 6

const unusedPause = 10 * time.Second // delay before idle workers are released, as a lost task may need one

// Dispatcher is the state of a sweep on the node that manages it (the primary). It assigns tasks to pilots, and
// accepts their results. Its exported fields are the parts with rules of their own.
type Dispatcher struct {
	Guests   *Guests
	Checks   *Checks
	Takeover *Takeover
	Shares   *Shares

	*state
	job   wire.JobID
	lease time.Duration // how long pilots continue without the sweep's managing node
	seq   uint64        // sequence number of the newest batch

	hasSuspects bool // some host may have had only failed tasks; see [host.suspect]
	guestSlots  int  // total slots of all guests

	// Estimates from the latest Tick.
	idle    int           // slots without a task
	ahead   int           // tasks that wait, here or on pilots
	horizon time.Duration // time until no task waits; at most the lease
	took    time.Duration // average duration of a task; 0 until one has ended

	fromOwn, fromGuests collector // separate, so that guests cannot delay the results of other pilots

	unrecorded int // number of result bundles, of all pilots, that are downloaded but not yet on the launcher's disk
}

// New returns the dispatcher of a new sweep. lease is how long pilots continue without the sweep's
// managing node.
func New(job wire.JobID, spec Spec, lease time.Duration) (*Dispatcher, error) {
	if err := spec.Validate(); err != nil {
		return nil, err
	}

	s := newState(spec)
	d := &Dispatcher{
		Guests: &Guests{state: s, ownSites: spec.OwnSites},
		Checks: newChecks(s),
		Shares: &Shares{state: s, bits: make(map[string]uint32)},
		state:  s,
		job:    job,
		lease:  lease,
	}
	d.Takeover = &Takeover{state: s, shares: d.Shares}
	return d, nil
}

// queueFor returns the set from which p gets its next tasks.
func (d *Dispatcher) queueFor(p *pilot) *pending {
	if d.checks.n > 0 && !p.guest {
		return &d.checks
	}
	if d.reserved.n > 0 && !d.Guests.distrusts(p) {
		return &d.reserved
	}
	return &d.wait
}

// Slots sets the number of the job's workers on a pilot, and assigns tasks to new workers. host is the
// pilot's host name.
func (d *Dispatcher) Slots(now time.Duration, id wire.NodeID, host string, slots int, fx *Effects) {
	p := d.index[id]
	if p == nil {
		if slots == 0 {
			return
		}
		p = d.add(id, d.hostOf(host))
	}
	d.activate(p)
	more := slots > p.slots
	d.slots += slots - p.slots
	p.host.slots += slots - p.slots
	if p.guest {
		d.guestSlots += slots - p.slots
	}
	p.slots = slots
	switch {
	case more && p.host.broken:
		fx.Broken = append(fx.Broken, Broken{id, wire.Reason{Code: wire.ReasonHostBroken}})
	case more:
		d.feed(now, p, fx)
		if p.unsent() {
			d.send(now, p, fx)
		}
	}
}

// AnySucceeded reports whether a task has succeeded on any host.
func (d *Dispatcher) AnySucceeded() bool {
	for _, h := range d.hosts {
		if h.succeeded {
			return true
		}
	}
	return false
}

// Lost records that a pilot is gone or has forgotten the job, and requeues its tasks. A result that the
// pilot reports later still counts if the task has not started elsewhere.
func (d *Dispatcher) Lost(id wire.NodeID) {
	if p := d.index[id]; p != nil {
		d.lose(p)
		d.loseResults(p)
	}
}

// Tick assigns tasks to pilots that have room and retransmits unacknowledged batches. It should be called
// at the time that [Dispatcher.Next] returns, and soon after every change.
func (d *Dispatcher) Tick(now time.Duration, fx *Effects) {
	d.Takeover.tick(now)
	d.checkHosts(fx)
	d.Guests.findOverdue(now)
	d.estimate(now)
	for _, p := range d.active {
		d.feed(now, p, fx)
	}
	d.estimate(now)
	if d.idle > 0 && d.wait.n == 0 {
		for _, p := range d.active {
			if p.silent && p.assigned > 0 {
				d.lose(p)
			}
		}
	}
	d.recall(now)
	for _, p := range d.active {
		if p.unsent() || len(p.batches) > 0 && now >= p.due || p.ackAt != 0 && now >= p.ackAt {
			d.send(now, p, fx)
		}
	}
	d.active = slices.DeleteFunc(d.active, (*pilot).dormant)
}

// Next returns the time at which Tick should be called, or false if no call is needed.
func (d *Dispatcher) Next() (next time.Duration, some bool) {
	at := func(t time.Duration) {
		if !some || t < next {
			next, some = t, true
		}
	}
	if d.Takeover.InRollCall() {
		at(d.Takeover.roll.end())
	}
	for _, p := range d.active {
		if p.sendable() > 0 {
			at(p.due)
		}
		if p.ackAt != 0 {
			at(p.ackAt)
		}
		if p.idleAt != 0 {
			at(p.idleAt)
		}
	}
	return next, some
}

// Silent records that a pilot has stopped responding, or responds again. A silent pilot continues and its
// results count, but its tasks are reassigned when other pilots are idle.
func (d *Dispatcher) Silent(id wire.NodeID, silent bool) {
	if p := d.index[id]; p != nil {
		p.silent = silent
	}
}

// Spare stops assigning tasks to a pilot and recalls its tasks that have not started.
func (d *Dispatcher) Spare(id wire.NodeID) {
	if p := d.index[id]; p != nil {
		p.spared = true
	}
}

// Up records that a pilot has become reachable.
func (d *Dispatcher) Up(now time.Duration, id wire.NodeID) {
	if p := d.index[id]; p != nil {
		p.due, p.backoff = now, 0
	}
}

// Wanted returns how many more workers the remaining tasks could use. The result does not exceed the
// parameter most.
func (d *Dispatcher) Wanted(most int) int {
	if !d.stopped.IsZero() {
		return 0
	}
	n := d.waiting() + len(d.Guests.overdue)
	for i := 0; i < len(d.active) && n < most; i++ {
		n += max(0, d.active[i].assigned-d.active[i].slots)
	}
	return min(n, most)
}

// Unused returns the pilots whose workers have been idle for unusedPause while no task waits. These
// workers could do other work or exit.
func (d *Dispatcher) Unused(now time.Duration) (list []wire.NodeID) {
	for _, p := range d.active {
		switch {
		case p.slots == 0 || p.assigned > 0 || d.stopped.IsZero() && (d.queueFor(p).n > 0 || p.host.suspect() || d.Guests.isRacing(p)):
			p.idleAt = 0
		case p.guest && d.Checks.OnlyChecksLeft(): // the job may have no other workers to give to the checks
			list = append(list, p.id)
		case p.idleAt == 0:
			p.idleAt = now + unusedPause
		case now >= p.idleAt:
			list = append(list, p.id)
		}
	}
	return list
}

// Stop stops assigning tasks and recalls those that have not started.
func (d *Dispatcher) Stop(reason wire.Reason) {
	d.stopped = cmp.Or(d.stopped, reason)
	d.Takeover.AwaitNoSites()
}

// Stopped returns the reason why dispatching has stopped, or the zero Reason if it has not.
func (d *Dispatcher) Stopped() wire.Reason { return d.stopped }

// Ended reports whether no task remains to be run and no result remains to be delivered.
func (d *Dispatcher) Ended() bool {
	if d.unrecorded > 0 {
		return false
	}
	if d.stopped.IsZero() {
		return d.left == 0
	}
	for _, p := range d.active {
		if p.assigned > 0 || len(p.gathers) > 0 {
			return false
		}
	}
	return !d.Takeover.InRollCall()
}

// Gathering reports whether results are being collected, or nodes are still reporting them after a
// takeover.
func (d *Dispatcher) Gathering() bool {
	return d.fromOwn.running+d.fromGuests.running > 0 || d.unrecorded > 0 || d.Takeover.InRollCall()
}

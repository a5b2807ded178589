package sweep

import (
	"cmp"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// maxLosses is how often a task may be lost to a failure of Zorilla, as opposed to a failure of its
// program, before the task is given up.
const maxLosses = 6

const unusedPause = 2 * time.Second // delay before idle workers are released, as a lost task may need one

// Dispatcher is the state of a sweep on its primary. It assigns tasks to pilots, and accepts their results. Its
// exported fields are the parts with rules of their own.
type Dispatcher struct {
	Hosts    *Hosts
	Deaths   *Deaths
	Guests   *Guests
	Takeover *Takeover
	Shares   *Shares
	Loans    *Loans

	*state
	job   wire.JobID
	lease time.Duration // how long pilots continue without the sweep's primary
	seq   uint64        // sequence number of the newest batch

	timing timing
	spread float64      // position of the next sample within its stride, from 0 to 1
	wake   mono.Instant // when a policy needs the next Tick; 0 if none does

	// Estimates from the latest Tick.
	idle    int           // slots without a task
	ahead   int           // tasks that wait, here or on pilots
	horizon time.Duration // time until no task waits; at most the lease
	took    time.Duration // average duration of a task; 0 until one has ended

	fromOwn, fromGuests collector // separate, so that guests cannot delay the results of other pilots

	transfers  map[bundleKey]*transfer
	unstored   map[bundleKey]bool // the bundles that the launcher could not store
	unrecorded int                // number of result bundles, of all pilots, that are downloaded but not yet on the launcher's disk

	missing []*missingResults // at most one for each site

	discardsStopped bool // see [Dispatcher.DiscardStopped]
}

// New returns the dispatcher of a new sweep. lease is how long pilots continue without the sweep's
// primary.
func New(job wire.JobID, spec Spec, lease time.Duration) (*Dispatcher, error) {
	if err := spec.Validate(); err != nil {
		return nil, err
	}

	s := newState(spec)
	d := &Dispatcher{
		Hosts:  &Hosts{state: s, expected: spec.Expected, opening: opening{over: spec.Proven}},
		Deaths: &Deaths{state: s, suspects: make(map[uint32]*suspect)},
		Guests: &Guests{state: s, ownSites: spec.OwnSites},
		Shares: newShares(s),
		state:  s,
		timing: timing{limit: spec.Walltime, checkpoints: spec.Checkpoints, overruns: make(map[uint32]overrun)},
		job:    job,
		lease:  lease,

		transfers: make(map[bundleKey]*transfer),
	}
	d.Takeover = &Takeover{state: s, shares: d.Shares, heard: make(map[string]mono.Instant)}
	d.Loans = newLoans(d)
	return d, nil
}

// A Pilot describes a pilot that offers workers to the sweep.
type Pilot struct {
	ID         wire.NodeID
	Site, Host string
	Lifetime   wire.Lifetime
	Memory     int64 // in bytes; 0 if unknown
	InBatchJob bool  // a scheduler can explain the pilot's end; see [Deaths.Explain]
	Paid       bool  // the host is rented, and its site's manager assigns tasks while the launcher is away
}

// Meet records a pilot that offers workers. It must be called before the pilot gets any.
func (d *Dispatcher) Meet(now mono.Instant, about Pilot) {
	d.Locate(about.ID, about.Site)
	p := d.index[about.ID]
	if p == nil {
		p = d.add(about.ID, d.hostOf(about.Host))
	}

	p.host.SetUntrusted(d.Guests.distrusts(p))
	p.inBatchJob = about.InBatchJob
	p.paid = about.Paid
	p.memory = about.Memory
	if !p.guest {
		d.timing.began = cmp.Or(d.timing.began, max(now, 1))
		p.life.set(now, about.Lifetime, d.timing.began)
	}

	p.gone = p.excluded
	p.recount()
	d.Deaths.returned(p)
}

// Refusal returns for how long a pilot should get no workers, or 0 if it may have some now. If the pilot will never be
// of use again, Refusal also adds it to fx.
func (d *Dispatcher) Refusal(now mono.Instant, id wire.NodeID, fx *Effects) time.Duration {
	p := d.index[id]
	if !p.released.IsZero() { // the pilot may have missed the first message
		fx.Released = append(fx.Released, Released{id, p.released})
	}
	d.checkPilot(now, p, fx)

	switch {
	case p.excluded, p.late, p.spared:
		return d.lease
	case d.Hosts.withholds(p):
		return standbyWait
	case d.Hosts.paused(p):
		_, next := d.judge.Probes(now, p.host.Host)
		return next.Sub(now)
	}
	return 0
}

// Slots sets the number of the job's workers on a pilot, and assigns tasks to new workers.
func (d *Dispatcher) Slots(now mono.Instant, id wire.NodeID, slots int, fx *Effects) {
	p := d.index[id]
	if p == nil {
		return
	}
	d.activate(p)
	more := slots > p.slots
	d.slots += slots - p.slots
	p.slots = slots
	p.mostSlots = max(p.mostSlots, slots)
	p.recount()
	if !more {
		return
	}

	p.life.begin(now)
	d.feed(now, p, fx)
	if p.unsent() {
		d.send(now, p, fx)
	}
}

// Lost records that a pilot is gone for the given reason, or has forgotten the job, and requeues its tasks. A result
// that the pilot reports later still counts if the task has not started elsewhere.
func (d *Dispatcher) Lost(now mono.Instant, id wire.NodeID, why wire.Reason, fx *Effects) {
	p := d.index[id]
	if p == nil {
		return
	}
	if !why.IsZero() {
		p.retire()
		d.replaceSource(p, fx)
	}
	d.Deaths.lost(now, p, why, cmp.Or(p.took, d.took), fx)
	assigned := d.AssignedTo(id)
	d.lose(p)
	d.withholdCancelled(now, assigned)

	// A launcher that returns reaches the nodes one by one. A pilot may have given it its results, and then have left or
	// stopped answering this manager. Those tasks must not run again. See TestManagerRepeatsOnlyLostResults.
	//
	// Outside a batch job, a node's results stay on its disk, where the launcher finds them. In one, a pilot whose hub is gone
	// writes them to the shared directory. See TestHubDiesBeforeItsAppointment and TestPilotWithRecordsEndsWithoutHub.
	hadOnlyCopies := p.inBatchJob && !d.spec.SucceedsHub
	if hadOnlyCopies && !HasMovedOn(why) {
		if n := d.loseResults(p); n > 0 {
			fx.Losses = append(fx.Losses, Loss{d.sites[id], n, why})
		}
	}

	// A provider can report the end of an instance before the hub that has its results is reachable.
	if p.paid {
		d.Shares.withholdRequeued()
	}
}

// HasMovedOn reports whether a reason for [Dispatcher.Lost] means that the pilot has left in order, or has forgotten the job.
func HasMovedOn(why wire.Reason) bool {
	return why.IsZero() || why.Code == wire.ReasonNoWork || why.Code == wire.ReasonRunOver
}

// review applies the policies for failed tasks, unless the sweep's state is incomplete or no longer matters.
func (d *Dispatcher) review(now mono.Instant, fx *Effects) {
	if d.stopped.IsZero() && !d.Takeover.InRollCall() {
		d.Hosts.review(now, fx)
	}
}

// checkFailures stops the sweep if too many tasks have failed.
func (d *Dispatcher) checkFailures(now mono.Instant, fx *Effects) {
	if d.stopped.IsZero() && !d.Takeover.InRollCall() {
		d.Hosts.checkFailures(now, fx)
	}
}

// checkPilot releases p if it is idle and can take no more tasks, because of its wall time or its host.
func (d *Dispatcher) checkPilot(now mono.Instant, p *pilot, fx *Effects) {
	p.late = d.timing.isLate(now, p)
	if p.life.limited() {
		d.wakeAt(now, p.life.freshUntil)
		d.wakeAt(now, d.timing.lastStart(p))
	}

	brokenAt, broken := d.Hosts.givesUpAt(now, p)
	d.wakeAt(now, brokenAt)
	mustFinish := p.assigned > 0 && !p.guest
	if p.excluded || mustFinish {
		return
	}

	var why wire.Reason
	switch {
	case broken && now >= brokenAt:
		why.Code = wire.ReasonHostBroken
		p.host.exclusions++
		fx.Broken = append(fx.Broken, Broken{p.id, why})
	case p.late || d.onlyLongerTasksWait(now, p):
		why.Code = wire.ReasonWalltime
	default:
		return
	}

	if p.life.limited() {
		p.released = why
		fx.Released = append(fx.Released, Released{p.id, why})
	}
	p.excluded = true
	p.retire()
}

// onlyLongerTasksWait reports whether tasks wait, and all have already run for longer than p can.
func (d *Dispatcher) onlyLongerTasksWait(now mono.Instant, p *pilot) bool {
	if d.again.n == 0 || d.again.n < d.waiting() || p.life.fresh(now) {
		return false
	}
	for i := range d.again.all {
		if o, ok := d.timing.overruns[i]; !ok || p.life.lasts(now, o.needs()) {
			return false
		}
	}
	return true
}

// wakeAt requests a Tick at the time t, if that is in the future.
func (d *Dispatcher) wakeAt(now, t mono.Instant) {
	if t > now && (d.wake == 0 || t < d.wake) {
		d.wake = t
	}
}

// Tick assigns tasks to pilots that have room and retransmits unacknowledged batches. It should be called
// at the time that [Dispatcher.Next] returns, and soon after every change.
func (d *Dispatcher) Tick(now mono.Instant, fx *Effects) {
	d.Takeover.tick(now)
	d.wake = 0
	d.wakeAt(now, d.Shares.restore(now))
	d.wakeAt(now, d.Deaths.convict(now, func(i uint32, exit wire.Exit) { d.fail(i, exit, fx) }))
	for _, p := range d.active {
		p.unranked = p.finishing()
		d.checkPilot(now, p, fx)
	}
	d.review(now, fx)
	d.wakeAt(now, d.Loans.tick(now, fx))

	d.Guests.findOverdue(now)
	d.estimate(now)
	for _, p := range d.active {
		d.feed(now, p, fx)
	}
	d.checkFailures(now, fx)
	d.wakeAt(now, d.Hosts.next(now))

	d.estimate(now)
	if d.idle > 0 && d.wait.n == 0 {
		for _, p := range d.active {
			if p.guest && p.silent && p.assigned > 0 {
				d.lose(p)
			}
		}
	}
	d.recall(now)
	for _, p := range d.active {
		resendDue := len(p.batches) > 0 && now >= p.due
		ackDue := p.ackAt != 0 && now >= p.ackAt
		if p.unsent() || resendDue || ackDue {
			d.send(now, p, fx)
		}
	}
	d.active = slices.DeleteFunc(d.active, (*pilot).dormant)
}

// Next returns the time at which Tick should be called, or false if no call is needed.
func (d *Dispatcher) Next() (next mono.Instant, some bool) {
	at := func(t mono.Instant) {
		if !some || t < next {
			next = t
			some = true
		}
	}

	if d.Takeover.roll.until != 0 {
		at(d.Takeover.roll.end())
	}
	if d.wake != 0 {
		at(d.wake)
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

// Silent records that a pilot has stopped responding, or responds again. A silent pilot keeps its tasks, and gets
// no more. Only the tasks of a silent guest are reassigned when other pilots are idle.
func (d *Dispatcher) Silent(id wire.NodeID, silent bool) {
	if p := d.index[id]; p != nil {
		p.silent = silent
		p.recount()
	}
}

// Spare stops assigning tasks to a pilot and recalls its tasks that have not started.
func (d *Dispatcher) Spare(id wire.NodeID) {
	if p := d.index[id]; p != nil {
		p.spared = true
		p.recount()
	}
}

// Spared reports whether [Dispatcher.Spare] was called for a pilot.
func (d *Dispatcher) Spared(id wire.NodeID) bool { return d.index[id] != nil && d.index[id].spared }

// EndsBy reports whether a pilot is expected to run out of wall time for tasks by the given time.
func (d *Dispatcher) EndsBy(id wire.NodeID, t mono.Instant) bool {
	p := d.index[id]
	return p != nil && p.life.limited() && d.timing.expectedEnd(p) <= t
}

// Up records that a pilot has become reachable.
func (d *Dispatcher) Up(now mono.Instant, id wire.NodeID) {
	if p := d.index[id]; p != nil {
		p.due = now
		p.backoff = 0
	}
}

// Wanted returns how many more workers the remaining tasks could use. The result does not exceed the
// parameter most.
func (d *Dispatcher) Wanted(most int) int {
	if !d.stopped.IsZero() {
		return 0
	}
	n := d.waiting() + len(d.Guests.overdue)
	if d.Hosts.Awaiting() {
		n++
	}
	for i := 0; i < len(d.active) && n < most; i++ {
		if p := d.active[i]; !p.silent || p.guest { // the tasks of a silent pilot cannot be recalled
			n += max(0, p.load()-p.slots-p.unranked)
		}
	}
	return min(n, most)
}

// Unused returns the pilots whose workers have been idle for unusedPause while no task waits for them. These
// workers could do other work or exit. If scarce is set, the job can have no more workers, so those of failing hosts
// must make room for other hosts.
func (d *Dispatcher) Unused(now mono.Instant, scarce bool) (list []wire.NodeID) {
	for _, p := range d.active {
		needed := d.hasTasksFor(p) || d.Guests.isRacing(p)
		if d.Hosts.paused(p) {
			needed = !scarce && (needed || d.ahead > 0)
		}

		switch {
		case p.slots == 0 || p.assigned > 0:
			p.idleAt = 0
		case scarce && d.Hosts.withholds(p):
			list = append(list, p.id)
		case needed && d.stopped.IsZero() && !p.spared: // see TestSmallPilotsYieldAtJobLimit
			p.idleAt = 0
		case p.idleAt == 0:
			p.idleAt = now.Add(unusedPause)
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

// DiscardStopped makes a stopped sweep end without the output and files of the tasks that were stopped.
func (d *Dispatcher) DiscardStopped() { d.discardsStopped = true }

// Stopped returns the reason why dispatching has stopped, or the zero Reason if it has not.
func (d *Dispatcher) Stopped() wire.Reason { return d.stopped }

// Ended reports whether no task remains to be run and no result remains to be delivered.
func (d *Dispatcher) Ended() bool {
	if d.unrecorded > 0 {
		return false
	}
	if d.stopped.IsZero() {
		// During a roll call, nodes may still report that a cancelled task runs, or has left output.
		onlyCancelledLeft := d.left == d.cancelled.n && !d.Takeover.InRollCall()
		return (d.left == 0 || onlyCancelledLeft) && !d.Hosts.Awaiting()
	}
	for _, p := range d.active {
		if p.assigned > 0 || slices.ContainsFunc(p.gathers, d.awaits) {
			return false
		}
	}
	return !d.Takeover.InRollCall()
}

// awaits reports whether a stopped sweep waits for a download.
func (d *Dispatcher) awaits(g gather) bool {
	hasFinished := slices.ContainsFunc(g.bundle.Ended, func(e wire.TaskEnd) bool { return !e.Exit.Stopped() })
	return hasFinished || !d.discardsStopped
}

// Gathering reports whether results are being collected, or nodes are still reporting them after a
// takeover.
func (d *Dispatcher) Gathering() bool {
	return d.fromOwn.running+d.fromGuests.running > 0 || d.unrecorded > 0 || d.Takeover.InRollCall()
}

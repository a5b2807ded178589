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

// Dispatcher is the state of a sweep on the node that manages it (the primary). It tracks where each task
// is and which tasks each pilot has.
type Dispatcher struct {
	job   wire.JobID
	spec  Spec
	tasks []task
	wait  pending
	left  int // number of tasks that are not done
	fails int // number of tasks that currently count as failed

	checks     pending // waiting checks, which are not in wait; see [Verify]
	openChecks int     // number of checks among the tasks that are not done
	sampler    sampler

	guestState

	pilots      []*pilot // indexed by pilot.index
	active      []*pilot // the pilots that are not dormant, in the same order; see [Dispatcher.activate]
	index       map[wire.NodeID]*pilot
	hosts       map[string]*host
	hasSuspects bool          // some host may have had only failed tasks; see [host.suspect]
	slots       int           // total slots of all pilots
	lease       time.Duration // how long pilots continue without the sweep's managing node

	// Estimates from the latest Tick.
	idle    int           // slots without a task
	ahead   int           // tasks that wait, here or on pilots
	horizon time.Duration // time until no task waits; at most the lease
	took    time.Duration // average duration of a task; 0 until one has ended
	seq     uint64        // sequence number of the newest batch

	fromOwn, fromGuests collector // separate, so that guests cannot delay the results of other pilots

	unrecorded int // number of result bundles, of all pilots, that are downloaded but not yet on the launcher's disk

	sites     map[wire.NodeID]string
	siteBits  map[string]uint32
	successor bool // this dispatcher took over the sweep from another node
	roll      rollCall
	moved     int // tasks assigned since the last call of Partitions

	stopped wire.Reason // why dispatching has stopped; zero if it has not
}

type taskState uint8

const (
	taskExcluded   taskState = iota // not to be run
	taskWaiting                     // waiting for a pilot
	taskAssigned                    // assigned to a pilot
	taskCollecting                  // ended, and the result is being collected
	taskDone                        // the result has been delivered
	taskGivenUp                     // given up without a result
)

type task struct {
	newest    uint32 // number of the newest attempt
	attempt   uint32 // the attempt that counts; pilot is the index of its pilot
	pilot     int32
	earlier   uint32 // attempt on a lost pilot, which may still return a result first; 0 means none
	owner     int32  // index of the lost pilot that has the attempt in the field earlier
	since     uint32 // when the task was assigned, or its result was reported, in seconds
	state     taskState
	race      race
	reserved  bool // guests get the task only if the user's own sites cannot run it
	recalled  bool
	check     bool            // a guest has finished the task, and it runs again at a site of the user
	lost      bool            // the task's pilot was lost before it answered
	heldByHub bool            // a hub has the result, and the pilot may also have it
	reason    wire.ExitReason // why the task ended
	losses    uint8
	retries   uint16
	status    int32  // exit status of the program
	retried   uint16 // bit set of the attempts counted in retries; see attemptBit
	partition uint16 // 1 + index of the site that runs the task if the launcher goes offline; 0 means none
	sites     uint32 // bit set of the sites that have had the task; see siteBit
	holder    int32  // when standing in for the launcher: 1 + index of the node that stores the result; 0 means the launcher
}

// pilot is the dispatcher's state of one node.
type pilot struct {
	id    wire.NodeID
	index int32
	host  *host
	site  uint32 // the bit of the pilot's site in task.sites; see siteBit
	slots int    // number of workers that run tasks

	guest  bool
	silent bool // the pilot appears to be disconnected
	spared bool // the pilot will leave when its tasks have ended

	rejoined bool   // the pilot may have results of tasks that the sweep's previous managing node assigned
	replay   uint64 // number of the last result bundle that the pilot completed before it switched to this dispatcher
	holds    bool   // when standing in for the launcher: the pilot stores results

	incarnation    uint64 // incarnation of the pilot's Queue; 0 until it has reported
	term           uint32
	seen           uint64 // newest batch that the pilot has acknowledged
	batches        []batch
	assigned       int // number of assigned tasks that are unanswered
	recalled       int // number of assigned tasks that are recalled and expected back
	recallDeadline time.Duration
	obsolete       []uint32 // tasks that another pilot has finished in the meantime
	order          []uint32 // tasks in order of assignment, including some that have ended

	races   []uint32        // on a guest: the tasks that have a backup; see [Dispatcher.isRacing]
	excused map[uint32]bool // on a guest: the tasks that it has lost once; see [pilot.excuses]

	known, delivered, announced uint64 // numbers of the newest result bundle that was reported, delivered, and announced to the pilot as delivered
	bulky                       uint64 // number of the newest bundle that is [wire.Bundle.Bulky]
	gathers                     []gather
	unrecorded                  []uint64 // downloaded result bundles that wait for [Dispatcher.Recorded]

	clock   clockOffset
	rtt     time.Duration
	took    time.Duration // average duration of a task on this pilot; 0 until one has ended
	pace    time.Duration // assumed duration of a task on this pilot; 0 means unknown
	since   time.Duration // when the pilot was first able to run tasks
	due     time.Duration // when unacknowledged batches are retransmitted
	backoff time.Duration
	ackAt   time.Duration // when to acknowledge delivered bundles; 0 if the pilot is up to date
	idleAt  time.Duration // when the idle workers are released; 0 if they are needed
}

type batch struct {
	wire.Batch
	sent      time.Duration // time of sending; 0 if not yet sent
	again     bool          // the batch was sent more than once
	preparing bool
}

type gather struct {
	bundle wire.Bundle
	ended  bool
}

// New returns the dispatcher of a new sweep. lease is how long pilots continue without the sweep's
// managing node.
func New(job wire.JobID, spec Spec, lease time.Duration) (*Dispatcher, error) {
	if err := spec.Validate(); err != nil {
		return nil, err
	}
	d := &Dispatcher{job: job, spec: spec, lease: lease, tasks: make([]task, spec.Tasks), wait: newPending(spec.Tasks),
		index: make(map[wire.NodeID]*pilot), hosts: make(map[string]*host), sites: make(map[wire.NodeID]string), siteBits: make(map[string]uint32)}
	d.ownSites = spec.OwnSites
	d.reserved = newPending(spec.Tasks)
	run := spec.Run
	if run == nil && !spec.Manager {
		run = []wire.Range{{Count: uint32(spec.Tasks)}}
	}
	for _, r := range run {
		for i := r.First; i < r.First+r.Count; i++ {
			d.queue(i)
		}
	}
	d.left = d.wait.n
	if spec.Verify.Percent > 0 {
		d.checks = newPending(spec.Tasks)
		d.sampler = newSampler(&spec.Verify)
		d.roundUpChecks()
	}
	return d, nil
}

// queue marks task i as waiting for a pilot.
func (d *Dispatcher) queue(i uint32) {
	d.tasks[i].state, d.tasks[i].recalled, d.tasks[i].lost = taskWaiting, false, false
	d.queueOf(i).add(i)
}

// queueOf returns the set that holds task i while it waits.
func (d *Dispatcher) queueOf(i uint32) *pending {
	if d.tasks[i].check {
		return &d.checks
	}
	if d.tasks[i].reserved {
		return &d.reserved
	}
	return &d.wait
}

// queueFor returns the set from which p gets its next tasks.
func (d *Dispatcher) queueFor(p *pilot) *pending {
	if d.checks.n > 0 && !p.guest {
		return &d.checks
	}
	if d.reserved.n > 0 && !d.distrusts(p) {
		return &d.reserved
	}
	return &d.wait
}

// waiting returns the number of tasks that wait for a pilot.
func (d *Dispatcher) waiting() int { return d.wait.n + d.checks.n + d.reserved.n }

// countLeft adds n to the counts of unfinished tasks that include task i.
func (d *Dispatcher) countLeft(i uint32, n int) {
	d.left += n
	if d.tasks[i].check {
		d.openChecks += n
	}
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

func (d *Dispatcher) add(id wire.NodeID, h *host) *pilot {
	p := &pilot{id: id, index: int32(len(d.pilots)), term: 1, host: h, guest: wire.IsGuest(d.sites[id])}
	h.guest = p.guest
	if !p.guest { // a guest has no share of the tasks, and thousands of guests would share all bits with other sites
		p.site = d.siteBit(d.sites[id])
	}
	d.pilots = append(d.pilots, p)
	d.index[id] = p
	return p
}

// activate makes Tick attend to p, until p is dormant again. It must be called before p gets workers, tasks
// or an acknowledgement. Guests come and go, so most pilots of a long sweep may be dormant.
func (d *Dispatcher) activate(p *pilot) {
	i, found := slices.BinarySearchFunc(d.active, p, func(a, b *pilot) int { return cmp.Compare(a.index, b.index) })
	if !found {
		d.active = slices.Insert(d.active, i, p)
	}
}

// dormant reports whether p has no workers, tasks, results or pending messages.
func (p *pilot) dormant() bool {
	return p.slots == 0 && p.assigned == 0 && p.ackAt == 0 && p.idleAt == 0 &&
		len(p.batches)+len(p.obsolete)+len(p.gathers)+len(p.unrecorded) == 0
}

// Busy reports whether a pilot has tasks or undelivered results.
func (d *Dispatcher) Busy(id wire.NodeID) bool {
	p := d.index[id]
	return p != nil && (p.assigned > 0 || len(p.gathers) > 0 || len(p.unrecorded) > 0 || p.holds)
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

func (d *Dispatcher) lose(p *pilot) {
	for _, i := range p.order {
		if d.has(p, i) {
			d.queue(i)
			d.tasks[i].lost = true
		}
	}
	p.term++
	p.seen, p.batches, p.order, p.assigned, p.recalled = 0, nil, nil, 0, 0
}

// has reports whether task i is assigned to p and unanswered.
func (d *Dispatcher) has(p *pilot, i uint32) bool {
	return d.tasks[i].state == taskAssigned && d.tasks[i].pilot == p.index
}

// Runs reports whether the given attempt of a task is the one that counts, is assigned to node, and has
// not ended.
func (d *Dispatcher) Runs(node wire.NodeID, index, attempt uint32) bool {
	p := d.index[node]
	return p != nil && int(index) < len(d.tasks) && d.has(p, index) && d.tasks[index].attempt == attempt
}

// Tick assigns tasks to pilots that have room and retransmits unacknowledged batches. It should be called
// at the time that [Dispatcher.Next] returns, and soon after every change.
func (d *Dispatcher) Tick(now time.Duration, fx *Effects) {
	if d.InRollCall() && now >= d.roll.end() {
		d.roll.until, d.roll.absent = 0, nil
	}
	d.checkHosts(fx)
	d.findOverdue(now)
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
	if d.InRollCall() {
		at(d.roll.end())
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
	n := d.waiting() + len(d.overdue)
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
		case p.slots == 0 || p.assigned > 0 || d.stopped.IsZero() && (d.queueFor(p).n > 0 || p.host.suspect() || d.isRacing(p)):
			p.idleAt = 0
		case p.guest && d.OnlyChecksLeft(): // the job may have no other workers to give to the checks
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
	d.AwaitNoSites()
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
	return !d.InRollCall()
}

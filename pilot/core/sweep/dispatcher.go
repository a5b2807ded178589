package sweep

import (
	"cmp"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// maxLosses is how often a task may be lost through us, and not by its program, before it is given up.
const maxLosses = 6

const unusedPause = 10 * time.Second // a task may be lost, and want another worker

// Dispatcher is what the primary knows of a sweep: where each task is, and what every pilot has.
type Dispatcher struct {
	job   wire.JobID
	spec  Spec
	tasks []task
	wait  pending
	left  int // tasks that are not done
	fails int // tasks that have failed, as it stands

	pilots []*pilot // by their index
	index  map[wire.NodeID]*pilot
	hosts  map[string]*host
	doubts bool          // there may be hosts that are suspect
	slots  int           // of all pilots
	lease  time.Duration // for so long pilots go on by themselves

	// As of the latest Tick.
	idle    int           // slots without a task
	ahead   int           // tasks that wait, here or at pilots
	horizon time.Duration // until none does, the lease at most
	took    time.Duration // by a task, on average; 0: none has ended
	seq     uint64        // of the newest batch

	asks   []BundleCollect // that wait for others to be answered
	coming int             // that are not answered

	unrecorded int // bundles of all pilots

	sites     map[wire.NodeID]string
	siteBits  map[string]uint32
	successor bool // it has taken over from another primary
	roll      rollCall
	moved     int // tasks that were given since the shares were made

	stopped wire.Reason // why no more tasks are handed out; zero while they are
}

type taskState uint8

const (
	taskOut     taskState = iota // not to be run
	taskWaits                    // for a pilot
	taskGiven                    // to a pilot
	taskComing                   // it has ended, its result is on its way
	taskDone                     // its result is at home
	taskGivenUp                  // there is none
)

type task struct {
	newest    uint32 // attempt
	attempt   uint32 // that counts, and its pilot
	pilot     int32
	earlier   uint32 // attempt of a pilot that was lost, and may come back with a result first; 0: none
	owner     int32  // that pilot
	state     taskState
	recalled  bool
	lost      bool            // its pilot is, and has not answered
	heldByHub bool            // a hub has what it left, and its pilot may have it, too
	reason    wire.ExitReason // of its end
	losses    uint8
	retries   uint16
	status    int32  // of its program
	retried   uint16 // the attempts that retries counts, see attemptBit
	partition uint16 // 1 + the site in whose share it is; 0: none
	sites     uint32 // that have had it, see siteBit
	holder    int32  // for a manager, 1 + the node that has its result; 0: home
}

// pilot is a node as the dispatcher knows it.
type pilot struct {
	id    wire.NodeID
	index int32
	host  *host
	site  uint32 // see siteBit
	slots int    // workers that run tasks

	silent bool // it is cut off, it seems
	spared bool // it is to leave when its tasks have ended

	rejoined bool   // it may have results of tasks that another primary gave
	replay   uint64 // its bundles up to this one are from before it rejoined
	holds    bool   // for a manager: it has results

	life    uint64 // 0: it was not heard of
	term    uint32
	seen    uint64 // batch
	batches []batch
	given   int // tasks that it has not answered
	back    int // of them, those that should come back
	backBy  time.Duration
	void    []uint32 // tasks that another pilot has done meanwhile
	order   []uint32 // tasks in the order in which they were given; some have ended

	known, home, told uint64 // bundles: heard of, at home, and what it knows of that
	gathers           []gather
	unrecorded        []uint64 // bundles that are gathered, and wait for [Dispatcher.Recorded]

	rtt     time.Duration
	took    time.Duration // by a task here, on average; 0: none has ended
	pace    time.Duration // the same as it is assumed; 0: it is not known
	since   time.Duration // when it could run tasks first
	due     time.Duration // when what it has not seen is sent again
	backoff time.Duration
	tellAt  time.Duration // when it is told what is at home; 0: it knows
	idleAt  time.Duration // when its workers are let go; 0: they have something to do
}

type batch struct {
	wire.Batch
	sent      time.Duration // 0: not yet
	again     bool          // it was sent more than once
	preparing bool
}

type gather struct {
	bundle wire.Bundle
	ended  bool
}

// New returns the dispatcher of a new sweep. Pilots go on by themselves for the job's lease.
func New(job wire.JobID, spec Spec, lease time.Duration) (*Dispatcher, error) {
	if err := spec.Validate(); err != nil {
		return nil, err
	}
	d := &Dispatcher{job: job, spec: spec, lease: lease, tasks: make([]task, spec.Tasks), wait: newPending(spec.Tasks),
		index: make(map[wire.NodeID]*pilot), hosts: make(map[string]*host), sites: make(map[wire.NodeID]string), siteBits: make(map[string]uint32)}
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
	return d, nil
}

// queue lets a task wait for a pilot.
func (d *Dispatcher) queue(i uint32) {
	d.tasks[i].state, d.tasks[i].recalled, d.tasks[i].lost = taskWaits, false, false
	d.wait.add(i)
}

// Slots says how many workers of the job a pilot has, and gives them tasks. Host is the name of its host.
func (d *Dispatcher) Slots(now time.Duration, id wire.NodeID, host string, slots int, fx *Effects) {
	p := d.index[id]
	if p == nil {
		if slots == 0 {
			return
		}
		p = d.add(id, d.hostOf(host))
	}
	more := slots > p.slots
	d.slots += slots - p.slots
	p.host.slots += slots - p.slots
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
	p := &pilot{id: id, index: int32(len(d.pilots)), term: 1, host: h, site: d.siteBit(d.sites[id])}
	d.pilots = append(d.pilots, p)
	d.index[id] = p
	return p
}

// Busy reports whether a pilot has tasks, or results that are on their way.
func (d *Dispatcher) Busy(id wire.NodeID) bool {
	p := d.index[id]
	return p != nil && (p.given > 0 || len(p.gathers) > 0 || len(p.unrecorded) > 0 || p.holds)
}

// Well reports whether a task has ended well anywhere.
func (d *Dispatcher) Well() bool {
	for _, h := range d.hosts {
		if h.well {
			return true
		}
	}
	return false
}

// Lost tells that a pilot is gone, or has forgotten the job: what it had runs elsewhere. What it tells of
// that later, before it has begun there, counts all the same.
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
	p.seen, p.batches, p.order, p.given, p.back = 0, nil, nil, 0, 0
}

// has reports whether a pilot has a task that it has not answered.
func (d *Dispatcher) has(p *pilot, i uint32) bool {
	return d.tasks[i].state == taskGiven && d.tasks[i].pilot == p.index
}

// Runs reports whether a pilot has the attempt of a task that counts, and has not ended it.
func (d *Dispatcher) Runs(node wire.NodeID, index, attempt uint32) bool {
	p := d.index[node]
	return p != nil && int(index) < len(d.tasks) && d.has(p, index) && d.tasks[index].attempt == attempt
}

// Tick lets time pass, gives tasks to pilots that have room, and repeats what they have not seen. It is
// wanted at [Dispatcher.Next] and soon after every change.
func (d *Dispatcher) Tick(now time.Duration, fx *Effects) {
	if d.Calling() && now >= d.roll.end() {
		d.roll.until, d.roll.absent = 0, nil
	}
	d.judge(fx)
	d.look(now)
	for _, p := range d.pilots {
		d.feed(now, p, fx)
	}
	d.look(now)
	if d.idle > 0 && d.wait.n == 0 {
		for _, p := range d.pilots {
			if p.silent && p.given > 0 {
				d.lose(p)
			}
		}
	}
	d.recall(now)
	for _, p := range d.pilots {
		if p.unsent() || len(p.batches) > 0 && now >= p.due || p.tellAt != 0 && now >= p.tellAt {
			d.send(now, p, fx)
		}
	}
}

// Next returns when Tick is wanted; false means never.
func (d *Dispatcher) Next() (next time.Duration, some bool) {
	at := func(t time.Duration) {
		if !some || t < next {
			next, some = t, true
		}
	}
	if d.Calling() {
		at(d.roll.end())
	}
	for _, p := range d.pilots {
		if p.sendable() > 0 {
			at(p.due)
		}
		if p.tellAt != 0 {
			at(p.tellAt)
		}
		if p.idleAt != 0 {
			at(p.idleAt)
		}
	}
	return next, some
}

// Silent tells that a pilot has not been heard of for a while, or is again. It goes on, and its results
// count, but when others have nothing to do they get its tasks.
func (d *Dispatcher) Silent(id wire.NodeID, silent bool) {
	if p := d.index[id]; p != nil {
		p.silent = silent
	}
}

// Spare gives a pilot no more tasks, and takes back those that have not begun.
func (d *Dispatcher) Spare(id wire.NodeID) {
	if p := d.index[id]; p != nil {
		p.spared = true
	}
}

// Up tells that a pilot can be reached (again).
func (d *Dispatcher) Up(now time.Duration, id wire.NodeID) {
	if p := d.index[id]; p != nil {
		p.due, p.backoff = now, 0
	}
}

// Wanted returns for how many more workers there are tasks, up to a number.
func (d *Dispatcher) Wanted(most int) int {
	if !d.stopped.IsZero() {
		return 0
	}
	n := d.wait.n
	for i := 0; i < len(d.pilots) && n < most; i++ {
		n += max(0, d.pilots[i].given-d.pilots[i].slots)
	}
	return min(n, most)
}

// Unused returns the pilots whose workers have had nothing to do for a while, now that no task waits. They
// could do other work, or end.
func (d *Dispatcher) Unused(now time.Duration) (list []wire.NodeID) {
	for _, p := range d.pilots {
		switch {
		case p.slots == 0 || p.given > 0 || d.stopped.IsZero() && (d.wait.n > 0 || p.host.suspect()):
			p.idleAt = 0
		case p.idleAt == 0:
			p.idleAt = now + unusedPause
		case now >= p.idleAt:
			list = append(list, p.id)
		}
	}
	return list
}

// Stop gives no more tasks, and takes those back that have not begun.
func (d *Dispatcher) Stop(reason wire.Reason) {
	d.stopped = cmp.Or(d.stopped, reason)
	d.AwaitNoSites()
}

// Stopped returns why no more tasks are given; empty when they are.
func (d *Dispatcher) Stopped() wire.Reason { return d.stopped }

// Ended reports whether nothing is left to be done, or to come home.
func (d *Dispatcher) Ended() bool {
	if d.unrecorded > 0 {
		return false
	}
	if d.stopped.IsZero() {
		return d.left == 0
	}
	for _, p := range d.pilots {
		if p.given > 0 || len(p.gathers) > 0 {
			return false
		}
	}
	return !d.Calling()
}

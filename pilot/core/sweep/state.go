package sweep

import (
	"cmp"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/blame"
)

// state is the table of a sweep's tasks and pilots. The [Dispatcher] and its parts share it.
type state struct {
	spec  Spec
	tasks []task
	left  int // number of tasks that are not done
	fails int // number of tasks that currently count as failed

	// Each waiting task is in one of these sets; see [state.queueOf].
	wait      pending
	again     pending // tasks that have failed or were interrupted, and that not every pilot may take
	reserved  pending // for the user's own sites; see [Guests]
	withheld  pending // tasks that a silent node may be running; see withheld.go
	cancelled pending // tasks that no pilot gets; see cancel.go

	pilots []*pilot // indexed by pilot.index
	active []*pilot // the pilots that are not dormant, in the same order; see [state.activate]
	index  map[wire.NodeID]*pilot
	sites  map[wire.NodeID]string
	slots  int // total slots of all pilots

	hosts map[string]*host
	judge blame.Judge

	stopped wire.Reason // why dispatching has stopped; zero if it has not
}

func newState(spec Spec) *state {
	s := &state{
		spec:      spec,
		tasks:     make([]task, spec.Tasks),
		wait:      newPending(spec.Tasks),
		again:     newPending(spec.Tasks),
		reserved:  newPending(spec.Tasks),
		withheld:  newPending(spec.Tasks),
		cancelled: newPending(spec.Tasks),
		index:     make(map[wire.NodeID]*pilot),
		sites:     make(map[wire.NodeID]string),
		hosts:     make(map[string]*host),
	}

	run := spec.Run
	if run == nil && !spec.Manager {
		run = []wire.Range{{Count: uint32(spec.Tasks)}}
	}
	for _, r := range run {
		s.each(r, s.queue)
	}
	s.left = s.wait.n
	return s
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
	again     bool // see [state.markAgain]
	saved     bool // an attempt has reported a checkpoint
	sample    sampleKind
	recalled  bool
	cancelled bool
	vanished  bool            // the process of the last attempt vanished, and no earlier attempt was lost
	lost      bool            // the task's pilot was lost before it answered
	reason    wire.ExitReason // why the task ended
	losses    uint8
	retries   uint16
	status    int32  // exit status of the program
	retried   uint16 // bit set of the attempts counted in retries; see attemptBit
	partition uint16 // 1 + index of the site that runs the task if the launcher goes offline; 0 means none
	holder    int32  // when standing in for the launcher: 1 + index of the node whose loss repeats the finished task; 0 means none
}

// pilot is the dispatcher's state of one node.
type pilot struct {
	id    wire.NodeID
	index int32
	host  *host

	slots      int  // number of workers that run tasks
	mostSlots  int  // the highest value of slots so far
	unranked   int  // at most this many of its tasks run on workers that are not in slots; see [Dispatcher.SetUnranked]
	usable     int  // the part of slots that counts among the host's workers
	exited     int  // see [wire.TaskReport.Exited]
	paid       bool // see [Pilot]
	inBatchJob bool
	memory     int64

	guest    bool
	silent   bool // the pilot appears to be disconnected
	spared   bool // the pilot will leave when its tasks have ended
	late     bool // the pilot will end before another task could
	gone     bool // the pilot is lost, or gets no more tasks for another reason
	excluded bool // the pilot is gone for good, even if it offers workers again

	released wire.Reason // see [Released]; zero if the pilot was not

	life     lifetime
	loss     *loss // the tasks that the pilot's end has interrupted; nil if there are none
	isolates int   // while the pilot runs suspects of [Deaths]: the most that it may have at once

	rejoined bool   // the pilot may have results of tasks that the sweep's previous primary assigned; never set for a guest
	replay   uint64 // number of the last result bundle that the pilot completed before it switched to this dispatcher
	holds    bool   // when standing in for the launcher: the pilot stores results

	incarnation    uint64 // incarnation of the pilot's Queue; 0 until it has reported
	term           uint32
	seen           uint64 // newest batch that the pilot has acknowledged
	batches        []batch
	assigned       int // number of assigned tasks that are unanswered
	recalled       int // number of assigned tasks that are recalled and expected back
	recallDeadline mono.Instant
	obsolete       []uint32 // tasks that another pilot has finished in the meantime
	order          []uint32 // tasks in order of assignment, including some that have ended

	races    []uint32        // on a guest: the tasks that have a backup; see [Guests.isRacing]
	lostOnce map[uint32]bool // on a guest: the tasks that it has lost once; see [pilot.takeFreeLoss]

	known, delivered, announced uint64 // numbers of the newest result bundle that was reported, delivered, and announced to the pilot as delivered
	bulky                       uint64 // number of the newest bundle that is [wire.Bundle.Bulky]
	gathers                     []gather
	unrecorded                  []gather // downloaded result bundles that wait for [Dispatcher.Recorded]
	unstored                    []uint64 // ascending numbers of the bundles that the launcher could not store
	spares                      []uint64 // ascending numbers of the bundles that are spares; see [spare]

	clock    clockOffset
	rtt      time.Duration
	took     time.Duration // average duration of a task on this pilot; 0 until one has ended
	pace     time.Duration // assumed duration of a task on this pilot; 0 means unknown
	since    mono.Instant  // when the pilot was first able to run tasks
	activeAt mono.Instant  // when a task last ended, or the idle pilot got one
	due      mono.Instant  // when unacknowledged batches are retransmitted
	backoff  time.Duration
	ackAt    mono.Instant // when to acknowledge delivered bundles; 0 if the pilot is up to date
	idleAt   mono.Instant // when the idle workers are released; 0 if they are needed
}

type batch struct {
	wire.Batch
	sent      mono.Instant // time of sending; 0 if not yet sent
	again     bool         // the batch was sent more than once
	preparing bool
}

// A gather is the download of one copy of a bundle.
type gather struct {
	transfer *transfer
	bundle   wire.Bundle
	ended    bool
}

// queue marks task i as waiting for a pilot.
func (s *state) queue(i uint32) {
	s.tasks[i].state = taskWaiting
	s.tasks[i].recalled = false
	s.tasks[i].lost = false
	s.queueOf(i).add(i)
}

// include adds the excluded task i to the tasks of a manager.
func (s *state) include(i uint32) {
	s.queue(i)
	s.left++
}

// exclude removes the unfinished task i from the tasks of a manager.
func (s *state) exclude(i uint32) {
	s.release(i, nil)
	s.tasks[i].state = taskExcluded
	s.left--
}

// queueOf returns the set that holds task i while it waits.
func (s *state) queueOf(i uint32) *pending {
	if s.withheld.has(i) {
		return &s.withheld
	}
	if s.tasks[i].cancelled {
		return &s.cancelled
	}
	if s.tasks[i].reserved {
		return &s.reserved
	}
	if s.tasks[i].again {
		return &s.again
	}
	return &s.wait
}

// markAgain gives task i priority, and subjects it to the rules for tasks that have run before.
func (s *state) markAgain(i uint32) {
	s.queueOf(i).remove(i)
	s.tasks[i].again = true
	if s.tasks[i].state == taskWaiting {
		s.queueOf(i).add(i)
	}
}

// giveUp ends the unfinished task i without a result.
func (s *state) giveUp(i uint32, exit wire.Exit) wire.TaskEnd {
	s.release(i, nil)
	t := &s.tasks[i]
	t.state = taskGivenUp
	t.reason = exit.Reason
	t.status = statusOf(exit)
	s.left--
	s.judge.Drop(i)

	// On a node that stands in for the launcher this is no failure, because the launcher runs the task later.
	isFailure := !exit.OK() && !t.cancelled
	if isFailure && !s.spec.Manager {
		s.fails++
	}
	return wire.TaskEnd{Index: i, Attempt: t.attempt, Exit: exit}
}

// waiting returns the number of tasks that wait for a pilot, and are not withheld.
func (s *state) waiting() int { return s.wait.n + s.again.n + s.reserved.n }

func (s *state) add(id wire.NodeID, h *host) *pilot {
	p := &pilot{id: id, index: int32(len(s.pilots)), term: 1, host: h, guest: wire.IsGuest(s.sites[id])}
	h.guest = p.guest
	s.pilots = append(s.pilots, p)
	s.index[id] = p
	return p
}

// activate makes Tick attend to p, until p is dormant again. It must be called before p gets workers, tasks
// or an acknowledgement. Guests come and go, so most pilots of a long sweep may be dormant.
func (s *state) activate(p *pilot) {
	i, found := slices.BinarySearchFunc(s.active, p, func(a, b *pilot) int { return cmp.Compare(a.index, b.index) })
	if !found {
		s.active = slices.Insert(s.active, i, p)
	}
}

func (s *state) lose(p *pilot) {
	for _, i := range p.order {
		if s.has(p, i) {
			s.queue(i)
			s.tasks[i].lost = true
		}
	}
	p.term++
	p.seen = 0
	p.batches = nil
	p.order = nil
	p.assigned = 0
	p.recalled = 0
	p.exited = 0
}

// has reports whether task i is assigned to p and unanswered.
func (s *state) has(p *pilot, i uint32) bool {
	return s.tasks[i].state == taskAssigned && s.tasks[i].pilot == p.index
}

// dormant reports whether p has no workers, tasks, results or pending messages.
func (p *pilot) dormant() bool {
	idle := p.slots == 0 && p.assigned == 0
	hasTimer := p.ackAt != 0 || p.idleAt != 0
	return idle && !hasTimer && len(p.batches)+len(p.obsolete)+len(p.gathers)+len(p.unrecorded) == 0
}

// each calls f for each task in r that exists in the table.
func (s *state) each(r wire.Range, f func(i uint32)) {
	for i := r.First; i < min(r.First+r.Count, uint32(len(s.tasks))); i++ {
		f(i)
	}
}

// release unassigns the unfinished task i. The caller sets its next state. The task's pilot gets a recall,
// unless that pilot is newOwner.
func (s *state) release(i uint32, newOwner *pilot) {
	t := &s.tasks[i]
	if t.state == taskAssigned {
		p := s.pilots[t.pilot]
		p.assigned--
		if t.recalled && p.recalled > 0 {
			p.recalled--
		}
		if p != newOwner {
			p.obsolete = append(p.obsolete, i)
		}
	}

	s.queueOf(i).remove(i)
	t.state = taskWaiting
	t.earlier = 0
	t.recalled = false
	t.lost = false
}

// loseResults requeues the tasks whose results were stored only on the lost node p. It applies only on a
// node that stands in for the launcher. It returns the number of those tasks.
func (s *state) loseResults(p *pilot) (n int) {
	if !p.holds {
		return 0
	}
	p.holds = false
	for i := range uint32(len(s.tasks)) {
		if t := &s.tasks[i]; t.state == taskDone && t.holder == p.index+1 {
			s.uncountFailure(i)
			s.queue(i)
			s.left++
			n++
		}
	}
	return n
}

// setHolder records, on a node that stands in for the launcher, that p stores the result of t.
func (t *task) setHolder(p *pilot) {
	t.holder = p.index + 1
	p.holds = true
}

// uncountFailure removes task i from the count of failures, if the task has failed.
func (s *state) uncountFailure(i uint32) {
	if s.tasks[i].failed() {
		s.fails--
	}
}

// failed reports whether t counts as a failure.
func (t *task) failed() bool { return t.isUnsuccessful() && !t.cancelled }

// isUnsuccessful reports whether t has ended unsuccessfully.
func (t *task) isUnsuccessful() bool {
	return t.state >= taskCollecting && (t.status != 0 || t.reason != wire.ExitProgram)
}

// A host is a machine on which one or more pilots run.
type host struct {
	*blame.Host
	guest         bool
	latest        *pilot // the pilot on which a task has last failed
	faultySince   mono.Instant
	exclusions    int          // the pilots that were excluded because of the host
	accompaniedAt mono.Instant // when the faulty host was last seen not to be the only one
}

func (s *state) hostOf(name string) *host {
	h := s.hosts[name]
	if h == nil {
		h = &host{Host: s.judge.Host(name)}
		s.hosts[name] = h
	}
	return h
}

// available reports whether p could start tasks if its host were healthy.
func (p *pilot) available() bool { return p.usable > 0 && !p.late }

// recount updates the number of the host's workers. A late pilot counts, because it will be replaced.
func (p *pilot) recount() {
	usable := 0
	if !p.silent && !p.spared && !p.gone {
		usable = p.slots
	}
	p.host.SetWorkers(p.host.Workers() + usable - p.usable)
	p.usable = usable
}

// retire marks p as gone.
func (p *pilot) retire() {
	p.gone = true
	p.recount()
}

// ranBy returns the pilot that ran the tasks of bundle b. The parameter at is the node that stores the
// bundle. It returns nil if the pilot is unknown.
func (s *state) ranBy(at *pilot, b *wire.Bundle) *pilot {
	if b.Of.IsZero() {
		return at
	}
	return s.index[b.Of]
}

// Locate records the site of a node. It must be called before the node receives or reports tasks.
func (s *state) Locate(node wire.NodeID, site string) { s.sites[node] = site }

// Site returns the site recorded by [Dispatcher.Locate], or "" for an unknown node.
func (s *state) Site(node wire.NodeID) string { return s.sites[node] }

// answered records that p has reported the end of task i. The task then waits, until the caller decides otherwise.
func (s *state) answered(p *pilot, i uint32) {
	t := &s.tasks[i]
	if t.state == taskAssigned {
		p.assigned--
		if t.recalled && p.recalled > 0 {
			p.recalled--
		}
	}
	s.queue(i)
}

package job

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/backoff"
	"github.com/zorilla-grid/zorilla/overlay/flood"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// Limits and rhythms of a Primary.
const (
	MaxPilots = 64 << 10 // pilots that may claim for one job
	MaxFails  = 6        // attempts of one rank that may fail through us before the job ends
	ShunAfter = 3        // failed starts in a row after which a pilot is shunned

	floodPause  = 250 * time.Millisecond // between changes of an advert
	stuckPause  = 10 * time.Second       // with nothing but shunned pilots, before the job ends
	holdPause   = 400 * time.Millisecond // a gang that is complete by then needs no Hold
	settleTime  = 100 * time.Millisecond // for claims over a gang's size, so that it can choose
	answerTime  = 60 * time.Second       // of a pilot that is heard of, to tell of what it was granted
	collectTime = 30 * time.Second       // for outputs, when a job is stopped
)

// repeatBackoff paces the retransmission of unanswered messages.
var repeatBackoff = backoff.Policy{First: time.Second, Max: 30 * time.Second}

// refloodBackoff paces the adverts of a job that still needs workers.
var refloodBackoff = backoff.Policy{First: 2 * time.Second, Max: repeatBackoff.Max}

// repeatWithin returns [repeatBackoff], limited so that a message is sent four times within a lease.
func repeatWithin(lease time.Duration) backoff.Policy {
	p := repeatBackoff
	p.Max = min(p.Max, max(p.First, lease/4))
	return p
}

// woundBackoff is how long a wounded gang waits before it looks for other slots.
var woundBackoff = backoff.Policy{First: time.Second, Max: 16 * time.Second}

// RenewEvery returns how often a primary gives a sign of life under a lease.
func RenewEvery(lease time.Duration) time.Duration {
	return min(max(lease/6, 2*time.Second), 30*time.Second, lease/3)
}

// Primary manages one job: it gives ranks to claims, follows the attempts, and
// decides what becomes of those that are lost.
type Primary struct {
	spec Spec
	self wire.NodeID

	excused time.Duration // see Excuse
	ticked  time.Duration // the last Tick
	woke    time.Duration // the first Tick after a sleep; 0: there was none
	order   uint64
	epoch   uint32
	sweep   *sweep.Dispatcher // nil: the job is none

	ranks  []rank
	open   []uint32 // ranks that want an attempt, ascending
	held   int      // workers in held claims
	live   int      // attempts that are granted and not final
	left   int      // ranks that are not final
	pilots map[wire.NodeID]*member
	list   []*member // the pilots, by identity

	network  wire.Network // of the workers that live
	onlySite string       // that replacements come from while one lives; empty: any

	started   bool          // the gang was granted
	gathering time.Duration // since when claims are held
	pausedTo  time.Duration // no gathering before this time
	holdAt    time.Duration // when claims that wait are told so; 0: all are
	settleAt  time.Duration // when a gang that is complete waits no longer for better claims; 0: it is not
	invited   bool          // the claims that come were asked for
	spare     int           // how many of them beyond what is wanted
	wounds    int           // since the gang began to gather
	woundedTo time.Duration // no new advert before
	idle      time.Duration // for which cores were held, all together
	heldCores int           // of the workers in held claims
	heldAt    time.Duration // when held changed

	host  func(pilot wire.NodeID) string                 // that it is on; nil: each has its own
	weigh func(pilot wire.NodeID) int                    // cores of a worker there; nil: as many as it asks for
	where func(hub wire.NodeID, site string) flood.Place // nil: any set of pilots is as good as another

	seq      uint64 // of the advert
	said     int    // Open in the latest advert
	saidAt   time.Duration
	floodAt  time.Duration
	refloods int
	stuckAt  time.Duration // 0: not stuck

	unfit  map[string]wire.Reason // sites that get no workers, and why
	haltAt time.Duration          // see [Primary.onceLost]; 0: never

	starved  bool // no more pilots come: the sweep ends when the results that there are have come
	stopping *End
	deadline time.Duration
	end      *End
	endedAt  time.Duration
	why      wire.Reason // the latest failure
}

type rankState uint8

const (
	rankOpen    rankState = 0
	rankGranted           = rankState(wire.WorkerGranted)
	rankStaging           = rankState(wire.WorkerStaging)
	rankRunning           = rankState(wire.WorkerRunning)
	rankExited            = rankState(wire.WorkerExited)
	rankDone    rankState = 10 // collected, counts
	rankIgnored rankState = 11 // lost, and nobody minds
	rankStopped rankState = 12
)

type rank struct {
	attempt   uint32
	state     rankState
	confirmed bool // the pilot has told of it
	retries   int32
	fails     int32
	node      wire.NodeID
	site      string // of the newest attempt
	claim     uint64
	result    *wire.Result
	away      wire.Reason // why not all it left is at home

	began  time.Duration // when its process ran
	saving bool          // it was told to stop: what it changed is on its way here
	from   wire.From     // what the next attempt goes on from
	wholes int           // attempts that a pilot's wall time ended
	moves  int           // attempts that began anew because the saved files were from another site

	fruitless int         // of them, the last ones in a row, of which the next had no use
	limit     wire.Reason // why it is not started again, by a limit
}

// member is a pilot, as one job's primary knows it.
type member struct {
	id       wire.NodeID
	site     string
	hub      wire.NodeID // that relays to it; zero is not known
	heard    time.Duration
	granted  time.Duration // when it was granted something, or told of some of that
	claim    uint64        // the highest claim number seen
	claims   []held
	live     []uint32       // its ranks, ascending
	stops    []stop         // by attempt
	adopted  []wire.Attempt // the ranks that it got when it rejoined
	involved bool           // it has, or had, something of the job
	fails    int
	silent   bool // see [sweep.Dispatcher.Silent]
	shunned  bool
	gone     bool // and so not to be told anything

	early      *wire.Claim // see [Primary.Postpone]
	earlyUntil time.Duration

	noNetwork string // as in [wire.Claim]

	due     time.Duration // when to repeat what is not answered
	backoff time.Duration
	renewAt time.Duration
	renewed uint64
	unheard int // how often it was renewed since something came from it
}

type held struct {
	seq     uint64
	workers int
	cores   int  // of all of them
	told    bool // that it waits
}

type stop struct {
	wire.Attempt
	keep, now bool
	reason    wire.Reason
}

// NewPrimary returns the primary of a new job. Order is the job's age, see
// [wire.Advert].
func NewPrimary(now time.Duration, spec Spec, self wire.NodeID, order uint64) (*Primary, error) {
	spec, err := spec.Complete()
	if err != nil {
		return nil, err
	}
	p := &Primary{spec: spec, self: self, order: order, epoch: max(1, spec.Epoch),
		ranks: make([]rank, spec.Want), open: make([]uint32, spec.Want), left: spec.Want,
		pilots: make(map[wire.NodeID]*member), floodAt: now}
	for i := range p.open {
		p.open[i] = uint32(i)
	}
	if spec.Sweep != nil {
		if p.sweep, err = sweep.New(spec.ID, *spec.Sweep, spec.Lease); err != nil {
			return nil, err
		}
		if p.IsManager() || p.epoch > 1 {
			p.sweep.TakeOver(now)
		}
	}
	return p, nil
}

// wanted returns how many more workers claims are wanted for.
func (p *Primary) wanted(now time.Duration) int {
	if p.stopping != nil || p.end != nil || now < p.pausedTo {
		return 0
	}
	if p.sweep != nil {
		return max(0, p.sweep.Wanted(len(p.open))-p.held)
	}
	return max(0, len(p.open)-p.held)
}

func (p *Primary) member(now time.Duration, id wire.NodeID) *member {
	m := p.pilots[id]
	if m == nil {
		if len(p.pilots) >= MaxPilots {
			return nil
		}
		m = &member{id: id, heard: now, backoff: repeatBackoff.First}
		p.pilots[id] = m
		i, _ := slices.BinarySearchFunc(p.list, id, func(m *member, id wire.NodeID) int { return m.id.Compare(id) })
		p.list = slices.Insert(p.list, i, m)
	}
	return m
}

func (p *Primary) drop(m *member) {
	delete(p.pilots, m.id)
	p.list = slices.DeleteFunc(p.list, func(x *member) bool { return x == m })
}

// Heard tells that something came from a node: it is alive.
func (p *Primary) Heard(now time.Duration, from wire.NodeID) {
	if m := p.pilots[from]; m != nil {
		m.heard, m.unheard = now, 0
	}
}

// repeat sees to it that what was sent to a pilot is sent again.
func (p *Primary) repeat(now time.Duration, m *member) {
	m.backoff = repeatBackoff.First
	m.due = now + m.backoff
}

func (p *Primary) update(fx *Effects, i uint32, c Change, reason wire.Reason) {
	r := &p.ranks[i]
	u := Update{Key: wire.Key{Job: p.spec.ID, Rank: i, Attempt: r.attempt}, Change: c, Node: r.node, Reason: reason}
	if r.result != nil {
		u.Result = *r.result
	}
	fx.Updates = append(fx.Updates, u)
}

// PilotUp tells that a pilot can be reached (again): what it has not answered
// is repeated at once.
func (p *Primary) PilotUp(now time.Duration, id wire.NodeID, fx *Effects) {
	if m := p.pilots[id]; m != nil {
		m.backoff = repeatBackoff.First
		m.renewAt = now
		m.due = now
		p.tend(now, m, fx)
		p.sweeping(now, fx, func(d *sweep.Dispatcher, _ *sweep.Effects) { d.Up(now, id) })
	}
}

// PilotDown tells that a pilot is no more: its attempts are lost.
func (p *Primary) PilotDown(now time.Duration, id wire.NodeID, reason wire.Reason, fx *Effects) {
	p.PilotsDown(now, []wire.NodeID{id}, reason, fx)
}

// PilotsDown tells that pilots are no more, all at once: it is one change to
// the job, and one new advert asks for what they had.
func (p *Primary) PilotsDown(now time.Duration, ids []wire.NodeID, reason wire.Reason, fx *Effects) {
	some := false
	for _, id := range ids {
		if m := p.pilots[id]; m != nil {
			p.down(now, m, reason, fx)
			some = true
		}
	}
	if some {
		p.changed(now)
		p.finish(now, fx)
	}
}

func (p *Primary) down(now time.Duration, m *member, reason wire.Reason, fx *Effects) {
	for _, h := range m.claims {
		p.untake(now, h)
	}
	m.claims, m.stops = nil, nil
	m.gone = true
	for _, i := range slices.Clone(m.live) {
		p.lost(now, i, wire.Exit{Reason: wire.ExitLost, Why: reason}, false, fx)
	}
	p.sweeping(now, fx, func(d *sweep.Dispatcher, _ *sweep.Effects) { d.Lost(m.id) })
	m.gone = false
	if !m.shunned {
		p.drop(m)
	}
	m.involved = false
}

// Ack takes an acknowledgement of a Renew or a Closed.
func (p *Primary) Ack(now time.Duration, from wire.NodeID, a *wire.Ack, fx *Effects) {
	m := p.pilots[from]
	switch {
	case m == nil:
	case a.Of == wire.KindClosed && p.end != nil:
		m.involved = false
	case a.Of == wire.KindRenew && p.end == nil && a.Before > 1:
		p.forgotten(now, m, a.Before-1, wire.Reason{Code: wire.ReasonClaimForgotten}, fx)
		p.changed(now)
		p.finish(now, fx)
	}
}

func insert(list []uint32, v uint32) []uint32 {
	i, found := slices.BinarySearch(list, v)
	if found {
		return list
	}
	return slices.Insert(list, i, v)
}

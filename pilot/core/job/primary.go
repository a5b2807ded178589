package job

import (
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/flood"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// Limits and intervals of a Primary.
const (
	maxPilots    = 64 << 10 // maximum number of pilots that may offer slots to one job
	MaxFails     = 6        // attempts of one rank that may be lost before the job ends
	excludeAfter = 3        // consecutive failed starts after which a pilot gets no more workers

	stuckTimeout   = 10 * time.Second // a job ends if all its pilots have been excluded from it for this long
	grantTimeout   = 60 * time.Second // time for a reachable pilot to confirm the workers assigned to it
	collectTimeout = 30 * time.Second // time to collect the outputs of a job that is being stopped
)

// repeatBackoff paces the retransmission of unanswered messages.
var repeatBackoff = backoff.Policy{First: time.Second, Max: 30 * time.Second}

// repeatWithin returns [repeatBackoff], limited so that a message is sent four times within a lease.
func repeatWithin(lease time.Duration) backoff.Policy {
	p := repeatBackoff
	p.Max = min(p.Max, max(p.First, lease/4))
	return p
}

// renewEvery returns the interval at which a job's primary renews a lease of the given length.
func renewEvery(lease time.Duration) time.Duration {
	return min(max(lease/6, 2*time.Second), 30*time.Second, lease/3)
}

// A Primary manages one job. It requests slots for the ranks that have no worker, assigns the ranks to the
// slots that pilots offer, and tracks each start (attempt) of a worker. Its policy, a [Gang] or a [Sweep],
// makes all other decisions.
//
// Methods take the time on the node's monotonic clock and append to an [Effects].
type Primary struct {
	Pilots    *PilotSet
	Gathering *Gathering

	spec     *Spec // shared with the parts; only [Sweep.Limit] modifies it
	view     *View
	state    *runState
	ranks    *rankTable
	courier  *courier
	network  networkChoice
	advert   advertiser
	policy   policy
	takeover *takeover // nil unless the job is a gang that can have managers

	cutOffUntil mono.Instant // the last time at which this node was disconnected; see [Primary.NoteCutOff]
	lastInput   mono.Instant
	wokeAt      mono.Instant // the first input after this machine slept; 0 if it never did
	stuckAt     mono.Instant // when the job ends for lack of usable pilots; 0 if it has some

	missing map[uint32]sweep.Loss // by the rank of a gang; see [Primary.ExpectResults]
}

// A View gives the manager of a job, a [Primary], information about its node and the other nodes. The functions are
// optional.
type View struct {
	Self  wire.NodeID
	Role  wire.Role
	Order uint64 // the job's age, see [wire.Advert]

	// Describe returns the known information about a pilot. It is required if the job can have managers.
	// By default each pilot has its own host.
	Describe func(pilot wire.NodeID) wire.Peer
	// Cores returns the cores that one worker occupies on a pilot. The default is the job's request.
	Cores func(pilot wire.NodeID) int
	// Place returns the network position of a hub and its pilots. By default all are equally near.
	Place func(hub wire.NodeID, site string) flood.Place
	// Linked reports whether this node has a link to another. It is required if the job can have managers.
	Linked func(wire.NodeID) bool
	// Unheard reports whether the overlay has lost contact with a pilot. By default it never has.
	Unheard func(pilot wire.NodeID) bool
	// Silent reports whether a site has managers, and this launcher cannot reach them. It is required if the job
	// can have managers.
	Silent func(site string) bool
	// AwaitsHub reports whether a disk of a site may have results for which this launcher is about to start a hub, because
	// the site's hub or a pilot has just ended. The wait is limited. Nil means that it is always false.
	AwaitsHub func(now mono.Instant, site string) bool
}

// NewPrimary returns the primary of a new job, or an error if spec is invalid.
func NewPrimary(now mono.Instant, spec Spec, view View) (*Primary, error) {
	spec, err := spec.Complete()
	if err != nil {
		return nil, err
	}
	spec.Epoch = max(1, spec.Epoch)
	if view.AwaitsHub == nil {
		view.AwaitsHub = func(mono.Instant, string) bool { return false }
	}

	ranks := newRankTable(spec.ID, spec.Want)
	pilots := &PilotSet{spec: &spec, view: &view, ranks: ranks, byID: make(map[wire.NodeID]*member)}
	p := &Primary{
		Pilots:    pilots,
		Gathering: &Gathering{spec: &spec, ranks: ranks, pilots: pilots},
		spec:      &spec,
		view:      &view,
		state:     new(runState),
		ranks:     ranks,
		advert:    advertiser{due: now},
	}

	p.policy, err = newPolicy(now, p)
	if err != nil {
		return nil, err
	}
	p.courier = &courier{spec: &spec, self: view.Self, state: p.state, ranks: ranks, origins: p.takeover, uses: p.policy.uses}
	return p, nil
}

// Gang returns the job's policy if it is a gang, and nil otherwise.
func (p *Primary) Gang() *Gang {
	g, _ := p.policy.(*Gang)
	return g
}

// Sweep returns the job's policy if it is a sweep, and nil otherwise.
func (p *Primary) Sweep() *Sweep {
	s, _ := p.policy.(*Sweep)
	return s
}

// Epoch returns the job's epoch, a number that grows each time a new launcher takes over the job.
func (p *Primary) Epoch() uint32 { return p.spec.Epoch }

// Size returns the number of the job's ranks.
func (p *Primary) Size() int { return p.spec.Want }

// Wanted returns the number of additional workers for which the job accepts claims now.
func (p *Primary) Wanted(now mono.Instant) int {
	if !p.state.active() || now < p.Gathering.pausedUntil {
		return 0
	}
	return max(0, p.policy.wanted()-p.Gathering.workers)
}

// Remaining returns the number of workers that the job has work for, including running ones.
func (p *Primary) Remaining() int {
	if !p.state.active() {
		return 0
	}
	return p.policy.remaining()
}

// Uses reports whether a node has work of the job, or results that the launcher still lacks. Slots that
// are only reserved do not count.
func (p *Primary) Uses(id wire.NodeID) bool { return p.policy.uses(id) }

// Runs reports whether a is the newest attempt of a rank or task, and is still running on node.
func (p *Primary) Runs(node wire.NodeID, a wire.Attempt) bool { return p.policy.runs(node, a) }

// Locate returns the pilot on which a worker's attempt runs. If it does not run, Locate returns zero, and
// whether it is the newest attempt of its rank and has succeeded.
func (p *Primary) Locate(a wire.Attempt) (pilot wire.NodeID, succeeded bool) {
	r := p.ranks.get(a.Rank)
	switch {
	case r == nil || r.attempt != a.Attempt:
		return wire.NodeID{}, false
	case r.state.between(rankGranted, rankRunning):
		return r.node, false
	}
	return wire.NodeID{}, r.result != nil && r.result.Exit.OK()
}

// Counts is the number of a job's workers in each state.
type Counts struct {
	Want, Open, Held, Live, Done int
	Waiting                      int // pilots that have not answered a message

	// Idle is the core time for which slots were reserved but unused while the job waited for more slots.
	// It is counted up to the latest change of the reservations.
	Idle time.Duration
}

// Counts returns the number of the job's workers in each state.
func (p *Primary) Counts() Counts {
	c := Counts{
		Want: p.spec.Want,
		Open: len(p.ranks.open),
		Held: p.Gathering.workers,
		Live: p.ranks.live,
		Done: p.ranks.count(rankDone, rankDone),
		Idle: p.Gathering.idle,
	}

	for _, m := range p.Pilots.sorted {
		if p.courier.awaitsAnswer(m) {
			c.Waiting++
		}
	}
	return c
}

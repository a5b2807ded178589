package core

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/flood"
	"github.com/zorilla-grid/zorilla/overlay/member"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/core/membership"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// Defaults of a Config.
const (
	DefaultLease = member.DefaultLease
	// Forever, as the value of Config.Idle, keeps a pilot running without a job.
	Forever = time.Duration(-1)
)

// Config describes the node itself.
type Config struct {
	member.Config

	// Until is the time by which the node must have left, on the clock that its methods use. 0 means no
	// limit. The node offers no slots to a job whose workers may run longer. The caller is responsible for
	// leaving in time, with [Node.Drain].
	Until mono.Instant
	// StopAt is the time at which the caller will stop the workers, so that they can save their state before Until.
	// 0 means Until.
	StopAt mono.Instant

	// Idle is how long a pilot waits for a new job after it has had one. 0 means that it leaves when its
	// last job ends, and [Forever] that it never leaves for lack of work.
	Idle time.Duration
	// TakeTurns gives slots to jobs in turn (see [Quota]), and not to the oldest job first. The Idle
	// timeout then runs whenever this pilot has no work, even if other pilots have some. A launcher with
	// TakeTurns treats the hubs' counts of free slots as possibly outdated.
	TakeTurns bool
	// Runtimes are the names of the runtimes that this pilot supports. It offers no slots to a
	// job that needs another one.
	Runtimes []string
	// NoNetwork is the reason why this host cannot give a job a private network. It is empty if the host
	// can.
	NoNetwork string
	// GPUsInUse is how many of the offered GPUs other users occupy at the start. See [Node.Occupy].
	GPUsInUse int
	// Borrow lets a job that cannot start in free slots run at the lowest priority in slots that other
	// users occupy.
	Borrow bool
	// Rented is set if the site's hosts cost money. As in a batch job, a pilot there hands its results to the hub and
	// leaves when a manager has no more work for it.
	Rented bool
	// ResultsWait is how long after its last contact with a job's launcher the node still offers the job's results, if
	// that is longer than the job's lease.
	ResultsWait time.Duration
	// HasSharedDir is set if this pilot can copy results to a directory that a later hub of its site reads.
	HasSharedDir bool
	// Holds is set if this pilot writes a record of each result on its own disk; see package pilot/held.
	Holds bool
}

// The effects that concern workers. See [Effects] for their handling.
type (
	Send     = member.Send
	Fetch    = job.Fetch
	Start    = job.Start
	Kill     = job.Kill
	Collect  = job.Collect
	Handover = job.Handover
)

// Leave asks the agent to stop. The node has sent its last messages, and its workers have exited.
type Leave struct {
	Reason wire.Reason
}

// Effects is the work that a [Node] asks of its shell, which is the code that drives the Node (the agent
// or the simulation). The shell gets the work from [Node.Ready] after each input, and must start all of it
// before the next input. It must not block: slow work runs in the background and reports its outcome with
// the method that the field's comment names.
//
// The shell handles the elements of a slice in their order. It handles RosterWatches first, and then the
// effects of the overlay. A pilot continues with Fetches, PrimaryChanges, TaskBatches, Quotas, Starts, Kills,
// Discards, Handovers, Membership, DroppedJobs and Clean, in this order. Leave is last.
//
// Each comment ends with the roles whose shell must handle the field. "all" means that package agent
// handles it for every role. A test in package pilot/daemon checks these lines against the code.
type Effects struct {
	// The effects of the overlay come first: routes, links and messages.
	member.Effects

	// The state machines of jobs and sweeps append these effects themselves.
	job.Work
	sweep.Transfers

	// Quotas limit the number of a sweep's workers. Those over the limit exit between two tasks.
	// Roles: pilot.
	Quotas []Quota

	// Starts are the workers to start. Each is answered with [Node.Started] if its process
	// starts, and in any case with [Node.Exited].
	// Roles: pilot.
	Starts []Start

	// Membership holds the membership events and answers to pass to the workers on this node.
	// Roles: pilot.
	Membership []membership.News

	// DroppedJobs are the jobs that have nothing left on this node. The shell removes their files,
	// packages, ports and roster.
	// Roles: pilot, hub.
	DroppedJobs []wire.JobID

	// Clean asks the shell to stop all workers and to remove everything that it made for jobs.
	// It is answered with [Node.Cleaned].
	// Roles: pilot.
	Clean bool

	// Appointments make this node a standby manager of a job, or end that. A hub caches the files
	// that it would have to serve. A pilot is appointed only if it needs no further files, so it
	// only logs them.
	// Roles: all, hub.
	Appointments []Appointment

	// Takeovers are the jobs that this node now manages in place of their launcher. The shell logs them.
	// Roles: all.
	Takeovers []wire.JobID

	// Resignations are the gangs that this node no longer manages. The shell stops serving their rosters.
	// Roles: all.
	Resignations []wire.JobID

	// Events are to be reported to the user of this node.
	// Roles: all, hub.
	Events []Event

	// Leave, if not nil, asks the shell to stop. No further effects follow.
	// Roles: all.
	Leave *Leave
}

// Node is one member of the overlay: a pilot, a hub or a launcher. It may also manage jobs. Its methods
// must be called by one goroutine at a time, and their argument now must never decrease.
type Node struct {
	overlay *member.Node
	slots   slots
	jobs    jobs
	exit    leaving
	next    mono.Instant
}

// ExtendWalltime postpones Config.Until and Config.StopAt.
func (n *Node) ExtendWalltime(d time.Duration) {
	if n.slots.until != 0 {
		n.slots.until = n.slots.until.Add(d)
		n.slots.span.End = n.slots.span.End.Add(d)
	}
	for _, c := range n.jobs.hosting.jobs {
		c.SetSpan(n.slots.span)
	}
}

// New returns a node that has just started.
func New(cfg Config, now mono.Instant) *Node {
	n := &Node{overlay: member.New(cfg.Config, now)}
	n.jobs.init(now, n.overlay, &n.slots, cfg.TakeTurns)
	n.jobs.hosting.rented = cfg.Rented
	n.jobs.hosting.resultsWait = cfg.ResultsWait
	n.exit.overlay = n.overlay
	n.exit.jobs = &n.jobs

	n.slots.overlay = n.overlay
	n.slots.jobs = &n.jobs
	n.slots.until = cfg.Until
	n.slots.runtimes = cfg.Runtimes
	n.exit.idle = cfg.Idle
	n.jobs.hosting.hasSharedDir = cfg.HasSharedDir
	n.jobs.hosting.holds = cfg.Holds
	n.slots.span = job.Span{Start: now, End: cmp.Or(cfg.StopAt, cfg.Until)}
	n.slots.borrows = cfg.Borrow
	n.slots.noNetwork = clip(cfg.NoNetwork)
	if cfg.Offer.Slots > 0 {
		n.slots.own = flood.NewSlots(cfg.Offer)
		n.slots.own.Withhold(int(cfg.Offer.Busy))
		n.slots.own.LendGPUs(int(cfg.Offer.GPUs) - cfg.GPUsInUse)
	}

	n.settle(now)
	return n
}

// Ready returns the effects that have accumulated since the last call of Ready.
func (n *Node) Ready() Effects {
	idle := len(n.jobs.hosting.jobs) == 0 && len(n.jobs.primaries) == 0
	fx := n.jobs.out.take(idle)
	fx.Effects = n.overlay.Ready()
	return fx
}

// Next returns the time at which Tick must be called next.
func (n *Node) Next() mono.Instant { return n.next }

// Tick runs the node's timers. It must be called at [Node.Next], and may be called at any time.
func (n *Node) Tick(now mono.Instant) {
	if n.exit.done {
		return
	}
	if n.jobs.leads() {
		n.overlay.ExtendLease(now)
	}

	free := 0
	if n.slots.own != nil {
		free = n.slots.freeSlots()
	}

	n.overlay.Tick(now, free)
	n.jobs.absorbEvents(now)
	n.jobs.hosting.tick(now)
	n.jobs.tickJobs(now)
	n.jobs.tickMembership(now)
	n.exit.tick(now)
	n.settle(now)
}

// settle runs at the end of every input. It delivers the messages that the node has sent to itself, claims
// slots for open jobs, and schedules the next Tick.
func (n *Node) settle(now mono.Instant) {
	n.jobs.absorbEvents(now)

	for range 1000 { // a safety bound that is never reached, because each message advances monotonic state
		m, ok := n.overlay.ToSelf()
		if !ok {
			break
		}
		for _, j := range n.jobs.primaries {
			j.NoteContact(now, n.overlay.Config.ID)
		}
		n.jobs.receiveJob(now, n.overlay.Config.ID, n.overlay.Config.Site, m)
	}

	n.overlay.Settle(now)
	if n.overlay.Relaying() && n.slots.tables.slotTable == nil {
		n.slots.tables.slotTable = newSlotTable(now)
	}

	n.jobs.absorbEvents(now)
	stallAt := n.jobs.hosting.checkStalls(now)
	n.slots.claimForJobs(now, n.jobs.hosting.claimants(now))
	if n.slots.hasMoved(now) {
		n.slots.checkSoon(now)
	}

	n.jobs.hosting.continueGiveUps(now)
	handOverAt := n.exit.handOver(now)
	n.exit.checkLease(now)
	if n.exit.done {
		n.next = now.Add(wire.MaxTime)
		return
	}

	next := min(n.overlay.Next(now), n.jobs.hosting.next(now), n.jobs.next, n.jobs.nextMembership(now), n.exit.next(now))
	if n.jobs.hosting.turnAt > now {
		next = min(next, n.jobs.hosting.turnAt)
	}
	next = min(next, stallAt, n.exit.isolation.next(now))
	if handOverAt != 0 {
		next = min(next, handOverAt)
	}
	if n.exit.idleAt != 0 && !n.exit.awaitsDownload() {
		next = min(next, n.exit.idleAt)
	}
	n.next = mono.At((max(next, now+1).Add(timerResolution) - 1).Elapsed() / timerResolution * timerResolution)
}

// timerResolution is the resolution of the node's timers. Timers that expire within the same interval
// are handled in one Tick.
const timerResolution = 10 * time.Millisecond

// Receive handles a message that arrived on the link to from.
func (n *Node) Receive(now mono.Instant, from wire.NodeID, m wire.Message) {
	l := n.overlay.Link(from)
	if l == nil || n.exit.done {
		return
	}

	away := n.overlay.IsCutOff(now) // whether this node was disconnected before this message arrived
	for _, j := range n.jobs.primaries {
		if away {
			j.NoteCutOff(now)
		}
		j.NoteContact(now, from)
	}

	if n.jobs.leads() {
		n.overlay.ExtendLease(now)
	}

	taken := n.overlay.Receive(now, l, m)
	n.jobs.absorbEvents(now)

	if _, ok := m.(*wire.LinkStates); ok {
		n.jobs.reappointGangs()
	}
	if r, ok := m.(*wire.Retire); ok {
		n.exit.retire(now, from, r.Reason, r.Save)
	} else if !taken {
		n.jobs.receiveJob(now, from, l.Peer.Site, m)
	}

	n.settle(now)
}

// Submit starts a new job. Only a launcher may call it.
func (n *Node) Submit(now mono.Instant, spec job.Spec) error {
	if !n.exit.reason.IsZero() {
		return fmt.Errorf("submit job %s: the node is leaving: %s", spec.ID.Short(), n.exit.reason)
	}

	old := n.overlay.Board.Advert(spec.ID)
	exists := n.jobs.primary(spec.ID) != nil || n.overlay.Board.Closed(spec.ID, n.overlay.Config.ID)
	advertised := old != nil && old.Epoch >= spec.Epoch
	if exists || advertised {
		return fmt.Errorf("submit job %s: a job with this ID already exists", spec.ID.Short())
	}
	if len(n.jobs.primaries) >= MaxJobs {
		return fmt.Errorf("submit job %s: the node already manages the maximum of %d jobs", spec.ID.Short(), len(n.jobs.primaries))
	}

	if n.overlay.Config.Role != wire.RoleLauncher {
		return fmt.Errorf("submit job %s: this node is not a launcher", spec.ID.Short())
	}

	if _, err := n.jobs.lead(now, spec); err != nil {
		return err
	}

	n.jobs.next = now
	n.jobs.tickJobs(now)
	n.settle(now)
	return nil
}

// lead makes this node the primary of a job.
func (js *jobs) lead(now mono.Instant, spec job.Spec) (*primary, error) {
	a := newAppointer(now, js.overlay, &spec)
	jp, err := job.NewPrimary(now, spec, job.View{
		Self:      js.overlay.Config.ID,
		Role:      js.overlay.Config.Role,
		Order:     js.overlay.Board.NextOrder(),
		Describe:  js.overlay.Describe,
		Cores:     func(pilot wire.NodeID) int { return js.coresOf(pilot, &spec.Needs) },
		Place:     js.slots.placeOf,
		Linked:    func(id wire.NodeID) bool { return js.overlay.Link(id) != nil },
		Unheard:   js.overlay.IsSilent,
		Silent:    a.isSilent,
		AwaitsHub: a.awaitsHub,
	})
	if err != nil {
		return nil, fmt.Errorf("submit job %s: %w", spec.ID.Short(), err)
	}

	if a != nil {
		a.primary = jp
		a.isDropped = js.isDropped
		a.postpone(now)
	}

	p := &primary{Primary: jp, id: spec.ID, appointer: a}
	if spec.Sweep != nil {
		p.cancelTasks(spec.Sweep.Cancelled)
	}
	js.primaries = append(js.primaries, p)
	return p, nil
}

// leads reports whether this node manages a job of its own, as opposed to standing in for a launcher. Such
// a job extends the node's lease.
func (js *jobs) leads() bool {
	return slices.ContainsFunc(js.primaries, func(p *primary) bool { return !p.IsManager() })
}

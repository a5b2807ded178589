package job

import (
	"cmp"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// Pilot is the state of one job on a pilot. It tracks the job's workers on that pilot and reports them to
// the job's primary.
type Pilot struct {
	job         wire.JobID
	epoch       uint32
	primary     wire.NodeID
	lease       time.Duration
	lastContact time.Duration // time of the last message from the job's primary, from which the lease counts
	renewed     time.Duration // when the job's primary last renewed the lease on this pilot
	ended       bool          // the lease has expired and the workers were stopped
	first       uint64        // lowest number of this pilot's claims that the job has accepted
	last        uint64        // highest such number
	size        int
	span        Span
	program     *wire.Program // the program from the latest Grant message; never modified
	files       fileState
	workers     []*worker     // sorted by rank and attempt
	hub         wire.NodeID   // the hub that may fetch the workers' results; zero if none
	queue       *sweep.Queue  // the tasks of a sweep; nil for other jobs
	tasksAt     time.Duration // when a leaving pilot hands over task results; 0 if it is not leaving
	handed      bool          // task results are being handed to the hub
	quota       int           // 1 + the limit on a sweep's workers; 0 means no limit
	evictedAt   time.Duration // see [Pilot.Evict]; 0 if the job was not evicted
	closing     bool          // nothing more is reported; the Pilot is dropped when its processes have exited

	following

	seq      uint64 // sequence number of the latest state change of a worker
	acked    uint64 // the job's primary has acknowledged the workers' state changes up to this number
	inFlight uint64 // Seq of the unacknowledged report; 0 means none
	due      time.Duration
	backoff  time.Duration
}

type fileState uint8

const (
	filesNone fileState = iota
	filesFetching
	filesPresent
)

type worker struct {
	wire.Attempt
	local   wire.Attempt // the executor's key for the worker; unchanged when a new primary assigns another rank
	origin  wire.Origin
	ends    time.Duration // when the worker's wall time ends; 0 if it has no limit or is not running
	slots   []int
	state   wire.WorkerState
	started bool // the agent was asked to start the worker's process
	pid     int
	sandbox wire.Sandbox
	result  *wire.Result
	changed uint64

	killed  wire.ExitReason // why the pilot killed the worker; 0 if it was not killed
	why     wire.Reason     // the detailed reason for killing the worker
	grace   time.Duration
	discard bool // remove the worker as soon as it exits

	ended  time.Duration // when the worker exited
	kept   bool          // a manager has asked to discard the results, so only the next primary is told of them
	handed bool          // the worker's results are being transferred to the hub
	stored bool          // the hub has stored the worker's results
	of     wire.NodeID   // on a hub: the pilot that transferred the worker's results to the hub
}

// NewPilot returns a job's state on a pilot that has received its first workers in g.
func NewPilot(now time.Duration, primary wire.NodeID, g *wire.Grant) *Pilot {
	c := &Pilot{job: g.Job, epoch: g.Epoch, primary: primary, lease: g.Lease, lastContact: now, renewed: now, first: g.Seq, backoff: repeatBackoff.First, program: &g.Program}
	c.leader, c.launcher = Leader{Node: primary, By: primary, Source: primary}, primary
	c.primarySeenAt = now
	if c.program.Table != "" {
		c.queue = sweep.NewQueue(c.job, uint64(max(now, 1)))
	}
	return c
}

// A Span is the time in which a pilot can run workers, on its own clock. End is 0 if there is no limit.
type Span struct{ Start, End time.Duration }

// At returns the span as other nodes learn it.
func (s Span) At(now time.Duration) wire.Lifetime {
	if s.End == 0 {
		return wire.Lifetime{}
	}
	bounded := func(d time.Duration) time.Duration { return min(max(d, 1), wire.MaxTime) }
	return wire.Lifetime{Left: bounded(s.End - now), Total: bounded(s.End - s.Start)}
}

// SetSpan records the time in which the pilot can run workers.
func (c *Pilot) SetSpan(s Span) { c.span = s }

// Primary returns the job's primary.
func (c *Pilot) Primary() wire.NodeID { return c.primary }

// First returns the lowest number of this pilot's claims that the job has accepted.
//
// Once a gang has changed its primary, only claims that still have workers count. The present primary thus learns
// of the workers that another has stopped.
func (c *Pilot) First() uint64 {
	isHolder := c.first == 0
	if c.changes == 0 || c.queue != nil || isHolder {
		return c.first
	}

	first := c.last + 1
	for _, w := range c.workers {
		first = min(first, w.origin.Claim)
	}
	return first
}

// Closing reports whether the pilot accepts no more workers for the job.
func (c *Pilot) Closing() bool { return c.closing }

// NoteContact records that a message has arrived from the job's primary. The message extends the lease, unless
// that node only stands in for the launcher.
func (c *Pilot) NoteContact(now time.Duration) {
	c.primarySeenAt = now
	if !c.Managed() {
		c.lastContact, c.ended = now, false
	}
}

// expires returns when the job expires on this pilot if its primary remains silent. That is the end of the lease
// while workers run. Once they were stopped, it is the end of the longer period for which undelivered results are
// stored.
func (c *Pilot) expires() time.Duration {
	if c.ended {
		return c.lastContact + Retention(c.lease)
	}
	return c.lastContact + c.lease
}

// leaseExpired stops the workers after the job's lease has expired. The results of finished workers and tasks are
// stored for longer; see [Retention].
func (c *Pilot) leaseExpired(now time.Duration, fx *Effects) {
	waits := c.queue != nil && c.queue.HasUndelivered() ||
		slices.ContainsFunc(c.workers, func(w *worker) bool { return c.hasResults(w) })
	if c.ended || !waits || Retention(c.lease) <= c.lease {
		c.Close(now, wire.ExitLease, fx)
		return
	}
	c.ended = true
	c.withQueue(fx, func(sx *sweep.Effects) { c.queue.Recall(sx) })
	for _, w := range slices.Clone(c.workers) {
		if w.state < wire.WorkerExited {
			c.end(now, w, true, wire.ExitLease, 0, wire.ExitLease.Why(), fx)
		}
	}
}

// Renew handles a lease renewal from the job's primary. It sets the length of the lease, unless that node only
// stands in for the launcher.
func (c *Pilot) Renew(now time.Duration, lease time.Duration, fx *Effects) {
	if !c.Managed() {
		c.lease = lease
	}
	c.NoteContact(now)
	c.renewed = now
	c.withQueue(fx, func(sx *sweep.Effects) { c.queue.Renewed(now, sx) })
}

// Granted reports whether g repeats an earlier assignment of workers. If so, it reports those workers to
// the job's primary again.
func (c *Pilot) Granted(now time.Duration, g *wire.Grant, fx *Effects) bool {
	again := false
	for _, w := range c.workers {
		if w.origin.Claim == g.Seq {
			again = true
			if w.changed <= c.acked {
				c.touch(w)
			}
		}
	}
	if again {
		c.report(now, fx)
	}
	return again
}

// Grant handles a new assignment of workers to this pilot. slots has the slot indices for each worker in
// g.
func (c *Pilot) Grant(now time.Duration, g *wire.Grant, slots [][]int, fx *Effects) {
	c.size, c.first, c.last = int(g.Size), min(c.first, g.Seq), max(c.last, g.Seq)

	// The primary may have given up this pilot's workers during an outage. It stops them when they are reported.
	for _, w := range c.workers {
		if w.running() && c.queue == nil {
			c.touch(w)
		}
	}

	// After a change of the primary, keep using the files that were already fetched.
	program := g.Program
	if c.changes > 0 && c.files != filesNone {
		program = *c.program
	}
	if c.queue == nil {
		program.Holders = c.holders(g.Program.Holders)
	}
	c.program = &program
	if c.program.Network != "" {
		fx.RosterWatches = append(fx.RosterWatches, RosterWatch{c.job, c.primary})
	}
	for i, a := range g.Workers {
		if i >= len(slots) {
			break
		}
		c.supersede(now, a, fx)
		w := &worker{Attempt: a, local: a, slots: slots[i], state: wire.WorkerStaging}
		if c.queue != nil {
			w.local.Attempt += c.changes << 16 // each primary of a sweep numbers attempts from 1, so keep local keys unique
		}
		w.origin = wire.Origin{Generation: g.Generation, Claim: g.Seq}
		if i < len(g.From) {
			w.origin.From = g.From[i]
		}
		at, found := c.find(a)
		if found { // only a faulty node assigns the same attempt twice
			fx.Freed = append(fx.Freed, slots[i]...)
			continue
		}
		c.workers = slices.Insert(c.workers, at, w)
		c.touch(w)
	}
	switch {
	case c.files == filesPresent || c.program.Root.IsZero():
		c.startAll(fx)
	case c.files == filesNone:
		c.files = filesFetching
		fx.Fetches = append(fx.Fetches, Fetch{c.job, c.program.Root, slices.Clone(c.program.Holders), c.program.Times, c.program.Swarm, c.program.Size})
		if c.Managed() { // only a launcher can be the tracker of a swarm
			fx.Fetches[len(fx.Fetches)-1].Swarm = 0
		}
	}
	c.report(now, fx)
}

// supersede ends older attempts of a rank.
func (c *Pilot) supersede(now time.Duration, a wire.Attempt, fx *Effects) {
	for _, w := range slices.Clone(c.workers) {
		switch {
		case w.Rank != a.Rank || w.Attempt.Attempt >= a.Attempt:
		case c.protects(w):
			w.kept = true
		default:
			c.end(now, w, true, wire.ExitKilled, 0, wire.Reason{Code: wire.ReasonSuperseded}, fx)
		}
	}
}

func (c *Pilot) startAll(fx *Effects) {
	for _, w := range c.workers {
		if w.state < wire.WorkerRunning && !w.started {
			w.started = true
			fx.Starts = append(fx.Starts, Start{Key: c.key(w), Primary: c.launcher, Slots: slices.Clone(w.slots), Size: c.size, Program: c.program, From: w.origin.From})
		}
	}
}

func (c *Pilot) key(w *worker) wire.Key {
	return wire.Key{Job: c.job, Rank: w.local.Rank, Attempt: w.local.Attempt}
}

// LocalKey returns the key under which the executor knows the worker that the job's primary calls key. The two
// keys differ after the primary has changed. The key of an unknown worker is returned unchanged.
func (c *Pilot) LocalKey(key wire.Key) wire.Key {
	if i, ok := c.find(wire.Attempt{Rank: key.Rank, Attempt: key.Attempt}); ok {
		return c.key(c.workers[i])
	}
	return key
}

func (c *Pilot) find(a wire.Attempt) (int, bool) {
	return slices.BinarySearchFunc(c.workers, a, func(w *worker, a wire.Attempt) int { return w.Attempt.Compare(a) })
}

func (c *Pilot) worker(key wire.Key) *worker {
	if i := slices.IndexFunc(c.workers, func(w *worker) bool { return c.key(w) == key }); i >= 0 {
		return c.workers[i]
	}
	return nil
}

// Fetched records that the job's files have arrived or, if err is not empty, that the download failed.
func (c *Pilot) Fetched(now time.Duration, root wire.Digest, err string, fx *Effects) {
	if c.files != filesFetching || root != c.program.Root {
		return
	}
	if err == "" {
		c.files = filesPresent
		if !c.closing {
			c.startAll(fx)
		}
		return
	}
	c.files = filesNone
	for _, w := range slices.Clone(c.workers) {
		if !w.started && w.state < wire.WorkerExited {
			c.exited(w, wire.Result{Exit: wire.Exit{Reason: wire.ExitStagingFailed, Why: wire.ErrorReason(err)}}, fx)
		}
	}
	c.report(now, fx)
}

// Started records that a worker's process is running.
func (c *Pilot) Started(now time.Duration, key wire.Key, pid int, sandbox wire.Sandbox, fx *Effects) {
	if w := c.worker(key); w != nil && w.started && w.state < wire.WorkerRunning {
		w.state, w.pid, w.sandbox = wire.WorkerRunning, pid, sandbox
		if limit := c.program.Walltime; limit > 0 && c.program.Table == "" {
			w.ends = now + max(limit-w.origin.From.Used, 1)
		}
		c.touch(w)
		c.report(now, fx)
	}
}

// Exited records that a worker's process has ended or could not be started.
func (c *Pilot) Exited(now time.Duration, key wire.Key, r wire.Result, fx *Effects) {
	w := c.worker(key)
	if w == nil || !w.started || w.state >= wire.WorkerExited {
		return
	}
	if w.killed != 0 && r.Exit.Reason == wire.ExitKilled {
		r.Exit.Reason = w.killed
		r.Exit.Why = cmp.Or(r.Exit.Why, w.why)
		if c.evictedAt != 0 { // the executor only knows that it was told to stop the worker
			r.Exit.Why = w.why
		}
	}
	w.ended = now
	c.exited(w, r, fx)
	c.report(now, fx)
}

func (c *Pilot) exited(w *worker, r wire.Result, fx *Effects) {
	if c.evictedAt != 0 && r.Exit.Reason == wire.ExitKilled {
		r.Unfit = wire.UnfitPilot
	}
	w.state, w.result, w.ends = wire.WorkerExited, &r, 0
	fx.Freed = append(fx.Freed, w.slots...)
	w.slots = nil
	if w.discard || c.closing {
		c.remove(w, fx)
		return
	}
	c.touch(w)
}

// SetLease sets how long workers continue without a heartbeat from the job's primary.
func (c *Pilot) SetLease(lease time.Duration) { c.lease = lease }

// Needed reports whether the job has work or undelivered results on this pilot.
func (c *Pilot) Needed() bool {
	if c.closing || c.queue == nil {
		return !c.closing && len(c.workers) > 0
	}
	// A sweep's workers can be idle, so they count only while another node stands in for the launcher.
	return !c.queue.Empty() || c.Managed() && len(c.workers) > 0
}

// Empty reports whether the job has no workers here, including ended ones, and no tasks or task results.
func (c *Pilot) Empty() bool { return len(c.workers) == 0 && (c.queue == nil || c.queue.Empty()) }

// Len returns the number of workers, ended ones included.
func (c *Pilot) Len() int { return len(c.workers) }

// Tick handles timeouts and repeats unanswered messages. Call it at [Pilot.Next].
func (c *Pilot) Tick(now time.Duration, fx *Effects) {
	if c.closing {
		return
	}
	if now >= c.expires() {
		c.leaseExpired(now, fx)
		if c.closing {
			return
		}
	}
	for _, w := range c.workers {
		if w.ends != 0 && now >= w.ends {
			w.ends = 0
			c.end(now, w, false, wire.ExitLimit, c.grace(), wire.Reason{Code: wire.ReasonOverTime}, fx)
		}
	}
	c.withQueue(fx, func(sx *sweep.Effects) { c.queue.Tick(now, sx) })
	if c.joining() && now >= c.due {
		c.backoff = repeatBackoff.Next(c.backoff)
		c.rejoin(now, fx)
	}
	if c.inFlight != 0 && now >= c.due {
		c.backoff = repeatWithin(c.lease).Next(c.backoff)
		c.send(now, fx)
	}
}

// Next returns when Tick is due, or false if no timer is pending.
func (c *Pilot) Next() (time.Duration, bool) {
	if c.closing {
		return 0, false
	}
	next := c.expires()
	if c.inFlight != 0 || c.joining() {
		next = min(next, c.due)
	}
	if c.releaseAt != 0 && c.Managed() {
		next = min(next, c.releaseAt)
	}
	for _, w := range c.workers {
		if w.ends != 0 {
			next = min(next, w.ends)
		}
	}
	if c.queue != nil {
		if t, ok := c.queue.Next(); ok {
			next = min(next, t)
		}
	}
	return next, true
}

package job

import (
	"cmp"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// Pilot is the state of one job on a pilot. It starts and stops the job's workers on the orders of the job's
// primary. Its parts are listed in the order of their dependencies.
type Pilot struct {
	Leadership *Leadership
	Tasks      *TaskQueue
	Workers    *WorkerSet
	Reports    *Reporter
	Handovers  *Handovers

	job     wire.JobID
	first   uint64 // lowest number of this pilot's claims that the job has accepted
	last    uint64 // highest such number
	size    int
	span    Span
	program *wire.Program // the program from the latest Grant message; never modified
	files   fileState

	releaseAt time.Duration // when the pilot drops a gang for which it has nothing more to do; 0 if it has
	offered   []*worker     // running workers that the unanswered Rejoin message offers to the new primary
}

type fileState uint8

const (
	filesNone fileState = iota
	filesFetching
	filesPresent
)

// NewPilot returns a job's state on a pilot that has received its first workers in g.
func NewPilot(now time.Duration, primary wire.NodeID, g *wire.Grant) *Pilot {
	leadership := &Leadership{
		job:           g.Job,
		primary:       primary,
		leader:        Leader{Node: primary, By: primary, Source: primary},
		launcher:      primary,
		primarySeenAt: now,
		lease:         g.Lease,
		lastContact:   now,
		renewed:       now,
	}

	tasks := &TaskQueue{leadership: leadership}
	if g.Program.Table != "" {
		tasks.queue = sweep.NewQueue(g.Job, uint64(max(now, 1)))
	}

	workers := &WorkerSet{job: g.Job, epoch: g.Epoch, leadership: leadership, tasks: tasks}
	return &Pilot{
		Leadership: leadership,
		Tasks:      tasks,
		Workers:    workers,
		Reports:    &Reporter{job: g.Job, epoch: g.Epoch, leadership: leadership, tasks: tasks, workers: workers, backoff: repeatBackoff.First},
		Handovers:  &Handovers{job: g.Job, epoch: g.Epoch, leadership: leadership, tasks: tasks, workers: workers},
		job:        g.Job,
		first:      g.Seq,
		program:    &g.Program,
	}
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

// First returns the lowest number of this pilot's claims that the job has accepted.
//
// Once a gang has changed its primary, only claims that still have workers count. The present primary thus learns
// of the workers that another has stopped.
func (c *Pilot) First() uint64 {
	isHolder := c.first == 0
	if c.Leadership.changes == 0 || c.Tasks.queue != nil || isHolder {
		return c.first
	}

	first := c.last + 1
	for _, w := range c.Workers.all {
		first = min(first, w.origin.Claim)
	}
	return first
}

// leaseExpired stops the workers after the job's lease has expired. The results of finished workers and tasks are
// stored for longer; see [Retention].
func (c *Pilot) leaseExpired(now time.Duration, fx *Effects) {
	hasTasks := c.Tasks.queue != nil && c.Tasks.queue.HasUndelivered()
	waits := hasTasks || slices.ContainsFunc(c.Workers.all, c.Workers.hasResults)
	if c.Leadership.ended || !waits || Retention(c.Leadership.lease) <= c.Leadership.lease {
		c.Close(now, wire.ExitLease, fx)
		return
	}

	c.Leadership.ended = true
	c.Tasks.Return(fx)
	for _, w := range slices.Clone(c.Workers.all) {
		if w.state < wire.WorkerExited {
			c.Workers.end(now, w, true, wire.ExitLease, 0, wire.ExitLease.Why(), fx)
		}
	}
}

// Renew handles a lease renewal from the job's primary. It sets the length of the lease, unless that node only
// stands in for the launcher.
func (c *Pilot) Renew(now time.Duration, lease time.Duration, fx *Effects) {
	if !c.Leadership.Managed() {
		c.Leadership.lease = lease
	}
	c.Leadership.NoteContact(now)
	c.Leadership.renewed = now
	c.Tasks.withQueue(fx, func(sx *sweep.Effects) { c.Tasks.queue.Renewed(now, sx) })
}

// Granted reports whether g repeats an earlier assignment of workers. If so, it reports those workers to
// the job's primary again.
func (c *Pilot) Granted(now time.Duration, g *wire.Grant, fx *Effects) bool {
	again := false
	for _, w := range c.Workers.all {
		if w.origin.Claim == g.Seq {
			again = true
			if w.changed <= c.Reports.acked {
				c.Workers.touch(w)
			}
		}
	}

	if again {
		c.Reports.report(now, fx)
	}
	return again
}

// Grant handles a new assignment of workers to this pilot. slots has the slot indices for each worker in
// g.
func (c *Pilot) Grant(now time.Duration, g *wire.Grant, slots [][]int, fx *Effects) {
	c.size, c.first, c.last = int(g.Size), min(c.first, g.Seq), max(c.last, g.Seq)
	c.Reports.touchRunning()

	// After a change of the primary, keep using the files that were already fetched.
	program := g.Program
	if c.Leadership.changes > 0 && c.files != filesNone {
		program = *c.program
	}

	if c.Tasks.queue == nil {
		program.Holders = c.Leadership.holders(g.Program.Holders)
	}

	c.program = &program
	if c.program.Network != "" {
		fx.RosterWatches = append(fx.RosterWatches, RosterWatch{c.job, c.Leadership.primary})
	}

	for i, a := range g.Workers {
		if i >= len(slots) {
			break
		}
		c.Workers.supersede(now, a, fx)
		w := &worker{Attempt: a, local: a, slots: slots[i], state: wire.WorkerStaging}
		if c.Tasks.queue != nil {
			w.local.Attempt += c.Leadership.changes << 16 // each primary of a sweep numbers attempts from 1, so keep local keys unique
		}
		w.origin = wire.Origin{Generation: g.Generation, Claim: g.Seq}
		if i < len(g.From) {
			w.origin.From = g.From[i]
		}
		if !c.Workers.add(w) { // only a faulty node assigns the same attempt twice
			fx.Freed = append(fx.Freed, slots[i]...)
		}
	}

	switch {
	case c.files == filesPresent || c.program.Root.IsZero():
		c.startAll(fx)
	case c.files == filesNone:
		c.files = filesFetching
		fx.Fetches = append(fx.Fetches, Fetch{c.job, c.program.Root, slices.Clone(c.program.Holders), c.program.Times, c.program.Swarm, c.program.Size})
		if c.Leadership.Managed() { // only a launcher can be the tracker of a swarm
			fx.Fetches[len(fx.Fetches)-1].Swarm = 0
		}
	}
	c.Reports.report(now, fx)
}

func (c *Pilot) startAll(fx *Effects) {
	for _, w := range c.Workers.all {
		if w.state < wire.WorkerRunning && !w.started {
			w.started = true
			fx.Starts = append(fx.Starts, Start{Key: c.Workers.key(w), Primary: c.Leadership.launcher, Slots: slices.Clone(w.slots), Size: c.size, Program: c.program, From: w.origin.From})
		}
	}
}

// Fetched records that the job's files have arrived or, if err is not empty, that the download failed.
func (c *Pilot) Fetched(now time.Duration, root wire.Digest, err string, fx *Effects) {
	if c.files != filesFetching || root != c.program.Root {
		return
	}
	if err == "" {
		c.files = filesPresent
		if !c.Workers.closing {
			c.startAll(fx)
		}
		return
	}

	c.files = filesNone
	for _, w := range slices.Clone(c.Workers.all) {
		if !w.started && w.state < wire.WorkerExited {
			c.Workers.exited(w, wire.Result{Exit: wire.Exit{Reason: wire.ExitStagingFailed, Why: wire.ErrorReason(err)}}, fx)
		}
	}
	c.Reports.report(now, fx)
}

// Started records that a worker's process is running.
func (c *Pilot) Started(now time.Duration, key wire.Key, pid int, sandbox wire.Sandbox, fx *Effects) {
	if w := c.Workers.worker(key); w != nil && w.started && w.state < wire.WorkerRunning {
		w.state, w.pid, w.sandbox = wire.WorkerRunning, pid, sandbox
		if limit := c.program.Walltime; limit > 0 && c.program.Table == "" {
			w.ends = now + max(limit-w.origin.From.Used, 1)
		}
		c.Workers.touch(w)
		c.Reports.report(now, fx)
	}
}

// Exited records that a worker's process has ended or could not be started.
func (c *Pilot) Exited(now time.Duration, key wire.Key, r wire.Result, fx *Effects) {
	w := c.Workers.worker(key)
	if w == nil || !w.started || w.state >= wire.WorkerExited {
		return
	}
	if w.killed != 0 && r.Exit.Reason == wire.ExitKilled {
		r.Exit.Reason = w.killed
		r.Exit.Why = cmp.Or(r.Exit.Why, w.why)
		if c.Workers.evictedAt != 0 { // the executor only knows that it was told to stop the worker
			r.Exit.Why = w.why
		}
	}

	w.ended = now
	c.Workers.exited(w, r, fx)
	c.Reports.report(now, fx)
}

// Needed reports whether the job has work or undelivered results on this pilot.
func (c *Pilot) Needed() bool {
	if c.Workers.closing || c.Tasks.queue == nil {
		return !c.Workers.closing && len(c.Workers.all) > 0
	}
	// A sweep's workers can be idle, so they count only while another node stands in for the launcher.
	return !c.Tasks.queue.Empty() || c.Leadership.Managed() && len(c.Workers.all) > 0
}

// Empty reports whether the job has no workers here, including ended ones, and no tasks or task results.
func (c *Pilot) Empty() bool {
	return len(c.Workers.all) == 0 && (c.Tasks.queue == nil || c.Tasks.queue.Empty())
}

// Tick handles timeouts and repeats unanswered messages. Call it at [Pilot.Next].
func (c *Pilot) Tick(now time.Duration, fx *Effects) {
	if c.Workers.closing {
		return
	}
	if now >= c.Leadership.expires() {
		c.leaseExpired(now, fx)
		if c.Workers.closing {
			return
		}
	}

	for _, w := range c.Workers.all {
		if w.ends != 0 && now >= w.ends {
			w.ends = 0
			c.Workers.end(now, w, false, wire.ExitLimit, c.grace(), wire.Reason{Code: wire.ReasonOverTime}, fx)
		}
	}

	c.Tasks.withQueue(fx, func(sx *sweep.Effects) { c.Tasks.queue.Tick(now, sx) })
	if c.Tasks.joining() && now >= c.Reports.due {
		c.Reports.backoff = repeatBackoff.Next(c.Reports.backoff)
		c.rejoin(now, fx)
	}

	if c.Reports.inFlight != 0 && now >= c.Reports.due {
		c.Reports.backoff = repeatWithin(c.Leadership.lease).Next(c.Reports.backoff)
		c.Reports.send(now, fx)
	}
}

// Next returns when Tick is due, or false if no timer is pending.
func (c *Pilot) Next() (time.Duration, bool) {
	if c.Workers.closing {
		return 0, false
	}

	next := c.Leadership.expires()
	if c.Reports.inFlight != 0 || c.Tasks.joining() {
		next = min(next, c.Reports.due)
	}
	if c.releaseAt != 0 && c.Leadership.Managed() {
		next = min(next, c.releaseAt)
	}

	for _, w := range c.Workers.all {
		if w.ends != 0 {
			next = min(next, w.ends)
		}
	}

	if c.Tasks.queue != nil {
		if t, ok := c.Tasks.queue.Next(); ok {
			next = min(next, t)
		}
	}
	return next, true
}

// Use is the resource usage of a job on one pilot.
type Use struct {
	Workers, Slots int
	Sweep          bool
	Tasks          int // running and waiting tasks
}

// Use returns the job's current usage on this pilot.
func (c *Pilot) Use() (u Use) {
	for _, w := range c.Workers.all {
		if len(w.slots) > 0 {
			u.Workers++
			u.Slots += len(w.slots)
		}
	}
	if c.Tasks.queue != nil && !c.Workers.closing {
		u.Sweep, u.Tasks = true, c.Tasks.queue.Len()
	}
	return u
}

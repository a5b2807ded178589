package job

import (
	"cmp"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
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

	releaseAt mono.Instant // when the pilot drops a gang for which it has nothing more to do; 0 if it has
	offered   []*worker    // running workers that the unanswered Rejoin message offers to the new primary
}

type fileState uint8

const (
	filesNone fileState = iota
	filesFetching
	filesPresent
)

// NewPilot returns a job's state on a pilot that has received its first workers in g.
func NewPilot(now mono.Instant, primary wire.NodeID, g *wire.Grant) *Pilot {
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
type Span struct{ Start, End mono.Instant }

// At returns the span as other nodes learn it.
func (s Span) At(now mono.Instant) wire.Lifetime {
	if s.End == 0 {
		return wire.Lifetime{}
	}
	bounded := func(d time.Duration) time.Duration { return min(max(d, 1), wire.MaxTime) }
	return wire.Lifetime{Left: bounded(s.End.Sub(now)), Total: bounded(s.End.Sub(s.Start))}
}

// SetSpan records the time in which the pilot can run workers.
func (p *Pilot) SetSpan(s Span) { p.span = s }

// First returns the lowest number of this pilot's claims that the job has accepted.
//
// Once a gang has changed its primary, only claims that still have workers count. The present primary thus learns
// of the workers that another has stopped.
func (p *Pilot) First() uint64 {
	isHolder := p.first == 0
	if p.Leadership.changes == 0 || p.Tasks.queue != nil || isHolder {
		return p.first
	}

	first := p.last + 1
	for _, w := range p.Workers.all {
		first = min(first, w.origin.Claim)
	}
	return first
}

// HasResults reports whether the pilot has results that the launcher has not released.
func (p *Pilot) HasResults() bool {
	hasTasks := p.Tasks.queue != nil && p.Tasks.queue.HasUndelivered()
	return hasTasks || slices.ContainsFunc(p.Workers.all, p.Workers.hasResults)
}

// leaseExpired stops the workers after the job's lease has expired. A job with results remains open, so that the
// caller decides when to give it up; see [Leadership.HasExpired].
func (p *Pilot) leaseExpired(now mono.Instant, fx *Effects) {
	if !p.HasResults() {
		p.Close(now, wire.ExitLease, fx)
		return
	}

	p.Leadership.ended = true
	p.Tasks.Return(fx)
	for _, w := range slices.Clone(p.Workers.all) {
		if w.state < wire.WorkerExited {
			w.abandoned = true
			p.Workers.end(now, w, true, wire.ExitLease, 0, wire.ExitLease.Why(), fx)
		}
	}
	p.Reports.report(now, fx)
}

// Renew handles a lease renewal from the job's primary. It sets the length of the lease, unless that node only
// stands in for the launcher.
func (p *Pilot) Renew(now mono.Instant, lease time.Duration, fx *Effects) {
	if !p.Leadership.Managed() {
		p.Leadership.lease = lease
	}
	p.Leadership.NoteContact(now)
	p.Leadership.renewed = now
	p.Tasks.withQueue(fx, func(sx *sweep.Effects) { p.Tasks.queue.Renewed(now, sx) })
}

// Granted reports whether g repeats an earlier assignment of workers. If so, it reports those workers to
// the job's primary again.
func (p *Pilot) Granted(now mono.Instant, g *wire.Grant, fx *Effects) bool {
	again := false
	for _, w := range p.Workers.all {
		if w.origin.Claim == g.Seq {
			again = true
			if w.changed <= p.Reports.acked {
				p.Workers.touch(w)
			}
		}
	}

	if again {
		p.Reports.report(now, fx)
	}
	return again
}

// Grant handles a new assignment of workers to this pilot. slots has the slot indices for each worker in
// g.
func (p *Pilot) Grant(now mono.Instant, g *wire.Grant, slots [][]int, fx *Effects) {
	p.size = int(g.Size)
	p.first = min(p.first, g.Seq)
	p.last = max(p.last, g.Seq)
	p.Reports.touchRunning()

	// After a change of the primary, keep using the files that were already fetched.
	program := g.Program
	if p.Leadership.changes > 0 && p.files != filesNone {
		program = *p.program
	}

	if p.Tasks.queue == nil {
		program.Holders = p.Leadership.holders(g.Program.Holders)
	}

	p.program = &program
	p.watchRoster(fx)

	for i, a := range g.Workers {
		if i >= len(slots) {
			break
		}
		p.Workers.supersede(now, a, fx)
		w := &worker{Attempt: a, local: a, slots: slots[i], state: wire.WorkerStaging}
		if p.Tasks.queue != nil {
			w.local.Attempt += p.Leadership.changes << 16 // each primary of a sweep numbers attempts from 1, so keep local keys unique
		}
		w.origin = wire.Origin{Generation: g.Generation, Claim: g.Seq}
		if i < len(g.From) {
			w.origin.From = g.From[i]
		}
		if !p.Workers.add(w) { // only a faulty node assigns the same attempt twice
			fx.Freed = append(fx.Freed, slots[i]...)
		}
	}

	switch {
	case p.files == filesPresent || p.program.Root.IsZero():
		p.startAll(fx)
	case p.files == filesNone:
		p.files = filesFetching
		fx.Fetches = append(fx.Fetches, Fetch{p.job, p.program.Root, slices.Clone(p.program.Holders), p.program.Times, p.program.Swarm, p.program.Size})
		if p.Leadership.Managed() { // only a launcher can be the tracker of a swarm
			fx.Fetches[len(fx.Fetches)-1].Swarm = 0
		}
	}
	p.Reports.report(now, fx)
}

func (p *Pilot) startAll(fx *Effects) {
	for _, w := range p.Workers.all {
		if w.state < wire.WorkerRunning && !w.started {
			w.started = true
			fx.Starts = append(fx.Starts, Start{
				Key:      p.Workers.key(w),
				Primary:  p.Leadership.launcher,
				Slots:    slices.Clone(w.slots),
				Size:     p.size,
				Program:  p.program,
				From:     w.origin.From,
				Handover: p.Handovers.message(wire.Bundle{}, w.origin),
			})
		}
	}
}

// Fetched records that the job's files have arrived or, if err is not empty, that the download failed.
func (p *Pilot) Fetched(now mono.Instant, root wire.Digest, err string, fx *Effects) {
	if p.files != filesFetching || root != p.program.Root {
		return
	}
	if err == "" {
		p.files = filesPresent
		if !p.Workers.closing {
			p.startAll(fx)
		}
		return
	}

	p.files = filesNone
	for _, w := range slices.Clone(p.Workers.all) {
		if !w.started && w.state < wire.WorkerExited {
			p.Workers.exited(w, wire.Result{Exit: wire.Exit{Reason: wire.ExitStagingFailed, Why: wire.ErrorReason(err)}}, fx)
		}
	}
	p.Reports.report(now, fx)
}

// Started records that a worker's process is running.
func (p *Pilot) Started(now mono.Instant, key wire.Key, pid int, sandbox wire.Sandbox, fx *Effects) {
	if w := p.Workers.worker(key); w != nil && w.started && w.state < wire.WorkerRunning {
		w.state = wire.WorkerRunning
		w.pid = pid
		w.sandbox = sandbox
		if limit := p.program.Walltime; limit > 0 && p.program.Table == "" {
			w.ends = now.Add(max(limit-w.origin.From.Used, 1))
		}
		p.Workers.touch(w)
		p.Reports.report(now, fx)
	}
}

// Exited records that a worker's process has ended or could not be started.
func (p *Pilot) Exited(now mono.Instant, key wire.Key, r wire.Result, fx *Effects) {
	w := p.Workers.worker(key)
	if w == nil || !w.started || w.state >= wire.WorkerExited {
		return
	}
	if w.killed != 0 && r.Exit.Reason == wire.ExitKilled {
		r.Exit.Reason = w.killed
		r.Exit.Why = cmp.Or(r.Exit.Why, w.why)
		if p.Workers.evictedAt != 0 { // the executor only knows that it was told to stop the worker
			r.Exit.Why = w.why
		}
	}

	w.ended = now
	p.Workers.exited(w, r, fx)
	p.Reports.report(now, fx)
}

// Needed reports whether the job has work or undelivered results on this pilot.
func (p *Pilot) Needed() bool {
	if p.Workers.closing || p.Tasks.queue == nil {
		return !p.Workers.closing && len(p.Workers.all) > 0
	}
	// A sweep's workers can be idle, so they count only while another node stands in for the launcher.
	return !p.Tasks.queue.Empty() || (p.Leadership.Managed() && len(p.Workers.all) > 0)
}

// Empty reports whether the job has no workers here, including ended ones, and no tasks or task results.
func (p *Pilot) Empty() bool {
	return len(p.Workers.all) == 0 && (p.Tasks.queue == nil || p.Tasks.queue.Empty())
}

// Tick handles timeouts and repeats unanswered messages. Call it at [Pilot.Next].
func (p *Pilot) Tick(now mono.Instant, fx *Effects) {
	if p.Workers.closing {
		return
	}
	if !p.Leadership.ended && now >= p.Leadership.expires() {
		p.leaseExpired(now, fx)
		if p.Workers.closing {
			return
		}
	}

	for _, w := range p.Workers.all {
		if w.ends != 0 && now >= w.ends {
			w.ends = 0
			p.Workers.end(now, w, false, wire.ExitLimit, wire.GracePeriod, wire.Reason{Code: wire.ReasonOverTime}, fx)
		}
	}

	p.Tasks.withQueue(fx, func(sx *sweep.Effects) { p.Tasks.queue.Tick(now, sx) })
	if p.Tasks.joining() && now >= p.Reports.due {
		p.Reports.backoff = repeatBackoff.Next(p.Reports.backoff)
		p.rejoin(now, fx)
	}

	if p.Reports.inFlight != 0 && now >= p.Reports.due {
		p.Reports.backoff = repeatWithin(p.Leadership.lease).Next(p.Reports.backoff)
		p.Reports.send(now, fx)
	}
}

// Next returns when Tick is due, or false if no timer is pending.
func (p *Pilot) Next() (mono.Instant, bool) {
	if p.Workers.closing {
		return 0, false
	}

	if p.Leadership.ended { // no message could reach the primary
		return 0, false
	}

	next := p.Leadership.expires()
	if p.Reports.inFlight != 0 || p.Tasks.joining() {
		next = min(next, p.Reports.due)
	}
	if p.releaseAt != 0 && p.Leadership.Managed() {
		next = min(next, p.releaseAt)
	}

	for _, w := range p.Workers.all {
		if w.ends != 0 {
			next = min(next, w.ends)
		}
	}

	if p.Tasks.queue != nil {
		if t, ok := p.Tasks.queue.Next(); ok {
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
func (p *Pilot) Use() (u Use) {
	for _, w := range p.Workers.all {
		if len(w.slots) > 0 {
			u.Workers++
			u.Slots += len(w.slots)
		}
	}
	if p.Tasks.queue != nil && !p.Workers.closing {
		u.Tasks = p.Tasks.queue.Len()
		u.Sweep = true
	}
	return u
}

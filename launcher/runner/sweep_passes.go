package runner

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/zorilla-grid/zorilla/gat/bytesize"
	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/host/clock"
)

// A sweep with a range for --memory runs in passes. Each pass is a job of the session, and all its tasks have the
// same memory. The next pass has twice as much, and runs the tasks that ran out of memory. All passes share the
// run's record, output directory and snapshot of the inputs.

// A pass is the state of one pass. Every sweep has at least one. It is safe for concurrent use.
type pass struct {
	repeats []wire.Range             // the tasks of a later pass, by index; nil in the first
	next    atomic.Pointer[sweepRun] // the next pass, once it exists

	mu       sync.Mutex
	deferred map[uint32]bool      // the tasks for the next pass
	failed   map[uint32]wire.Exit // the failed tasks of this and all earlier passes
}

func newPass() *pass {
	return &pass{deferred: make(map[uint32]bool), failed: make(map[uint32]wire.Exit)}
}

// sort records the ends of tasks, and separates those that are final from those that the next pass repeats.
func (p *pass) sort(options *wire.WorkerOptions, ended []wire.TaskEnd) (final, deferred []wire.TaskEnd) {
	if options.MaxMemory == 0 {
		return ended, nil
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, t := range ended {
		if options.Defers(t.Exit) {
			p.deferred[t.Index] = true
			deferred = append(deferred, t)
			continue
		}
		if exitOf(t.Exit) != 0 {
			p.failed[t.Index] = t.Exit
		}
		final = append(final, t)
	}
	return final, deferred
}

// forget records that tasks run again in this pass.
func (p *pass) forget(ended []wire.TaskEnd) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, t := range ended {
		delete(p.deferred, t.Index)
		delete(p.failed, t.Index)
	}
}

// counts returns the numbers of deferred and of failed tasks.
func (p *pass) counts() (deferred, failed int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return len(p.deferred), len(p.failed)
}

// results returns the indices of the deferred tasks in ascending order, and a copy of the failures.
func (p *pass) results() (deferred []uint32, failed map[uint32]wire.Exit) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Sorted(maps.Keys(p.deferred)), maps.Clone(p.failed)
}

// nextMemory returns the memory for the next pass.
func nextMemory(o *wire.WorkerOptions) int64 { return min(2*o.Memory, o.MaxMemory) }

// ranAllTasks reports whether a pass has ended because it had no tasks left.
func ranAllTasks(end core.JobEnded) bool {
	return end.Outcome == job.OK || end.Reason.Code == wire.ReasonTasksFailed && end.Reason.Cause == nil
}

// endOfPasses returns the end of a whole sweep, given the end of its last pass, the failures of all its passes, and
// the number of its tasks.
func endOfPasses(last core.JobEnded, failed map[uint32]wire.Exit, total int) core.JobEnded {
	if len(failed) == 0 || last.Outcome != job.OK && last.Reason.Code != wire.ReasonTasksFailed {
		return last
	}

	status, limit := 0, false
	for _, exit := range failed {
		limit = limit || exit.Reason == wire.ExitLimit
		switch {
		case exit.Reason != wire.ExitProgram:
		case status == 0 || status == exitOf(exit):
			status = exitOf(exit)
		default:
			status = 1
		}
	}

	last.Reason.Code, last.Reason.Number, last.Reason.Total = wire.ReasonTasksFailed, int64(len(failed)), int64(total)
	switch {
	case limit:
		last.Outcome, last.Exit = job.Limit, job.ExitLimit
	case status == 0:
		last.Outcome, last.Exit = job.Sites, job.ExitSites
	default:
		last.Outcome, last.Exit = job.App, status
	}
	return last
}

// executePasses executes a job that has entered the session, and then any further passes. It returns the last
// pass, which the caller must remove and conclude.
func (r *Runner) executePasses(ctx context.Context, j *jobRun, stop Stopper) (*jobRun, core.JobEnded, error) {
	end, err := r.execute(ctx, j, stop)
	if j.sweep == nil || j.job.MaxMemory == 0 {
		return j, end, err
	}

	total := 0
	for _, part := range j.sweep.run {
		total += int(part.Count)
	}
	for err == nil && ranAllTasks(end) {
		j.sweep.awaitEvents()
		deferred, failed := j.sweep.pass.results()
		if limit := j.sweep.tasks.MaxFails; len(deferred) == 0 || limit > 0 && len(failed) >= limit {
			break
		}

		subject := j.sweep.nameTasks(deferred)
		had, gets := bytesize.FormatPrecise(j.job.Memory), bytesize.FormatPrecise(nextMemory(&j.job.WorkerOptions))
		var next *jobRun
		next, err = r.enterNextPass(ctx, j, deferred)
		end = core.JobEnded{Outcome: job.Sites, Exit: job.ExitSites}
		if err == nil {
			j = next
			j.events.Emit(record.Noted{Text: fmt.Sprintf("%s ran out of memory with %s; repeating with %s", subject, had, gets)})
			end, err = r.execute(ctx, j, stop)
		}
		if err != nil {
			err = fmt.Errorf("%s ran out of memory with %s, and cannot run with %s: %w", subject, had, gets, err)
		}
	}
	if err != nil {
		return j, end, err
	}

	if end.Outcome != job.Interrupted {
		j.sweep.awaitEvents()
	}
	_, failed := j.sweep.pass.results()
	j.sweep.warnOverRange(failed)
	return j, endOfPasses(end, failed, total), nil
}

// enterNextPass replaces a pass that has ended with one for its deferred tasks. Like a launcher that takes the
// sweep over, the new pass reads none of the user's files.
func (r *Runner) enterNextPass(ctx context.Context, old *jobRun, deferred []uint32) (*jobRun, error) {
	want, opts := old.job, old.opts
	want.Memory = nextMemory(&want.WorkerOptions)
	want.Workers = min(want.Workers, len(deferred))
	want.Out, want.Resume, want.Same, want.Distrust = old.out.Path, false, false, nil
	if want.EarlierRun == "" {
		want.EarlierRun = old.name
	}
	opts.Saved = &SavedJob{App: old.app, inputs: old.sweep.snapshot}
	j := newJobRun(old.cfg, old.sessionID, old.name, want, opts)

	needs, requests := j.job.Needs(), r.session.Requests()
	needs.Remaining = len(deferred)
	if r.session.Dedicated() {
		requests = provision.Requests(j.cfg.Sites, needs)
	}
	if err := j.checkCapacity(requests); err != nil {
		return nil, err
	}
	if err := old.snapshot.Flush(); err != nil {
		return nil, err
	}

	old.continued = true
	r.remove(old)
	old.warnings.summarize(old.events)
	old.warnings = warningCounts{}
	if err := j.check(); err != nil {
		return nil, err
	}
	inherit(j, old, deferred)
	if err := j.sweep.openTable(); err != nil {
		return nil, err
	}

	if r.session.Dedicated() { // the pilots of a background session keep the size that the user has chosen
		r.session.Resize(needs)
	}
	r.enter(ctx, j)
	old.sweep.pass.next.Store(j.sweep)
	return j, nil
}

// inherit gives a pass the state that belongs to the whole run, and its tasks.
func inherit(j, old *jobRun, deferred []uint32) {
	j.began, j.largeArgs, j.secret = old.began, old.largeArgs, old.secret
	j.jobFiles, j.requests, j.meter = old.jobFiles, old.requests, old.meter
	j.history.earlierAttempts = queryNode(context.Background(), old.agent, func(*core.Node) int { return old.history.lastAttempt })
	j.started.Store(true)

	s := j.sweep
	s.run, s.before, s.parked = old.sweep.run, old.sweep.before, old.sweep.parked
	_, s.pass.failed = old.sweep.pass.results()
	for _, index := range deferred {
		if n := len(s.pass.repeats) - 1; n >= 0 && s.pass.repeats[n].First+s.pass.repeats[n].Count == index {
			s.pass.repeats[n].Count++
		} else {
			s.pass.repeats = append(s.pass.repeats, wire.Range{First: index, Count: 1})
		}
	}
}

// isLaterPass reports whether the job repeats the tasks of an earlier pass.
func isLaterPass(j *jobRun) bool { return j.sweep != nil && j.sweep.pass.repeats != nil }

// latest returns the newest pass of the sweep.
func (s *sweepRun) latest() *sweepRun {
	if next := s.pass.next.Load(); next != nil {
		return next.latest()
	}
	return s
}

// deferTasks removes the tasks that the next pass repeats from e, adds their rows, and reports them.
func (s *sweepRun) deferTasks(e *core.TasksDone, rows map[int]tasks.Row) {
	var deferred []wire.TaskEnd
	e.Bundle.Ended, deferred = s.pass.sort(&s.j.job.WorkerOptions, e.Bundle.Ended)
	if len(deferred) == 0 {
		return
	}

	event := record.TasksRequeued{
		Site:       e.Peer.Site,
		Host:       e.Peer.Name,
		Tasks:      len(deferred),
		Reason:     format.Reason(deferred[0].Exit.Why),
		NextMemory: nextMemory(&s.j.job.WorkerOptions),
	}
	for i, t := range deferred {
		rows[int(t.Index)] = tasks.Row{State: tasks.Waiting}
		event.Numbers = append(event.Numbers, s.tasks.Number(int(t.Index)))
		event.Attempts = append(event.Attempts, s.attempt(&deferred[i], clock.Origin()))
	}
	s.j.events.Emit(event)
}

// warnOverRange names the failed tasks that need more than the upper bound of the range.
func (s *sweepRun) warnOverRange(failed map[uint32]wire.Exit) {
	over := slices.DeleteFunc(slices.Sorted(maps.Keys(failed)), func(i uint32) bool { return failed[i].Why.Code != wire.ReasonOverMemory })
	if len(over) == 0 {
		return
	}

	bound := s.j.job.MaxMemory
	flag := strings.ReplaceAll(bytesize.FormatPrecise(2*bound)+".."+bytesize.FormatPrecise(8*bound), " ", "")
	text := fmt.Sprintf("%s ran out of memory with %s, the upper bound of --memory", s.nameTasks(over), bytesize.FormatPrecise(bound))
	s.j.events.Emit(record.Warned{Text: hint.Add(text, "run zorilla rerun --memory "+flag)})
}

// nameTasks names the tasks with the given indices, as in "tasks 3,7-9".
func (s *sweepRun) nameTasks(indices []uint32) string {
	numbers := make([]int, len(indices))
	for i, index := range indices {
		numbers[i] = s.tasks.Number(int(index))
	}
	return format.Plural(len(numbers), "task") + " " + format.Shortened(tasks.Ranges(numbers), maxEventText)
}

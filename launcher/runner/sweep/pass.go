package sweep

import (
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner/inputs"
	"github.com/zorilla-grid/zorilla/launcher/runner/kind"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// A sweep with a range for --memory runs in passes. Each pass is a job of the session, and all its tasks have the
// same memory. The next pass has twice as much, and runs the tasks that ran out of memory. All passes share the
// run's record, output directory and snapshot of the inputs.

// A series is the state that all passes of a sweep share.
type series struct {
	undelivered undeliveredTasks
	newest      atomic.Pointer[Run] // the newest pass
}

// A pass is the state of one pass. Every sweep has at least one. It is safe for concurrent use.
type pass struct {
	repeats []wire.Range // the tasks of a later pass, by index; nil in the first

	mu       sync.Mutex
	deferred map[uint32]bool      // the tasks for the next pass
	failed   map[uint32]wire.Exit // the failed tasks of this and all earlier passes
}

func newPass() *pass {
	return &pass{deferred: make(map[uint32]bool), failed: make(map[uint32]wire.Exit)}
}

// isLater reports whether the pass repeats the tasks of an earlier one.
func (p *pass) isLater() bool { return p.repeats != nil }

// next returns the pass that repeats the deferred tasks with the given indices, which are in ascending order.
func (p *pass) next(deferred []uint32) *pass {
	next := newPass()
	_, next.failed = p.results()
	for _, index := range deferred {
		last := len(next.repeats) - 1
		if last >= 0 && next.repeats[last].First+next.repeats[last].Count == index {
			next.repeats[last].Count++
		} else {
			next.repeats = append(next.repeats, wire.Range{First: index, Count: 1})
		}
	}
	return next
}

// sort records the ends of tasks, and separates those that are final from those that the next pass repeats.
func (p *pass) sort(j *workload.Job, ended []wire.TaskEnd) (final, deferred []wire.TaskEnd) {
	if j.MaxMemory == 0 {
		return ended, nil
	}

	p.mu.Lock()
	defer p.mu.Unlock()
	for _, t := range ended {
		if t.Exit.Deferred(j.Memory, j.MaxMemory) {
			p.deferred[t.Index] = true
			deferred = append(deferred, t)
			continue
		}
		if exitOf(t.Exit) != 0 && !t.Exit.Stopped() {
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

// cancel forgets the tasks with the given indices.
func (p *pass) cancel(indices []uint32) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, index := range indices {
		delete(p.deferred, index)
		delete(p.failed, index)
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
func nextMemory(j *workload.Job) int64 { return min(2*j.Memory, j.MaxMemory) }

// NextPass implements [kind.Passes].
func (r *Run) NextPass(end core.JobEnded) *kind.NextPass {
	someFailed := end.Reason.Code == wire.ReasonTasksFailed && end.Reason.Cause == nil
	if end.Outcome != job.OK && !someFailed { // the pass has ended with tasks left
		return nil
	}

	r.queue.flush(r.work)
	deferred, failed := r.pass.results()
	limit := r.table.tasks.MaxFails
	tooManyFailed := limit > 0 && len(failed) >= limit
	if len(deferred) == 0 || tooManyFailed {
		return nil
	}

	next := &kind.NextPass{
		Memory: nextMemory(r.job),
		Tasks:  deferred,
		Names:  r.table.describe(deferred),
		Inputs: new(inputs.Index),
	}
	if r.snapshot != nil {
		next.Inputs = r.snapshot.index
	}
	return next
}

// KeepInputs implements [kind.Passes].
func (r *Run) KeepInputs() error {
	if r.snapshot == nil {
		return nil
	}

	err := r.snapshot.data.Flush()
	r.continued = err == nil
	return err
}

// OpenNext implements [kind.Passes].
func (r *Run) OpenNext(next *kind.NextPass, plan kind.Plan) (kind.Results, error) {
	p := plan.(*Plan)
	p.findings = r.outcome.plan.findings
	t, err := p.openTable(r.env.Out)
	if err != nil {
		return nil, err
	}

	t.run = r.table.run
	t.before = r.table.before
	return newOutcome(p, r.outcome.name, t, r.pass.next(next.Tasks), r.outcome.series), nil
}

// EndPasses implements [kind.Passes]. It warns of the failed tasks that need more than the upper bound of the range.
func (r *Run) EndPasses(last core.JobEnded) core.JobEnded {
	if last.Outcome != job.Interrupted {
		r.queue.flush(r.work)
	}
	_, failed := r.pass.results()

	over := slices.DeleteFunc(slices.Sorted(maps.Keys(failed)), func(i uint32) bool { return failed[i].Why.Code != wire.ReasonOverMemory })
	if len(over) > 0 {
		bound := r.job.MaxMemory
		flag := strings.ReplaceAll(bytesize.FormatPrecise(2*bound)+".."+bytesize.FormatPrecise(8*bound), " ", "")
		text := fmt.Sprintf("%s ran out of memory with %s, the upper bound of --memory", r.table.describe(over), bytesize.FormatPrecise(bound))
		r.env.Events.Emit(record.Warned{Text: hint.Add(text, "run zorilla rerun --memory "+flag+" "+r.outcome.name)})
	}

	total := 0
	for _, part := range r.table.run {
		total += int(part.Count)
	}
	return endOfPasses(last, failed, total)
}

// endOfPasses returns the end of a whole sweep, given the end of its last pass, the failures of all its passes, and
// the number of its tasks.
func endOfPasses(last core.JobEnded, failed map[uint32]wire.Exit, total int) core.JobEnded {
	endedOtherwise := last.Outcome != job.OK && last.Reason.Code != wire.ReasonTasksFailed
	if len(failed) == 0 || endedOtherwise {
		return last
	}

	status := 0
	limit := false
	for _, exit := range failed {
		limit = limit || exit.Reason == wire.ExitLimit
		switch {
		case exit.Reason != wire.ExitProgram: // only a program's own status counts
		case status == 0 || status == exitOf(exit):
			status = exitOf(exit)
		default:
			status = 1
		}
	}

	last.Reason.Code = wire.ReasonTasksFailed
	last.Reason.Number = int64(len(failed))
	last.Reason.Total = int64(total)
	switch {
	case limit:
		last.Outcome = job.Limit
		last.Exit = job.ExitLimit
	case status == 0:
		last.Outcome = job.Sites
		last.Exit = job.ExitSites
	default:
		last.Outcome = job.App
		last.Exit = status
	}
	return last
}

var _ kind.Passes = (*Run)(nil)

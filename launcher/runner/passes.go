package runner

import (
	"cmp"
	"context"
	"fmt"

	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner/kind"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// executePasses executes a job that has entered the session. If it is a sweep with a range for --memory, further passes
// may follow; see [kind.Passes]. It returns the last pass, which the caller must remove and conclude.
func (r *Runner) executePasses(ctx context.Context, j *jobRun, stop Stopper) (*jobRun, core.JobEnded, error) {
	end, err := r.execute(ctx, j, stop)
	for {
		pass, hasPasses := j.run.(kind.Passes)
		if err != nil || !hasPasses || j.job.MaxMemory == 0 {
			return j, end, err
		}
		next := pass.NextPass(end)
		if next == nil {
			return j, pass.EndPasses(end), nil
		}

		problem := fmt.Sprintf("%s ran out of memory with %s", next.Names, bytesize.FormatPrecise(j.job.Memory))
		memory := bytesize.FormatPrecise(next.Memory)
		end = core.JobEnded{Outcome: job.Sites, Exit: job.ExitSites}

		var entered *jobRun
		entered, err = r.enterNextPass(ctx, j, pass, next)
		if err == nil {
			j = entered
			j.events.Emit(record.Noted{Text: problem + "; repeating with " + memory})
			end, err = r.execute(ctx, j, stop)
		}
		if err != nil {
			err = fmt.Errorf("%s, and cannot run with %s: %w", problem, memory, err)
		}
	}
}

// enterNextPass replaces the job old, whose pass has ended, with a job for the next pass. Like a launcher that takes the
// sweep over, the new job reads none of the user's files.
func (r *Runner) enterNextPass(ctx context.Context, old *jobRun, pass kind.Passes, next *kind.NextPass) (_ *jobRun, err error) {
	want := old.job
	opts := old.opts
	want.Memory = next.Memory
	limit := r.limitOf(old)
	want.Workers = min(cmp.Or(limit, want.Workers), len(next.Tasks))
	want.Out = old.out.Path
	want.Resume = false
	want.Same = false
	want.EarlierRun = cmp.Or(want.EarlierRun, old.name)
	opts.Resolved = &ResolvedJob{App: old.app, inputs: next.Inputs}
	j := newJobRun(old.cfg, old.sessionID, old.name, want, opts)

	needs := j.job.Needs()
	requests := r.session.RequestsFor(needs)
	needs.Remaining = len(next.Tasks)
	if r.session.Dedicated() {
		requests = provision.Requests(j.cfg.Sites, needs)
	}
	if err := j.checkCapacity(requests); err != nil {
		return nil, err
	}
	if err := pass.KeepInputs(); err != nil {
		return nil, err
	}

	old.continued = true
	r.remove(old)
	old.warnings.Summarize()

	if err := j.check(); err != nil {
		return nil, err
	}
	if j.results, err = pass.OpenNext(next, j.plan); err != nil {
		return nil, err
	}

	// The new job gets the state that belongs to the whole run.
	j.began = old.began
	j.largeArgs = old.largeArgs
	j.stopwatch = old.stopwatch
	j.jobFiles = old.jobFiles
	j.requests = old.requests
	j.meter = old.meter
	j.limit.Store(int64(limit))
	j.laterPass = true
	j.earlierAttempts = queryNode(context.Background(), r.agent, func(*core.Node) int { return old.workers.lastAttempt })

	if r.session.Dedicated() { // any other session sizes its pilots when the job is submitted
		r.session.Resize(needs)
	}
	r.enter(ctx, j)
	return j, nil
}

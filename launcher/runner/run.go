package runner

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// Result is how a run ended.
type Result struct {
	Run     string // its name
	Session string // the run whose ledger has what was made at the sites; it may be the same
	Out     string // the output directory
	Outcome record.Outcome
	Exit    int   // the exit status the command should end with
	Err     error // what went wrong, for people; nil when all went well
	Report  record.Report
	Status  record.Status // at its end
	State   string        // its state directory; empty: it was refused before it began, or left to its sites

	// Resumable says that a site which was not reached may have results of the sweep: see [Job].Resume.
	Resumable bool
}

// Stopper lets the caller end a run early.
type Stopper struct {
	// Graceful is closed to stop the workers, collect what there is, and clean up.
	Graceful <-chan struct{}
	// Now is closed to only clean up.
	Now <-chan struct{}
}

// Run runs one job in a session of its own and leaves nothing behind. When ctx
// ends everything is cleaned up as if Stopper.Now were closed.
func Run(ctx context.Context, cfg Config, job workload.Job, opts Options, stop Stopper) Result {
	if job.CommandLine == nil {
		job.CommandLine = cfg.Command
	}
	if events := cfg.Events; events != nil {
		jobEvents := opts.Events
		opts.Events = func(e record.Event) {
			events(e)
			if jobEvents != nil {
				jobEvents(e)
			}
		}
	}
	cfg.Events = opts.Events
	if job.Unlisted = false; job.Resume {
		return takeOver(ctx, cfg, job, opts, stop)
	}
	s := newSession(cfg)
	s.OneJob = true
	j := s.newJob(job, opts)
	if err := j.check(); err != nil {
		return j.refuse(record.OutcomeUsage, record.ExitUsage, err)
	}
	if j.sweep != nil && j.sweep.managed() {
		s.Keys = &record.Keys{Epoch: 1}
	}
	notes := s.dedicate(j, j.job.Needs())
	if err := sites.CapacityOf(j.job.Wanted(), s.Sites, nil).Err(); err != nil {
		return j.refuse(record.OutcomeSites, record.ExitSites, err)
	}
	err := j.open(func() error { // the job and its session have one record
		err := s.Open(ctx, j.out.Path)
		j.record, j.events = s.Run, s.Events
		return err
	})
	if err != nil {
		return j.refuse(record.OutcomeUsage, record.ExitUsage, err)
	}
	defer j.release()
	j.announce(notes)
	j.enter()
	end, err := j.execute(s.Work, stop, s.start)
	return s.endWith(j, end, err)
}

// dedicate fits a session to its only job, and returns what is to be told of that.
func (s *Runner) dedicate(j *jobRun, size sites.Needs) []record.Noted {
	s.Programs, s.Paths = j.programs(), j.remotePaths()
	s.JobNetwork = mayHaveNetwork(&j.job, len(s.Sites))
	s.Cloud = j.account()
	return s.Size(size)
}

// endWith cleans the sites after their last job, and says how that ended.
func (s *Runner) endWith(j *jobRun, end core.JobEnded, err error) Result {
	s.close()
	j.last = true
	if j.left = s.Keys != nil && end.Outcome == record.OutcomeSites && s.AgentsLeft(); !j.left {
		s.ForgetSweep(j.name)
	}
	j.close()
	return j.conclude(end, err)
}

// announce tells the first events of a job.
func (j *jobRun) announce(notes []record.Noted) {
	job := &j.job
	began := record.RunStarted{App: cmp.Or(job.Name, job.App), Workers: job.Workers, Min: job.Min, Cores: job.Cores, Out: j.out.Path, Sites: sites.Names(j.session.Sites), Takes: j.takes()}
	if j.sweep != nil {
		began.Sweep = j.sweep.started()
	}
	j.events.Emit(began)
	for _, text := range j.job.Remarks {
		j.events.Emit(record.Noted{Text: text})
	}
	for _, n := range notes {
		j.events.Emit(n)
	}
	for _, text := range j.job.Warnings {
		j.events.Emit(record.Warned{Text: text})
	}
}

// execute submits the job once start has returned, and waits for its end.
func (j *jobRun) execute(ctx context.Context, stop Stopper, start func() error) (end core.JobEnded, err error) {
	if s := j.session; !j.job.Unlisted {
		if j.control, err = control.ServeRun(j.record, control.RunActions{Cancel: j.cancel, Redial: s.Redial, Overlay: s.Overlay}); err != nil {
			j.events.Emit(record.Warned{Text: err.Error()})
		}
	}
	err = j.interruptible(ctx, stop, func(ctx context.Context) error {
		if err := j.prepareEnd(); err != nil {
			return fmt.Errorf("state of the run: %w", err)
		}
		if err := start(); err != nil {
			return err
		}
		return j.submit(ctx)
	})
	switch {
	case err == nil:
		if end, err = j.wait(ctx, stop); len(j.late.failed) > 0 {
			err = <-j.late.failed
		}
		j.exports.End(ctx) // while the hubs are there
	case errors.Is(err, errInterrupted):
		end, err = interrupted, nil
	}
	return end, err
}

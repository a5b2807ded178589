package launcher

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/zorilla-grid/zorilla/launcher/runs"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// Result is how a run ended.
type Result struct {
	Run     string // the session's name
	Out     string // the output directory
	Outcome runs.Outcome
	Exit    int   // the exit status the command should end with
	Err     error // what went wrong, for people; nil when all went well
	Report  runs.Report
	Status  runs.Status // at its end
	State   string      // its state directory; empty: it was refused before it began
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
func Run(ctx context.Context, job Job, opts Options, stop Stopper) Result {
	s := newSession(opts)
	s.oneJob = true
	j := s.newJob(job)
	if err := j.check(); err != nil {
		return j.refuse(runs.OutcomeUsage, runs.ExitUsage, err)
	}
	s.programs, s.survey = j.programs(), j.pathSurvey()
	s.cloud = j.account()
	notes := s.size(&j.job)
	if err := sites.CapacityOf(j.job.wanted(), s.opts.Sites, nil).Err(); err != nil {
		return j.refuse(runs.OutcomeSites, runs.ExitSites, err)
	}
	if err := j.openAlone(ctx); err != nil {
		return j.refuse(runs.OutcomeUsage, runs.ExitUsage, err)
	}
	defer s.run.Close()
	defer j.out.Close()
	defer os.Remove(j.stdinCopy())
	defer os.Remove(j.scriptCopy())

	began := runs.RunStarted{App: cmp.Or(job.Name, job.App), Workers: j.job.Workers, Min: j.job.Min, Cores: job.Cores, Out: j.out.Path, Sites: siteNames(opts.Sites), Takes: j.takes()}
	if j.sweep != nil {
		began.Sweep = j.sweep.started()
	}
	s.events.Emit(began)
	for _, text := range opts.Remarks {
		s.events.Emit(runs.Noted{Text: text})
	}
	for _, n := range notes {
		s.events.Emit(n)
	}
	for _, text := range opts.Warnings {
		s.events.Emit(runs.Warned{Text: text})
	}
	control, err := runs.ServeControl(s.run, runs.Controls{Cancel: s.cancel, Redial: s.redial, Overlay: s.overlay})
	if err != nil {
		s.events.Emit(runs.Warned{Text: err.Error()})
	} else {
		defer control.Close()
	}
	var end core.JobEnded
	err = j.interruptible(s.work, stop, func(ctx context.Context) error {
		if err := j.prepareEnd(); err != nil {
			return fmt.Errorf("state of the run: %w", err)
		}
		if err := s.start(); err != nil {
			return err
		}
		return j.submit(ctx)
	})
	switch {
	case err == nil:
		end, err = j.wait(s.work, stop)
		j.exports.Update(s.work) // while the hubs are there
	case errors.Is(err, errInterrupted):
		end, err = interrupted, nil
	}
	s.close()
	j.close()
	return j.conclude(end, err)
}

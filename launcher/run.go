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
	s.OneJob = true
	j := s.newJob(job, opts)
	if err := j.check(); err != nil {
		return j.refuse(runs.OutcomeUsage, runs.ExitUsage, err)
	}
	s.Programs, s.Survey = j.programs(), j.pathSurvey()
	s.Cloud = j.account()
	notes := s.Size(j.job.size())
	if err := sites.CapacityOf(j.job.wanted(), s.Sites, nil).Err(); err != nil {
		return j.refuse(runs.OutcomeSites, runs.ExitSites, err)
	}
	if err := j.openAlone(ctx); err != nil {
		return j.refuse(runs.OutcomeUsage, runs.ExitUsage, err)
	}
	defer s.Run.Close()
	defer j.out.Close()
	defer os.Remove(j.stdinCopy())
	defer os.Remove(j.scriptCopy())

	began := runs.RunStarted{App: cmp.Or(job.Name, job.App), Workers: j.job.Workers, Min: j.job.Min, Cores: job.Cores, Out: j.out.Path, Sites: sites.Names(opts.Sites), Takes: j.takes()}
	if j.sweep != nil {
		began.Sweep = j.sweep.started()
	}
	s.Events.Emit(began)
	for _, text := range opts.Remarks {
		s.Events.Emit(runs.Noted{Text: text})
	}
	for _, n := range notes {
		s.Events.Emit(n)
	}
	for _, text := range opts.Warnings {
		s.Events.Emit(runs.Warned{Text: text})
	}
	control, err := runs.ServeControl(s.Run, runs.Controls{Cancel: s.cancel, Redial: s.Redial, Overlay: s.Overlay})
	if err != nil {
		s.Events.Emit(runs.Warned{Text: err.Error()})
	} else {
		defer control.Close()
	}
	var end core.JobEnded
	err = j.interruptible(s.Work, stop, func(ctx context.Context) error {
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
		end, err = j.wait(s.Work, stop)
		j.exports.Update(s.Work) // while the hubs are there
	case errors.Is(err, errInterrupted):
		end, err = interrupted, nil
	}
	s.close()
	j.close()
	return j.conclude(end, err)
}

package runner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/launcher/progress"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner/inputs"
	"github.com/zorilla-grid/zorilla/launcher/runner/kind"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// Result describes how a run has ended.
type Result struct {
	Run     string // the name of the run
	Session string // name of the session's run, which records the resources created at the sites; it may equal Run
	Out     string // the output directory
	Outcome record.Outcome
	Exit    int   // the exit status for the command
	Err     error // the failure, for the user; nil after a success
	Report  record.Report
	Status  record.Status // the final status of the run
	State   string        // the state directory; empty if the run was refused or a take-over was abandoned

	// Resumable reports that a site may have results of the job. Another launcher can take the run over.
	Resumable bool
	// Continues reports that the job of a resumable run has not ended at its sites.
	Continues bool
}

// Stopper lets the caller end a run early.
type Stopper struct {
	// Graceful is closed to stop the workers, collect their results, and clean up.
	Graceful <-chan struct{}
	// Now is closed to kill the running workers and tasks, discard their files, and clean up. Finished results are
	// kept. If the cleanup has already begun, it stops waiting for slow schedulers.
	Now <-chan struct{}
}

// A jobSession provides the session in which [runJob] runs one job. Its methods are called once each, in order.
type jobSession interface {
	// plan returns an error if the sites have no room for the job, and otherwise notes about the size of its
	// pilots. It creates nothing.
	plan(j *jobRun) ([]record.Noted, error)
	// openRecord creates or reopens the job's record, and sets j.record and j.events.
	openRecord(j *jobRun) error
	// start returns the Runner of the session. If it fails, the next call is finish, with a nil Runner.
	start(ctx context.Context, j *jobRun) (*Runner, error)
	// entered is called when the job has entered the session.
	entered(ctx context.Context, r *Runner, j *jobRun)
	// finish takes the job out of the session, ends the session if no other job needs it, and returns the job's
	// result.
	finish(ctx context.Context, r *Runner, j *jobRun, end core.JobEnded, err error, stop Stopper) Result
}

// runJob takes a job through the steps that the package comment lists.
func runJob(ctx context.Context, j *jobRun, in jobSession, stop Stopper) Result {
	if err := j.check(); err != nil {
		return j.refuse(record.OutcomeUsage, record.ExitUsage, err)
	}
	stdin, err := j.readStdinEarly(ctx, stop)
	defer os.Remove(stdin)
	if errors.Is(err, context.Canceled) {
		return j.refuse(record.OutcomeInterrupted, record.ExitInterrupted, err)
	} else if err != nil {
		return j.refuse(record.OutcomeUsage, record.ExitUsage, err)
	}
	if err := j.plan.Review(ctx, j.cfg.State, j.app, j.cfg.Sites); err != nil {
		return j.decline(err)
	}
	notes, err := in.plan(j)
	if err != nil {
		return j.refuse(record.OutcomeSites, record.ExitSites, err)
	}

	if err := j.open(func() error { return in.openRecord(j) }); err != nil {
		return j.decline(err)
	}
	defer func() { j.release() }() // j changes with each pass
	j.announce(notes)
	j.origin = newOrigin(ctx, j)

	r, err := in.start(ctx, j)
	if err != nil {
		j.results.Close(j.events.Emit)
		return in.finish(ctx, nil, j, core.JobEnded{}, err, stop)
	}
	r.enter(ctx, j)
	in.entered(ctx, r, j)

	j, end, err := r.executePasses(ctx, j, stop)
	j.endSiteOut(ctx, end, stop)
	return in.finish(ctx, r, j, end, err, stop)
}

// enter adds a job to the session. From then on the sites request pilots for the job, and the job receives
// events. The job's background work ends with ctx.
func (r *Runner) enter(ctx context.Context, j *jobRun) {
	j.jobParts = r.newParts(ctx, j)

	if !j.job.Unlisted { // scancel addresses the only worker of its job
		j.gateway.tasks, _ = j.run.(kind.Tasks)
	}

	// A job from sbatch also needs the socket, because scancel sends signals through it.
	if !j.job.Unlisted || j.job.Submitted() {
		if err := j.gateway.listen(j.agent.System(), j.dir, j.agent.OpenAccess); err != nil {
			j.events.Emit(record.ErrorWarning("", err))
		}
	}

	r.jobs.add(j, r.Sites())
	if closed(r.stopping) { // cancel the job here, because a concurrent Stop may have missed it
		j.cancel(true)
	}
}

// execute submits a job that has entered the session, and waits for its end.
func (r *Runner) execute(ctx context.Context, j *jobRun, stop Stopper) (end core.JobEnded, err error) {
	if !j.job.Unlisted && !j.laterPass {
		j.control, err = r.serveControl(j.record, j.name, j.cancel, j.run.AddActions)
		if err != nil {
			j.events.Emit(record.ErrorWarning("", err))
		}
	}

	submit := j.submit
	wait := j.wait
	if j.endedAs != "" {
		submit = j.submitEnded
		wait = j.waitForResults
	} else if j.job.Resume {
		wait = j.waitAfterTakeOver
	}

	err = j.interruptible(ctx, stop, func(ctx context.Context) error {
		if err := j.prepareEnd(); err != nil {
			return fmt.Errorf("save the state of the run: %w", err)
		}
		if err := r.moveStdin(j); err != nil {
			return err
		}
		if err := r.startSites(); err != nil {
			return err
		}
		return submit(progress.WithReporter(ctx, j.events.Progress))
	})
	if errors.Is(err, errInterrupted) {
		return interrupted, nil
	}
	if err != nil {
		return end, err
	}

	end, err = wait(ctx, stop)
	err = cmp.Or(j.late.Err(), j.primary.err(end), err)
	if end.Outcome != record.OutcomeInterrupted {
		r.session.AwaitHubReports(ctx)
	}
	j.remote.Exports.End(ctx) // stop serving the inputs that are stored at sites now, while their hubs are still running
	return end, err
}

// moveStdin takes over the copy of the standard input that a client has left in the directory of a
// named session. The job may outlive that client.
func (r *Runner) moveStdin(j *jobRun) error {
	from := j.job.Stdin
	dir, _ := r.state.SessionPath(r.name()) // an invalid name has no directory
	if filepath.Dir(from) != dir {
		return nil
	}
	j.job.Stdin = inputs.StdinCopy(j.dir)
	return os.Rename(from, j.job.Stdin)
}

// remove takes a job out of the session, and writes its last results. It cancels the job first if
// that is still running. Only the first call has an effect.
func (r *Runner) remove(j *jobRun) {
	if r.jobs.get(j.jobID) == nil {
		return
	}
	j.primary.interrupt()
	j.halt()
	r.jobs.remove(j)
	j.demand.Forget()
	j.close()
}

package runner

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/launcher/progress"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/session"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// RunJob runs a job concurrently with the session's other jobs, and returns when its results are on this
// machine.
func (r *Runner) RunJob(ctx context.Context, job workload.Job, opts Options, stop Stopper) Result {
	cfg := r.cfg
	cfg.Sites = slices.DeleteFunc(r.Sites(), func(s *sites.Site) bool { return !job.AllowsSite(s.Name) })
	j := newJobRun(&cfg, r.dir.Name, string(session.NewID()), job, opts)
	if !r.beginCall() {
		return j.refuse(record.OutcomeSites, record.ExitSites, fmt.Errorf("session %s is shutting down and accepts no more jobs", r.name()))
	}
	defer r.endCall()
	if err := stop.During(ctx, r.admit); err != nil {
		return j.refuse(record.OutcomeInterrupted, record.ExitInterrupted, nil)
	}
	defer func() { <-r.slots }()
	if err := j.check(); err != nil {
		return j.refuse(record.OutcomeUsage, record.ExitUsage, err)
	}
	if err := j.checkCapacity(r.session.Requests()); err != nil {
		return j.refuse(record.OutcomeSites, record.ExitSites, r.addHint(err))
	}
	if err := j.open(func() error { return r.createJobRecord(j) }); err != nil {
		return j.refuse(record.OutcomeUsage, record.ExitUsage, err)
	}
	defer func() { j.release() }() // j changes with each pass
	if paths := j.remotePaths(); len(paths) > 0 {
		j.job.Warnings = append(slices.Clip(job.Warnings), hint.Add(fmt.Sprintf("every host of the session must have %s", formatFirstFew(paths)), "to use only the hosts that do, add --new"))
	}
	j.announce(nil)

	r.enter(ctx, j)
	r.session.UpdateLimits()
	j, end, err := r.executePasses(ctx, j, stop)
	r.remove(j)
	r.forgetJob(j.name)

	if err != nil && end.Outcome == record.OutcomeSites {
		err = r.addHint(err)
	}
	_, used := j.meter.Read(time.Now())
	r.events.Emit(record.JobCounted{Job: j.name, Used: used})
	return j.conclude(end, err, nil)
}

// beginCall counts a call of RunJob. It reports false if the session is going down.
func (r *Runner) beginCall() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	if closed(r.stopping) {
		return false
	}
	r.active++
	r.calls.Add(1)
	return true
}

func (r *Runner) endCall() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.active--
	r.lastUse = time.Now().Round(0)
	r.calls.Done()
}

// admit waits until the session has room for one more job.
func (r *Runner) admit(ctx context.Context) error {
	select {
	case r.slots <- struct{}{}:
		return nil
	case <-r.stopping:
	case <-ctx.Done():
	}
	return errInterrupted
}

// addHint appends a hint on how to run outside the session to err, an error that says why the session has
// no room for a job. It returns err unchanged if the session has no name.
func (r *Runner) addHint(err error) error {
	if r.cfg.Name == "" {
		return err
	}
	return hint.Errorf(err,
		"the job was submitted in session %s; add --new to start new machines, or end the session with zorilla down %s", r.cfg.Name, r.cfg.Name)
}

// createJobRecord creates a separate record for a job, so that ps, logs, attach, cancel and rerun can find
// the job. The resources that the job creates at sites are recorded in the session's ledger.
func (r *Runner) createJobRecord(j *jobRun) (err error) {
	parent := r.dir
	if j.job.Unlisted {
		j.record, err = parent.Inner(j.name)
	} else {
		begun := parent.Ledger.Header()
		begun.Session = begun.Run
		begun.Run = j.name
		begun.Name = ""
		begun.Time = j.began
		begun.Command = j.job.CommandLine
		begun.Dir = cmp.Or(j.job.Dir, begun.Dir)
		begun.Out = j.out.Path
		j.record, err = r.state.Create(begun)
	}
	if err != nil {
		return err
	}
	j.events = record.NewEmitter(j.name, j.record.Journal, j.opts.Events)
	return nil
}

// enter adds a job to the session. From then on the sites request pilots for the job, and the job receives
// events. The job's background work ends with ctx.
func (r *Runner) enter(ctx context.Context, j *jobRun) {
	j.attachment = attachment{
		session:  r.session,
		agent:    r.agent,
		log:      r.log,
		replicas: r.replicas,
		keys:     r.keys,
		runsDir:  filepath.Dir(r.dir.Path),
		gateway:  newGateway(j.job.Workers, j.job.ReversePorts, r.agent.ReportLimit),
		demand:   r.supply.Demand(j.jobID, j.job.Wanted(), j.needs()),
	}
	j.work, j.halt = context.WithCancel(progress.WithReporter(ctx, j.events.Progress))
	start := ""
	if j.job.Project != nil {
		start = j.job.Project.Dir
	}
	var missing func(wire.Attempt, string)
	if j.sweep == nil && j.canBeTakenOver() {
		j.gang = newGangState(j)
		if j.job.Resume {
			missing = j.gang.outputMissing
		}
	}
	j.sink = results.NewOutputs(results.Config{
		Session: r.session.ID(),
		Job:     j.jobID,
		Self:    r.session.NodeID(),
		Dir:     j.dir,
		Out:     j.out,
		Wanted:  j.job.Outputs,
		InPlace: j.job.InPlace,
		Start:   start,
		Copy:    j.job.InPlace && !j.sharesRecord(), // the session's next job would see a new change time as an edit
		Missing: missing,
		Holders: holders{r.agent, r.session, r.cfg.leases()},
		Library: j.agent.Library(),
		Ledger:  r.dir.Ledger,
		Events:  j.events,
		Log:     r.log,
	})
	j.saves = j.sink.Saves
	// A job from sbatch also needs the socket, because scancel sends signals through it.
	if !j.job.Unlisted || j.job.Submitted() {
		if err := j.gateway.listen(j.dir, j.agent.OpenAccess); err != nil {
			j.events.Emit(record.Warned{Text: err.Error()})
		}
	}
	if j.sweep != nil {
		j.sweep.wg.Go(j.sweep.processEvents)
	}
	r.jobs.add(j, r.Sites())
	if closed(r.stopping) { // cancel the job here, because a concurrent Stop may have missed it
		j.cancel(true)
	}
}

// execute submits a job that has entered the session, and waits for its end.
func (r *Runner) execute(ctx context.Context, j *jobRun, stop Stopper) (end core.JobEnded, err error) {
	if !j.job.Unlisted && !isLaterPass(j) {
		j.control, err = r.serveControl(j.record, j.cancel, j.sweep)
		if err != nil {
			j.events.Emit(record.Warned{Text: err.Error()})
		}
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
		return j.submit(progress.WithReporter(ctx, j.events.Progress))
	})
	if errors.Is(err, errInterrupted) {
		return interrupted, nil
	}
	if err != nil {
		return end, err
	}
	end, err = j.wait(ctx, stop)
	if len(j.late.failed) > 0 {
		err = <-j.late.failed
	}
	j.exports.End(ctx) // stop serving the inputs that are stored at sites now, while their hubs are still running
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
	j.job.Stdin = j.stdinCopy()
	return os.Rename(from, j.job.Stdin)
}

// remove takes a job out of the session, and writes its last results. It cancels the job first if
// that is still running. Only the first call has an effect.
func (r *Runner) remove(j *jobRun) {
	if r.jobs.get(j.jobID) == nil {
		return
	}
	j.interrupt()
	j.halt()
	r.jobs.remove(j)
	j.demand.Forget()
	j.close()
}

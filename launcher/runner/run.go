package runner

import (
	"context"
	"sync"

	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/session"
	"github.com/zorilla-grid/zorilla/launcher/workload"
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

	// Resumable reports that a site which could not be reached may hold results of the job.
	// Another launcher can take the run over.
	Resumable bool
}

// Stopper lets the caller end a run early.
type Stopper struct {
	// Graceful is closed to stop the workers, collect their results, and clean up.
	Graceful <-chan struct{}
	// Now is closed to clean up without waiting for results. If the cleanup has already begun, it stops
	// waiting for slow schedulers.
	Now <-chan struct{}
}

// Run runs one job in a session of its own, and cleans up at all sites before it returns. The job
// and the session share one record. When ctx ends, Run acts as if Stopper.Now were closed.
func Run(ctx context.Context, cfg Config, job workload.Job, opts Options, stop Stopper) Result {
	job.Unlisted = false
	if job.CommandLine == nil {
		job.CommandLine = cfg.Command
	}
	opts.Events = bothOf(cfg.Events, opts.Events)
	if job.Resume {
		return takeOver(ctx, cfg, job, opts, stop)
	}
	id := string(session.NewID())
	j := newJobRun(&cfg, id, id, job, opts)
	if err := j.checkWithLimits(); err != nil {
		return j.refuse(record.OutcomeUsage, record.ExitUsage, err)
	}
	pilots := j.dedicatedPilots()
	notes := provision.SizeNotes(cfg.Sites, pilots.Needs)
	if err := j.checkCapacity(provision.Requests(cfg.Sites, pilots.Needs)); err != nil {
		return j.refuse(record.OutcomeSites, record.ExitSites, err)
	}
	var keys *record.Keys
	if j.managed() {
		keys = new(record.Keys)
	}
	var rec *sessionRecord
	err := j.open(func() (err error) {
		rec, err = createRecord(&cfg, record.Header{Run: id, Time: j.began, Out: j.out.Path}, keys, opts.Events)
		if err == nil {
			j.record, j.events = rec.dir, rec.events
		}
		return err
	})
	if err != nil {
		return j.refuse(record.OutcomeUsage, record.ExitUsage, err)
	}
	defer func() { j.release() }() // j changes with each pass
	j.announce(notes)

	r, err := newRunner(ctx, cfg, pilots, rec, newJobTable())
	if err != nil {
		j.closeSweep()
		return j.conclude(core.JobEnded{}, err, nil)
	}
	j, end, err := r.executeLast(ctx, j, stop)
	return r.downAfter(j, end, err, stop)
}

// dedicatedPilots describes the pilots of a session that is opened for this job only. They do not wait for
// further jobs, so they exit when the job ends.
func (j *jobRun) dedicatedPilots() session.Pilots {
	pilots := session.Pilots{
		Needs:      j.job.Needs(),
		Programs:   j.programs(),
		Paths:      j.remotePaths(),
		PackageDir: j.job.Packages.StoreDir(),
		JobNetwork: mayHaveNetwork(&j.job, j.cfg.Sites),
		Cloud:      j.account(),
		Stay:       j.job.MaxMemory > 0,
	}
	pilots.Needs.Image = j.moveImageToPilots()
	if j.sweep != nil {
		pilots.Needs.Remaining = j.sweep.remaining
	}
	return pilots
}

// executeLast adds the session's last job, and waits for that job to end. It returns the job's last pass.
func (r *Runner) executeLast(ctx context.Context, j *jobRun, stop Stopper) (*jobRun, core.JobEnded, error) {
	r.enter(ctx, j)
	if j.job.MaxMemory == 0 {
		r.supply.Drain()
	}
	return r.executePasses(ctx, j, stop)
}

// downAfter shuts the session down after its last job. It concludes the job afterwards, so that the job's
// report lists the resources that remain at the sites.
func (r *Runner) downAfter(j *jobRun, end core.JobEnded, err error, stop Stopper) Result {
	if !j.mayHaveResultsAtSites() { // if this process is killed during the cleanup, zorilla gc completes that
		r.forgetJob(j.name)
	}

	cleaned := make(chan struct{})
	var wg sync.WaitGroup
	if !closed(stop.Now) {
		wg.Go(func() {
			select {
			case <-stop.Now:
				r.session.Hurry()
			case <-cleaned:
			}
		})
	}
	r.down()
	close(cleaned)
	wg.Wait()
	j.removeUnfinishedImage()
	j.resumable = r.keys != nil && end.Outcome == record.OutcomeSites && j.mayHaveResultsAtSites() && r.session.AgentsLeft()
	if !j.resumable {
		r.forgetJob(j.name)
	}
	return j.conclude(end, err, r.session.Leftovers())
}

// bothOf returns a function that passes each event to first and then to second. Either may be nil.
func bothOf(first, second func(record.Event)) func(record.Event) {
	if first == nil {
		return second
	}
	if second == nil {
		return first
	}
	return func(e record.Event) {
		first(e)
		second(e)
	}
}

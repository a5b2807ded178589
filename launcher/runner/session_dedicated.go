package runner

import (
	"cmp"
	"context"
	"errors"
	"sync"

	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner/inputs"
	"github.com/zorilla-grid/zorilla/launcher/session"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/process"
)

// Run runs one job in a session of its own, and cleans up at all sites before it returns. The job
// and the session share one record. When ctx ends, Run acts as if Stopper.Now were closed.
//
// If job.Resume is set, Run takes the job and its session over from a launcher that was killed. When ctx ends, it
// then leaves the job running at its sites.
func Run(ctx context.Context, cfg Config, job workload.Job, opts Options, stop Stopper) Result {
	job.Unlisted = false
	if job.CommandLine == nil {
		job.CommandLine = cfg.Command
	}
	opts.Events = bothOf(cfg.Events, opts.Events)
	cfg.jobWalltime = job.Walltime

	name := string(session.NewID())
	sessionID := name
	var in jobSession = new(dedicatedSession)
	if job.Resume {
		var abandon context.CancelFunc
		ctx, abandon = context.WithCancel(ctx)
		defer abandon()

		name = job.EarlierRun
		sessionID = cmp.Or(cfg.Killed, job.EarlierRun)
		in = killedSession(cfg.Killed, abandon)
	}

	j := newJobRun(&cfg, sessionID, name, job, opts)
	if err := checkProcessLimits(); err != nil {
		return j.refuse(record.OutcomeUsage, record.ExitUsage, err)
	}
	return runJob(ctx, j, in, stop)
}

// minThreads is the minimum number of threads that the launcher needs while a session runs.
const minThreads = 24

// checkProcessLimits checks that the limits on processes and address space allow this process to run a session.
func checkProcessLimits() error {
	return errors.Join(process.CheckProcessLimit(minThreads), process.CheckAddressSpace())
}

// A dedicatedSession is the [jobSession] that opens a session for one job. The session's record is also the job's.
type dedicatedSession struct {
	pilots session.Pilots // set by plan
	record *sessionRecord // set by openRecord
}

func (s *dedicatedSession) plan(j *jobRun) ([]record.Noted, error) {
	s.pilots = dedicatedPilots(j)
	notes := provision.SizeNotes(j.cfg.Sites, s.pilots.Needs)
	return notes, j.checkCapacity(provision.Requests(j.cfg.Sites, s.pilots.Needs))
}

func (s *dedicatedSession) openRecord(j *jobRun) (err error) {
	begun := record.Header{Run: j.name, RunName: j.job.RunName, Labels: j.job.Labels(), Time: j.began, Out: j.out.Path}
	s.record, err = createRecord(j.cfg, begun, j.job.EarlierRun, j.opts.Events)
	if err != nil {
		return err
	}
	j.events = s.record.events
	j.record = s.record.dir
	return nil
}

func (s *dedicatedSession) start(ctx context.Context, j *jobRun) (*Runner, error) {
	return newRunner(ctx, *j.cfg, s.pilots, s.record, newJobTable())
}

func (*dedicatedSession) entered(_ context.Context, r *Runner, j *jobRun) { r.expectNoJobAfter(j) }

func (s *dedicatedSession) finish(_ context.Context, r *Runner, j *jobRun, end core.JobEnded, err error, stop Stopper) Result {
	summary := sessionSummary{record: s.record.dir}
	if r != nil {
		summary.leftovers = r.downAfter(j, end, stop)
	}
	return j.conclude(end, err, summary)
}

// pilotsFor describes pilots that can run the job, and that exit when it ends.
func pilotsFor(j *jobRun) session.Pilots {
	pilots := session.Pilots{
		Needs:      j.job.Needs(),
		Programs:   requiredPrograms(&j.job, j.app),
		Paths:      remotePaths(&j.job, j.cfg.Sites),
		PackageDir: j.job.Packages.StoreDir(),
		JobNetwork: mayHaveNetwork(&j.job, j.cfg.Sites),
		Cloud:      cloudAccount(j.cfg, &j.job, j.app),
		Stay:       j.job.MaxMemory > 0,
		OutSite:    j.job.SiteOut.Site,
	}
	pilots.Needs.Remaining = j.plan.Traits().Remaining
	return pilots
}

// dedicatedPilots describes the pilots of a session that is opened for this job only.
func dedicatedPilots(j *jobRun) session.Pilots {
	if j.opts.Resolved == nil { // otherwise the job has its earlier estimate, and its files may be gone
		j.job.StartBytes = estimateStartBytes(j)
	}

	pilots := pilotsFor(j)
	pilots.Dedicated = true
	pilots.Needs.Image = moveImageToPilots(&j.job, j.cfg.Sites)
	return pilots
}

// estimateStartBytes returns the largest result of [inputs.StartBytes] at the job's sites that may have a scheduler.
func estimateStartBytes(j *jobRun) (most int64) {
	for _, site := range j.cfg.Sites {
		isNeeded := provision.TraitsOf(site).MayQueue && j.job.AllowsSite(site.Name)
		if isNeeded && most < software.LargeBytes {
			most = max(most, inputs.StartBytes(&j.job, j.app, site.Name))
		}
	}
	return most
}

// expectNoJobAfter lets the pilots exit when the job has ended, unless further passes may follow.
func (r *Runner) expectNoJobAfter(j *jobRun) {
	if j.job.MaxMemory == 0 {
		r.supply.Drain()
	}
}

// downAfter shuts the session down after its last job. It returns the resources that may remain at the sites.
func (r *Runner) downAfter(j *jobRun, end core.JobEnded, stop Stopper) []record.Leftover {
	r.recordEnd(j, end) // this process may be killed during the cleanup
	j.finishCheckpoints(end, stop)
	if j.mayLackCheckpoints {
		r.recordEnd(j, end)
	}
	r.session.NoteStored(j.jobID, j.run.HasStored)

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
	removeUnfinishedImage(j.job.Packages, r.log)

	r.forgetEndedJobs()
	r.continueAtSites(j, end)
	_, j.resumable = r.keys.Job(j.name)
	return r.session.Leftovers()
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

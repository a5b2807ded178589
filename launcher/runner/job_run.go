package runner

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/results/inplace"
	"github.com/zorilla-grid/zorilla/launcher/session"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/failure"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/replica"
)

// A jobRun is the state of one job as it goes through the steps listed in the package comment.
type jobRun struct {
	cfg       *Config // the session's configuration, with its sites as of the job's submission
	sessionID string
	name      string // name of the job's run
	jobID     wire.JobID
	job       workload.Job
	opts      Options
	began     time.Time

	// The fields in this group are set by [jobRun.check].
	app       runtimes.App
	largeArgs wire.Arguments // the program's arguments and environment, if they are too large for a message and are sent with the input files
	leftOut   string         // describes the project files that are not sent to workers; empty if a warning describes them
	sweep     *sweepRun      // state of the job's sweep; nil if every worker runs the program once
	gang      *gangState     // state for the take-over of a job that is not a sweep; set by [Runner.enter], and nil if there can be none

	jobFiles   // set by open
	attachment // set by [Runner.enter]
	jobInputs
	followed

	history   workerHistory
	meter     *session.Meter
	warnings  warningCounts
	explainer *failure.Explainer
	managers  managers

	requests  stopRequests
	ended     chan core.JobEnded // receives the event of the job's end, once
	started   atomic.Bool        // the program of some worker has started
	begun     atomic.Bool        // see [jobRun.noteBegun]
	isOver    atomic.Bool        // the job has ended
	resumable bool               // another launcher can take the job over
	continued bool               // another pass follows, which needs the snapshot of the inputs
	stalled   bool               // the user knows that the job waits for guests; used only by [jobTable.Tick]
}

// jobFiles are a job's directories and record on this machine.
type jobFiles struct {
	dir     string // the job's state directory
	out     *record.Out
	outGone bool         // the output directory was removed, and the user was warned
	inPlace *inplace.Run // moves the results into the user's directory for "--out ."; nil otherwise
	record  *record.Dir
	events  *record.Emitter
	control *control.Server // nil if the job has no control socket
}

// An attachment connects a job to its session.
type attachment struct {
	session  *session.Session
	agent    *agent.Agent
	log      *slog.Logger
	replicas *replica.Node
	keys     *record.Keys // the saved secrets with which another launcher can take the session over; nil if none can
	runsDir  string       // holds the state directories of all runs

	demand  *session.Demand
	sink    *results.Outputs
	saves   *results.Saves
	gateway *gateway

	sandboxes   format.Once // the kinds of sandboxes that have been reported, by site
	lowPriority format.Once // the sites for which the user was notified that workers run at the lowest priority

	work context.Context // context of the job's background work
	halt context.CancelFunc
}

// jobInputs are the files that a job serves to its pilots.
type jobInputs struct {
	snapshot *staging.InputSnapshot // the inputs as they were when the job began
	saving   sync.WaitGroup         // waits until the snapshot is written to disk
	late     lateInputs
	packed   packageSets
	lists    packageLists
	exports  session.Exports
	sent     session.Watch
	sending  session.Sending
}

// newJobRun returns a job that has not been validated yet.
func newJobRun(cfg *Config, sessionID, name string, want workload.Job, opts Options) *jobRun {
	want.Locate()
	want.Umask = cmp.Or(want.Umask, disk.ProcessUmask())
	want.CommandLine = maskedCommand(want.CommandLine)
	if want.Sweep == nil { // mask environment values in the saved command; only the rerun of a sweep needs them
		want.Request.Spec.Command = record.MaskSecrets(want.Request.Spec.Command)
	}
	j := &jobRun{
		cfg:       cfg,
		sessionID: sessionID,
		name:      name,
		job:       want,
		opts:      opts,
		began:     time.Now(),
		history:   newWorkerHistory(),
		meter:     new(session.Meter),
		requests:  newStopRequests(),
		ended:     make(chan core.JobEnded, 1),
	}
	j.explainer = newExplainer(&j.job)
	rand.Read(j.jobID[:])
	rand.Read(j.secret[:])
	return j
}

// over reports whether the job has ended.
func (j *jobRun) over() bool { return j.isOver.Load() || j.session.Closing() }

// check validates the job before anything is created.
func (j *jobRun) check() (err error) {
	want := &j.job
	if want.Sweep != nil {
		if err := j.checkSweep(); err != nil {
			return err
		}
	}
	if want.Workers < 1 {
		return fmt.Errorf("the number of workers is %d, but must be at least 1", want.Workers)
	}
	if want.Min == 0 {
		want.Min = want.Workers
	}
	if want.Min < 1 || want.Min > want.Workers {
		return fmt.Errorf("--min is %d, but must be from 1 to the number of workers, %d", want.Min, want.Workers)
	}
	if len(j.cfg.Sites) == 0 {
		return errors.New("the job has no sites")
	}
	if err := cmp.Or(j.checkVerify(), j.checkSiteInputs()); err != nil {
		return err
	}
	if err := cmp.Or(checkNetwork(want), checkIsolation(want, j.cfg.Sites)); err != nil {
		return err
	}
	if j.opts.Saved != nil { // the job was checked at its start, and its files may be gone
		j.app = j.opts.Saved.App
		return nil
	}
	kind, err := runtimes.ParseKind(want.Runtime)
	if err != nil {
		return err
	}
	if kind == runtimes.Command && want.Packages.Image() != nil {
		j.app = runtimes.App{Path: want.App, Kind: kind} // the program may be a path in the image
	} else if j.app, err = runtimes.InspectAs(want.App, kind); err != nil {
		return err
	}
	if j.largeArgs, err = largeArguments(want); err != nil {
		return err
	}
	if want.Project != nil && !want.Submitted() {
		if err := j.scanProject(); err != nil {
			return err
		}
	}
	return checkGlobs(want)
}

// open creates the job's output directory. Then it calls writeRecord, which must set j.record and j.events.
func (j *jobRun) open(writeRecord func() error) (err error) {
	j.out, err = j.openOut()
	if err != nil {
		return err
	}
	if j.sweep != nil {
		err = j.sweep.open()
	}
	if err == nil {
		err = writeRecord()
	}
	if err != nil {
		if j.sweep != nil && j.sweep.dir != nil {
			j.sweep.dir.Close()
		}
		j.out.Discard()
		j.out.Close()
		return err
	}
	j.dir = j.record.Path
	if j.job.Unlisted {
		return nil
	}
	// Warn about a failure to save the request only for a sweep, which needs it for "zorilla rerun".
	if err := j.job.SaveRequest(j.dir, j.name, j.out.Path); err != nil && j.sweep != nil {
		j.events.Emit(record.Warned{Text: fmt.Sprintf("cannot save the sweep for zorilla rerun: %v", err)})
	}
	return nil
}

// openOut creates the job's output directory. A rerun opens the directory of its sweep instead, or creates
// that again if the sweep never started.
func (j *jobRun) openOut() (*record.Out, error) {
	if j.job.EarlierRun == "" {
		return record.CreateOut(j.job.Dir, j.job.Path(j.job.Out), j.name, j.job.Umask)
	}
	if j.sweep == nil {
		return record.LockOut(j.job.Out, j.job.Umask)
	}
	out, err := record.OpenOut(j.job.Out, j.job.Umask)
	dir, run := record.SplitOut(j.job.Out)
	if !errors.Is(err, os.ErrNotExist) || run == "" {
		return out, err
	}
	state, stateErr := record.OpenState(j.cfg.State)
	if stateErr != nil {
		return nil, stateErr
	}
	earlier, stateErr := state.Run(j.job.EarlierRun)
	if stateErr != nil || !earlier.Status.Discarded() {
		return nil, hint.Errorf(err, "start the sweep again with zorilla run")
	}
	return record.CreateOut(dir, "", run, j.job.Umask)
}

// release closes the resources that [jobRun.open] opened. The results remain on disk, and so does the
// job's state directory unless the job is hidden from the list of runs.
func (j *jobRun) release() {
	if j.control != nil {
		j.control.Close()
	}
	if !j.resumable {
		os.Remove(j.stdinCopy())
		j.gang.remove()
	}
	os.Remove(j.scriptCopy())
	j.out.Close()
	j.record.Close()
	if j.job.Unlisted {
		disk.Remove(j.dir) //nolint:errcheck // a leftover is removed with the session's directory
	}
}

// announce emits the first events of the job.
func (j *jobRun) announce(notes []record.Noted) {
	began := record.RunStarted{
		App:     cmp.Or(j.job.Name, j.job.App),
		Workers: j.job.Workers,
		Min:     j.job.Min,
		Cores:   j.job.Cores,
		Memory:  j.job.Memory,
		Once:    j.job.Once != nil,
		InPlace: j.job.InPlace,
		Out:     j.out.Path,
		Sites:   sites.Names(j.cfg.Sites),
		Inputs:  j.describeInputs(),
		Resumed: j.job.Resume,
		MaxCost: j.cfg.MaxCost.Dollars(),
	}
	if j.job.MaxMemory > 0 {
		began.Memory = 0
	}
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

// submit reads the inputs and submits the job to the launcher's node.
func (j *jobRun) submit(ctx context.Context) error {
	if err := j.job.ReadStdin(ctx, j.stdinCopy()); err != nil {
		return &usageError{err}
	}
	if err := j.download(ctx); err != nil {
		return err
	}
	// Take the snapshot of the inputs before the other slow steps, because the user may continue to edit
	// the files.
	set, err := j.offerInputs(ctx)
	if err != nil {
		return err
	}
	if err := j.preparePackages(ctx); err != nil {
		return err
	}
	if err := j.exportAll(ctx); err != nil {
		return err
	}
	spec := j.spec(set)
	if j.managed() {
		spec.Managers = func(site string) job.Terms { return j.session.Terms(site, j.demand) }
	}
	if j.sweep != nil {
		j.sweep.freezeSiteInputs(spec.Program.SiteInputs)
		spec.Sweep, spec.Program.Table, spec.Retries = j.sweep.spec(), tableName, 0
		spec.Want += j.sweep.spareWorkers()
	}
	if err := j.prepareTakeOver(&spec); err != nil {
		return err
	}
	answer := make(chan error, 1)
	err = j.agent.Call(ctx, func(now time.Duration, n *core.Node) {
		followErr := j.follow()
		j.gang.reportCollected(j)
		answer <- errors.Join(followErr, n.Submit(now, spec))
	})
	if err != nil {
		return err
	}
	if err := <-answer; err != nil {
		return &usageError{err}
	}
	j.lists.reading.Go(j.reportInPlace)
	j.countTasks()
	j.demand.Open()
	if isLaterPass(j) {
		return nil
	}
	standby := sites.NamesOf(j.cfg.Sites, func(s *sites.Site) bool { return provision.TraitsOf(s).Deferred })
	j.events.Emit(record.JobSubmitted{Standby: standby})
	j.announceGuests()
	return nil
}

// countTasks reports the number of a sweep's remaining tasks to the session, which uses it to decide how
// many pilots to request.
func (j *jobRun) countTasks() {
	if j.sweep == nil {
		return
	}
	dir := j.sweep.dir
	deferred, _ := j.sweep.pass.counts()
	left := max(0, dir.Count(tasks.Waiting)-deferred)
	// In a rerun, also count the tasks that the task table still lists as failed, because they will run
	// again.
	if j.job.EarlierRun != "" && !isLaterPass(j) {
		left += dir.Count(tasks.Failed)
	}
	j.demand.Tasks(left)
}

// end records that the job has ended. It runs on the event loop of the launcher's node.
func (j *jobRun) end(e core.JobEnded) {
	if j.isOver.Swap(true) {
		return
	}
	j.demand.End()
	j.ended <- e
}

// checkOutDir cancels the job if its output directory was removed.
func (j *jobRun) checkOutDir() {
	if j.outGone || !j.out.Removed() {
		return
	}
	j.outGone = true
	j.events.Emit(record.Warned{Text: fmt.Sprintf("the output directory %s was removed, so the run is stopping; results that were not downloaded remain at the sites", j.out.Path)})
	j.cancel(false)
}

// close stops serving the job's inputs and writes its last results. The job has left the session.
func (j *jobRun) close() {
	j.exports.End(context.Background())
	j.reportTransfer(true)
	j.agent.Swarms().Withdraw(j.jobID)
	j.agent.Library().Drop(j.jobID)
	j.closeSweep()
	j.saving.Wait()
	j.lists.reading.Wait()
	if j.snapshot != nil {
		if err := j.snapshot.Close(); err != nil {
			j.log.Warn("cannot remove the input snapshot", "error", err)
		}
		if j.sweep != nil && !j.continued {
			j.sweep.removeSnapshot()
		}
	}
	j.saves.Close()
	j.gateway.Close()
	j.endFollowing()
	j.sink.Close()
}

// closeSweep writes and closes the table of tasks, if the job is a sweep.
func (j *jobRun) closeSweep() {
	if j.sweep != nil {
		j.sweep.close()
	}
}

package runner

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/record/receipt"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/results/inplace"
	"github.com/zorilla-grid/zorilla/launcher/session"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/glob"
)

// A jobRun is one job of a session: its program and inputs, the directory where its
// results go, and how its workers do.
type jobRun struct {
	session *Runner
	opts    Options

	name  string // of its run
	jobID wire.JobID
	job   workload.Job
	began time.Time
	app   runtimes.App

	leftOut string // the files that are not sent, unless a warning names them

	dir     string // for what the job keeps while it runs
	out     *record.Out
	outGone bool         // it was removed, and that was told
	inPlace *inplace.Run // nil: results stay in out
	events  *record.Emitter
	journal *record.Journal
	record  *record.Dir
	control *control.Server // nil: it has none

	work  context.Context // ends when the job is closed
	halt  context.CancelFunc
	users sync.WaitGroup // see [Runner.with]
	meter session.Meter

	sweep    *sweepRun // nil: every worker runs the program once
	demand   *session.Demand
	home     *results.Job
	sink     *results.Outputs
	snapshot *staging.InputSnapshot // the inputs as they were when the job began
	words    wire.Words             // arguments and environment, where they travel with the inputs
	wg       sync.WaitGroup         // of copying inputs

	followed
	gateway *Gateway

	ended    chan core.JobEnded // takes one value
	isOver   atomic.Bool        // the job has ended
	wishes   *wishes
	packed   packageSets
	late     lateInputs
	managers managers
	left     bool // to the next launcher
	last     bool // its session has ended with it
	sent     session.Watch
	exports  session.Exports

	warningsMu   sync.Mutex
	warnings     map[warning]int // how often each one came
	warningsOver int             // how many came after the map was full

	// The loop's own.
	lost   map[uint32]wire.ExitReason // why the last attempt of a rank was lost
	pilots map[wire.NodeID]wire.Peer  // that have had workers

	placement job.Placement // of the newest grant
}

// newJob is a job that is to run in the session.
func (s *Runner) newJob(want workload.Job, opts Options) *jobRun {
	want.Locate()
	want.Umask = cmp.Or(want.Umask, disk.ProcessUmask())
	if want.Resume { // the results belong to the killed command as well
		want.Umask |= want.Record.Umask
	}
	if want.Packages != nil && s.OneJob {
		s.Installed = want.Packages.Installed()
	}
	want.CommandLine = maskedCommand(want.CommandLine)
	j := &jobRun{session: s, name: string(s.ID), opts: opts, job: want, began: time.Now(), ended: make(chan core.JobEnded, 1), wishes: newWishes(),
		lost: make(map[uint32]wire.ExitReason), pilots: make(map[wire.NodeID]wire.Peer)}
	rand.Read(j.jobID[:])
	rand.Read(j.secret[:])
	return j
}

// over reports whether the job has ended.
func (j *jobRun) over() bool { return j.isOver.Load() || j.session.Closing() }

// leastThreads is how many this program has while a run goes on, at least.
const leastThreads = 24

// check finds what is wrong with the job before anything is made.
func (j *jobRun) check() (err error) {
	want := &j.job
	if j.session.Agent == nil { // else it has its threads
		if err := errors.Join(process.RoomForProcesses(leastThreads), process.RoomForAddresses()); err != nil {
			return err
		}
	}
	if want.Sweep != nil {
		if err := j.checkSweep(); err != nil {
			return err
		}
	}
	if want.Workers < 1 {
		return fmt.Errorf("%d workers wanted: give a number of 1 or more", want.Workers)
	}
	if want.Min == 0 {
		want.Min = want.Workers
	}
	if want.Min < 1 || want.Min > want.Workers {
		return fmt.Errorf("at least %d of %d workers wanted: give a number from 1 to %d", want.Min, want.Workers, want.Workers)
	}
	if len(j.session.Sites) == 0 {
		return errors.New("no sites")
	}
	if err := j.checkAway(); err != nil {
		return err
	}
	if err := checkNetwork(want); err != nil {
		return err
	}
	if j.opts.Saved != nil { // its files may be gone, and the rest was checked when it began
		j.app = j.opts.Saved.App
		return nil
	}
	kind, err := runtimes.ParseKind(want.Runtime)
	if err != nil {
		return err
	}
	if j.app, err = runtimes.InspectAs(want.App, kind); err != nil {
		return err
	}
	if j.words, err = largeWords(want); err != nil {
		return err
	}
	if want.Project != nil && !want.Submitted() {
		if err := j.scanProject(); err != nil {
			return err
		}
	}
	if err := checkFollowed(want); err != nil {
		return err
	}
	for _, pattern := range want.Outputs {
		if err := glob.Check(pattern); err != nil {
			return err
		}
	}
	return nil
}

// open makes the job's places on this machine. Record sets j.record and j.events.
func (j *jobRun) open(writeRecord func() error) (err error) {
	if j.job.Again != "" {
		j.out, err = record.OpenOut(j.job.Out, j.job.Umask)
	} else {
		j.out, err = record.CreateOutIn(j.job.Dir, j.job.Path(j.job.Out), j.name, j.job.Umask)
	}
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
	j.dir, j.journal = j.record.Path, j.record.Journal
	if j.sweep != nil {
		if err := j.sweep.record(); err != nil {
			j.events.Emit(record.Warned{Text: fmt.Sprintf("zorilla rerun will not know this sweep: %v", err)})
		}
	}
	return nil
}

// release undoes open, but for the results and the record of a run.
func (j *jobRun) release() {
	if j.control != nil {
		j.control.Close()
	}
	if !j.left {
		os.Remove(j.stdinCopy())
	}
	os.Remove(j.scriptCopy())
	j.out.Close()
	j.record.Close()
	if j.job.Unlisted {
		disk.Remove(j.dir) //nolint:errcheck // it goes with the session's directory
	}
}

// enter makes the job one of the session's.
func (j *jobRun) enter() {
	j.work, j.halt = context.WithCancel(j.session.Work)
	j.home = &results.Job{Session: j.session.Session, ID: j.jobID, Dir: j.dir, Out: j.out, Events: j.events, Wanted: j.job.Outputs, InPlace: j.job.InPlace}
	j.sink = results.NewOutputs(j.home)
	j.gateway = NewGateway(j.job.Workers, j.job.ReversePorts)
	if !j.job.Unlisted || j.job.Submitted() { // scancel sends signals this way
		if err := j.gateway.Listen(j.dir, j.session.openAccess); err != nil {
			j.events.Emit(record.Warned{Text: err.Error()})
		}
	}
	if j.sweep != nil {
		j.sweep.wg.Go(j.sweep.tell)
	}
	j.demand = j.session.Supply.Demand(j.jobID, j.job.Wanted(), j.needs())
	j.session.mu.Lock()
	defer j.session.mu.Unlock()
	j.session.jobs[j.jobID] = j
	for _, state := range j.session.siteList() {
		j.events.Emit(state)
	}
	if down := j.session.down; down != nil && closed(down.graceful) {
		j.wishes.make(true)
	}
}

// submit reads the inputs and gives the job to this machine's node.
func (j *jobRun) submit(ctx context.Context) error {
	if err := j.job.ReadStdin(ctx, j.stdinCopy()); err != nil {
		return &usageError{err}
	}
	if err := j.download(ctx); err != nil {
		return err
	}
	// Before all else that takes long: the user may go on editing.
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
	if j.sweep != nil {
		j.sweep.freezeSiteInputs(spec.Program.SiteInputs)
		spec.Sweep, spec.Program.Table, spec.Retries = j.sweep.spec(), tableName, 0
		if err := j.sweep.manage(&spec); err != nil {
			return err
		}
	}
	answer := make(chan error, 1)
	if err := j.session.Agent.Call(ctx, func(now time.Duration, n *core.Node) { answer <- errors.Join(j.follow(), n.Submit(now, spec)) }); err != nil {
		return err
	}
	if err := <-answer; err != nil {
		return &usageError{err}
	}
	j.countTasks()
	j.demand.Open()
	j.session.Supply.Nudge()
	return nil
}

// end notes that the job has ended. It is the loop's own.
func (j *jobRun) end(e core.JobEnded) {
	if j.isOver.Swap(true) {
		return
	}
	j.session.JobEnded()
	j.demand.End()
	j.ended <- e
}

// lookAtOut ends the job when there is no place for its results any more.
func (j *jobRun) lookAtOut() {
	if j.outGone || !j.out.Removed() {
		return
	}
	j.outGone = true
	j.events.Emit(record.Warned{Text: fmt.Sprintf("the output directory %s was removed: there is no place for results; the run ends, and what the workers have left stays where it is", j.out.Path)})
	j.cancel(false)
}

// close ends what this machine does for the job.
func (j *jobRun) close() {
	if !j.over() && j.session.leads(j.jobID) { // the session goes on without it
		j.stop(job.Interrupted, false)
		select {
		case <-j.ended:
		case <-time.After(haltPatience):
		}
	}
	j.session.mu.Lock()
	delete(j.session.jobs, j.jobID)
	j.session.ended++
	j.session.mu.Unlock()
	j.halt()
	if !j.session.OneJob {
		j.users.Wait()
	}
	j.session.Supply.Forget(j.demand)
	if j.session.Agent != nil {
		j.exports.End(j.session.Work)
		j.tellSent(true)
		j.session.Agent.Swarms().Withdraw(j.jobID)
		j.session.Agent.Library().Drop(j.jobID)
	}
	if j.sweep != nil {
		j.sweep.close()
	}
	j.wg.Wait()
	if j.snapshot != nil {
		if err := j.snapshot.Close(); err != nil {
			j.session.Log.Warn("copy of the inputs not removed", "error", err)
		}
		if j.sweep != nil {
			j.sweep.removeSnapshot()
		}
	}
	if j.session.Endpoint != nil {
		j.sink.Saves.Close()
	}
	j.gateway.Close()
	j.endFollowing()
	j.sink.Close()
}

// A usageError is an error in what the user gave.
type usageError struct{ err error }

func (e *usageError) Error() string { return e.err.Error() }
func (e *usageError) Unwrap() error { return e.err }

// conclude writes the report and says how the run ended.
func (j *jobRun) conclude(end core.JobEnded, err error) Result {
	r := Result{Run: j.name, Session: string(j.session.ID), Resumable: j.left, Out: j.out.Path, Outcome: end.Outcome, Exit: end.Exit, Err: err}
	if _, ok := errors.AsType[*usageError](err); ok {
		r.Outcome, r.Exit = record.OutcomeUsage, record.ExitUsage
	} else if end.Outcome == "" {
		r.Outcome, r.Exit = record.OutcomeSites, record.ExitSites
	}
	if r.Err == nil && !end.Reason.IsZero() && r.Outcome != record.OutcomeOK {
		r.Err = errors.New(format.Reason(end.Reason))
	}
	if r.Outcome == record.OutcomeUsage && j.out.Unused() {
		r.Out = "" // a mistake leaves nothing to clear away before the next try
	}
	if r.Exit == 0 && j.out.Removed() {
		r.Outcome, r.Exit = record.OutcomeSites, record.ExitSites
		r.Err = fmt.Errorf("the output directory %s was removed, with the results that had come", j.out.Path)
	}
	if r.Exit == 0 && j.sweep != nil {
		if n := j.sweep.tasks.Count() - j.sweep.dir.Count(tasks.Done); n > 0 {
			r.Outcome, r.Exit, r.Err = record.OutcomeSites, record.ExitSites, fmt.Errorf("the results of %d %s are not here", n, format.Plural(n, "task"))
		}
	}
	if j.sweep != nil && j.sweep.tableErr != nil && !j.out.Removed() {
		r.fail(fmt.Errorf("%s cannot be written: %s; make room, then: zorilla rerun %s",
			filepath.Join(j.out.Path, tasks.TableName), results.DiskReason(j.sweep.tableErr), j.name))
	}
	if err := j.putInPlace(); err != nil && r.Exit == 0 {
		r.Outcome, r.Exit, r.Err = record.OutcomeSites, record.ExitSites, err
	} else if err != nil {
		j.events.Emit(record.Warned{Text: err.Error()})
	}
	over := record.RunEnded{Outcome: r.Outcome, Exit: r.Exit, Out: r.Out, Wall: time.Since(j.began).Seconds(), Idle: end.Idle.Seconds()}
	if r.Err != nil {
		over.Error = r.Err.Error()
	}
	if err == nil {
		over.Stopped = format.SweepStopped(end.Reason)
	}
	var away []record.Away
	if j.sweep != nil {
		away = j.sweep.reportParked()
	}
	j.countWarnings()
	j.events.Emit(over)
	j.events.Close()
	r.Report, r.Status, r.State = j.journal.Report(), j.journal.Status(), j.dir
	r.Report.Command, r.Report.Version = j.job.CommandLine, j.session.config.Version
	if j.last { // else the session's end tells what is left
		r.Report.Leftovers = record.LeftoversOf(j.session.Run.Ledger.All(), j.session.ReasonOf)
		j.session.Run.Operations.Flush()
	}
	if r.Report.Sweep != nil {
		r.Report.Sweep.Away = away
	}
	if j.opts.Notes != nil {
		r.Report.Notes = j.opts.Notes()
	}
	if r.Out == "" {
		j.out.Discard()
		return r
	}
	if j.sink.TellFiles(&r.Report); j.job.Unlisted {
		return r
	}
	if err := j.writeReport(r.Report); err != nil {
		r.fail(err)
		return r
	}
	if j.record != j.session.Run || j.out.Removed() {
		return r
	}
	if err := receipt.Write(j.out, j.session.Run); err != nil {
		r.fail(err)
	}
	return r
}

// fail records that a file of the output directory is missing. The run cannot be a success then.
func (r *Result) fail(err error) {
	r.Err = errors.Join(r.Err, err)
	if r.Exit == 0 {
		r.Outcome, r.Exit = record.OutcomeSites, record.ExitSites
	}
}

// writeReport writes report.json. When the output directory does not take it, it goes beside the
// run's ledger: it says how to fetch the results that did not come home either.
func (j *jobRun) writeReport(report record.Report) error {
	err := j.out.WriteReport(report)
	if err == nil {
		return nil
	}
	if root, rerr := os.OpenRoot(j.dir); rerr == nil {
		defer root.Close()
		if (&record.Out{Root: root}).WriteReport(report) == nil {
			err = fmt.Errorf("%w; it is in %s", err, filepath.Join(j.dir, "report.json"))
		}
	}
	if j.out.Removed() {
		return nil // that was told
	}
	return err
}

// refuse ends a run before it began.
func (j *jobRun) refuse(outcome record.Outcome, exit int, err error) Result {
	return Result{Run: j.name, Session: string(j.session.ID), Outcome: outcome, Exit: exit, Err: err}
}

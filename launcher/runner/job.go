package runner

import (
	"cmp"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/quoted"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/internal/failure"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results/inplace"
	"github.com/zorilla-grid/zorilla/launcher/runner/attempt"
	"github.com/zorilla-grid/zorilla/launcher/runner/follow"
	"github.com/zorilla-grid/zorilla/launcher/runner/gang"
	"github.com/zorilla-grid/zorilla/launcher/runner/inputs"
	"github.com/zorilla-grid/zorilla/launcher/runner/kind"
	"github.com/zorilla-grid/zorilla/launcher/runner/packages"
	"github.com/zorilla-grid/zorilla/launcher/runner/sweep"
	"github.com/zorilla-grid/zorilla/launcher/session"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/feed"
)

// A jobRun takes one job through the steps listed in the package comment. Each step adds the parts that do its work.
type jobRun struct {
	cfg       *Config // the session's configuration, with its sites as of the job's submission
	sessionID string
	name      string // name of the job's run
	jobID     wire.JobID
	job       workload.Job
	opts      Options
	began     time.Time
	command   []string // the whole command line, without secrets

	// The fields in this group are set by [jobRun.check].
	plan      kind.Plan
	app       runtimes.App
	largeArgs wire.Arguments // see [inputs.LargeArguments]
	leftOut   string         // describes the project files that are not sent to workers; empty if a warning describes them

	jobFiles               // set by [jobRun.open]
	results  kind.Results  // likewise
	sized    []wire.Digest // set by [jobRun.announce]: the layers whose size it has reported
	jobParts               // set by [Runner.enter]
	late     *inputs.Late  // set by [jobRun.submit] for a job from Zorilla's sbatch; otherwise nil

	stopwatch stopwatch
	meter     *session.Meter
	explainer *failure.Explainer
	requests  stopRequests
	cutShort  bool           // the launcher has stopped waiting for the results of a stopped job
	hurried   bool           // the running workers of a stopped job were killed, and their files discarded
	resumable bool           // another launcher can take the job over
	submitted atomic.Bool    // the launcher's node has the job
	limit     atomic.Int64   // the workers that the user has set for a running sweep, or 0; see update.go
	endedAs   record.Outcome // set by [takeOver.reopen] if the job has ended under an earlier launcher; see job_collect.go

	leftCheckpoints    bool // the job has ended, and a site has a checkpoint that the output directory lacks
	mayLackCheckpoints bool // the same, or a node that may have one has not answered

	// The fields in this group are for a sweep that runs in passes.
	laterPass       bool // the job repeats the tasks of an earlier pass
	earlierAttempts int  // the highest number of a worker's attempt in the earlier passes
	continued       bool // another pass follows
}

// jobFiles are a job's directories and record on this machine. All passes of a sweep share them.
type jobFiles struct {
	dir      string // the job's state directory
	out      *record.Out
	outGone  bool         // the output directory was removed, and the user was warned
	inPlace  *inplace.Run // moves the results into the user's directory for "--out ."; nil otherwise
	record   *record.Dir
	events   *record.Emitter
	warnings *attempt.Warnings
	mounts   *attempt.Mounts
	origin   *origin
	control  *control.Server // nil if the job has no control socket
}

// newJobRun returns a job that has not been validated yet.
func newJobRun(cfg *Config, sessionID, name string, want workload.Job, opts Options) *jobRun {
	want.Locate()
	want.Umask = cmp.Or(want.Umask, disk.ProcessUmask())
	command := record.PublicCommand(want.CommandLine)
	want.CommandLine = record.ShortCommand(command)

	j := &jobRun{
		cfg:       cfg,
		sessionID: sessionID,
		name:      name,
		job:       want,
		opts:      opts,
		began:     time.Now().Round(0),
		stopwatch: startStopwatch(cfg.System),
		command:   command,
		meter:     new(session.Meter),
		explainer: newExplainer(&want),
		requests:  newStopRequests(),
	}
	rand.Read(j.jobID[:])
	return j
}

// newExplainer returns the explainer for the failures of a job's program.
func newExplainer(job *workload.Job) *failure.Explainer {
	about := failure.Job{Env: job.Env, Mentions: func(string) bool { return false }}
	if p := job.Project; p != nil && !job.Submitted() { // the project of an sbatch job is scanned while the job runs
		about.Root = p.Root
		about.Mentions = func(text string) bool { return p.Contents.Sources.Mentions(text) } // the scan replaces Contents
	}
	return failure.NewExplainer(about)
}

// newPlan chooses the kind of a job. The argument saved is [Options.Resolved].
func newPlan(job *workload.Job, saved *ResolvedJob) (kind.Plan, error) {
	var original *inputs.Index
	if saved != nil {
		original = saved.inputs
	}

	if job.Sweep == nil {
		return gang.NewPlan(job, original), nil
	}
	return sweep.NewPlan(job, original)
}

// check validates the job before anything is created.
func (j *jobRun) check() (err error) {
	want := &j.job
	if j.plan, err = newPlan(want, j.opts.Resolved); err != nil {
		return err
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

	list := j.cfg.Sites
	if len(list) == 0 {
		return errors.New("the job has no sites")
	}
	if err := inputs.CheckRemote(want, list); err != nil {
		return err
	}
	if err := cmp.Or(checkNetwork(want), checkIsolation(want, list)); err != nil {
		return err
	}

	if j.opts.Resolved != nil { // the job was checked at its start, and its files may be gone
		j.app = j.opts.Resolved.App
		return nil
	}

	for _, site := range list {
		if err := workload.CheckSetup(site); err != nil && want.AllowsSite(site.Name) {
			return err
		}
	}

	if j.app, err = inspectApp(want); err != nil {
		return err
	}
	if j.largeArgs, err = inputs.LargeArguments(want); err != nil {
		return err
	}
	if want.Project != nil && !want.Submitted() {
		if j.leftOut, err = inputs.ScanProject(want, j.mayRunElsewhere()); err != nil {
			return err
		}
	}
	return follow.CheckGlobs(want)
}

// inspectApp determines the runtime of a job's program.
func inspectApp(job *workload.Job) (runtimes.App, error) {
	runtime, err := runtimes.ParseKind(job.Runtime)
	if err != nil {
		return runtimes.App{}, err
	}
	if runtime == runtimes.Command && job.Packages.Image() != nil {
		return runtimes.App{Path: job.App, Kind: runtime}, nil // the program may be a path in the image
	}
	return runtimes.InspectAs(job.App, runtime)
}

// mayRunElsewhere reports whether some worker may run on another machine.
func (j *jobRun) mayRunElsewhere() bool { return j.job.Guests || hasRemoteSite(j.cfg.Sites) }

// hasRemoteSite reports whether some site is another machine.
func hasRemoteSite(list []*sites.Site) bool {
	return slices.ContainsFunc(list, provision.IsRemote)
}

// mayGetGuests reports whether guests can join a session with the given sites, and run the job.
func (j *jobRun) mayGetGuests(requests []sites.PilotRequest) bool {
	return j.job.Guests && provision.HasPublicHub(j.cfg.Listen, requests)
}

// checkCapacity returns an error if it is certain that the job cannot start in a session with the given sites.
func (j *jobRun) checkCapacity(requests []sites.PilotRequest) error {
	if j.mayGetGuests(requests) {
		return nil
	}
	allowed := slices.DeleteFunc(slices.Clone(requests), func(r sites.PilotRequest) bool { return !j.job.AllowsSite(r.Site.Name) })
	return sites.CapacityOf(j.job.Needs(), allowed).Err()
}

// readStdinEarly reads the standard input of a rerun, which compares it with the earlier one before it has a state
// directory. It returns the path of a temporary file, or "". The caller removes that file when the job has ended.
func (j *jobRun) readStdinEarly(ctx context.Context, stop Stopper) (string, error) {
	if j.job.EarlierRun == "" || j.job.StdinFrom == nil {
		return "", nil
	}
	state, err := record.OpenState(j.cfg.State)
	if err != nil {
		return "", err
	}

	copied := inputs.StdinCopy(filepath.Join(state.RunsDir(), j.job.EarlierRun)) + "-" + j.name
	return copied, stop.During(ctx, func(ctx context.Context) error { return j.job.ReadStdin(ctx, copied) })
}

// open creates the job's output directory, or opens that of the run which the job continues. Then it calls writeRecord,
// which must set j.record and j.events.
func (j *jobRun) open(writeRecord func() error) (err error) {
	if j.job.EarlierRun == "" {
		j.out, err = j.createOut()
	} else {
		j.out, err = j.plan.ReopenOut(j.cfg.State)
	}
	if err != nil {
		return err
	}
	j.out.Disk = j.cfg.System

	j.results, err = j.plan.Open(j.name, j.out)
	if err == nil {
		if err = writeRecord(); err != nil {
			j.results.Close(func(record.EventData) {})
		}
	}
	if err != nil {
		j.out.Discard()
		j.out.Close()
		return err
	}
	j.dir = j.record.Path
	j.warnings = attempt.NewWarnings(j.events.Emit)
	j.mounts = attempt.NewMounts(j.events.Emit)

	if j.job.Unlisted {
		return nil
	}
	if dir, run := record.SplitOut(j.out.Path); run == "" {
		if err := j.job.PlacedList.AddOutput(j.out.Path); err != nil {
			j.events.Emit(record.ErrorWarning("", fmt.Errorf("cannot record the output directory for later runs: %w", err)))
		}
	} else if !j.job.Untrusted {
		project.IgnoreLast(dir)
	}
	if err := j.job.SaveRequest(j.dir, j.name, j.out.Path); err != nil && j.plan.Traits().Rerunnable {
		j.events.Emit(record.ErrorWarning("", fmt.Errorf("cannot save the sweep for zorilla rerun: %w", err)))
	}
	return nil
}

// release closes the resources that [jobRun.open] opened. The results remain on disk, and so does the
// job's state directory unless the job is hidden from the list of runs.
func (j *jobRun) release() {
	if j.control != nil {
		j.control.Close()
	}

	if !j.resumable {
		feed.Remove(inputs.StdinCopy(j.dir))
		j.results.RemoveSaved(j.dir)
	}
	disk.Remove(inputs.ScriptCopies(j.dir)) //nolint:errcheck // a leftover is removed with the run
	disk.Remove(inputs.GitCopies(j.dir))    //nolint:errcheck // likewise

	j.out.Close()
	j.record.Close()
	if j.job.Unlisted {
		disk.Remove(j.dir) //nolint:errcheck // a leftover is removed with the session's directory
	}
}

// announce emits the first events of the job.
func (j *jobRun) announce(notes []record.Noted) {
	began := record.RunStarted{
		App:      record.PublicLine(cmp.Or(j.job.Name, j.job.App)),
		Workers:  j.job.Workers,
		Min:      j.job.Min,
		Cores:    j.job.Cores,
		Memory:   j.job.Memory,
		Once:     j.job.Once != nil,
		InPlace:  j.job.InPlace,
		Out:      j.out.Path,
		Sites:    sites.Names(j.cfg.Sites),
		Resumed:  j.job.Resume,
		Collects: j.endedAs != "",
		MaxCost:  j.cfg.MaxCost.Dollars(),
	}
	phrase, sized := j.describeInputs()
	began.Inputs, began.Hints = hint.Split(phrase)
	j.sized = sized
	if j.job.MaxMemory > 0 {
		began.Memory = 0
	}
	j.results.Announce(&began)
	j.events.Emit(began)

	for _, text := range j.job.Remarks {
		j.events.Emit(record.Noted{Text: text})
	}
	for _, n := range notes {
		j.events.Emit(n)
	}
	if path := j.out.LastAsText(); path != "" {
		j.events.Emit(record.Noted{Text: fmt.Sprintf("%s is a text file, because links cannot be created here; the results will be in %s", record.LastOut, path)})
	}
	if user := j.out.LastHolder(); user != "" {
		text := fmt.Sprintf("%s still leads to the results of user %s, because only that user can replace it", record.LastOut, user)
		j.events.Emit(record.Warned{Text: hint.Add(text, "read your results in "+quoted.Path(j.out.Path))})
	}
	for _, text := range j.job.Warnings {
		j.events.Emit(record.Warned{Text: text})
	}
}

// describeInputs returns a phrase that describes the files and packages sent with the program, or "" if there are
// none. It also returns the layers whose size is known; see [packages.Describe].
func (j *jobRun) describeInputs() (phrase string, sized []wire.Digest) {
	if j.job.Submitted() || j.opts.Resolved != nil { // the project has not been scanned
		return "", nil
	}

	own := ""
	if files := j.plan.Traits().OwnOutside; files != "" {
		own = "sending to single tasks, from outside the project: " + files
	}
	if j.job.Project == nil {
		return own, nil
	}

	phrase = j.job.Project.String()
	if phrase == "" {
		phrase = own
		own = ""
	}
	layers, sized := packages.Describe(j.job.Packages, j.cfg.Sites)
	for _, more := range []string{own, layers, j.leftOut} {
		if phrase != "" && more != "" {
			phrase += "; " + more
		}
	}
	return phrase, sized
}

// tick does the periodic work of a job that is in a session.
func (j *jobRun) tick() {
	if !j.outGone && j.out.Removed() {
		j.outGone = true
		j.events.Emit(record.Warned{Text: fmt.Sprintf("the output directory %s was removed, so the run is stopping; results that were not downloaded remain at the sites", j.out.Path)})
		j.cancel(false)
	}

	j.losses.report()
	j.run.ReportDemand()
	j.remote.ReportTransfer(j.agent.Swarms().Progress(j.jobID), false)
	j.guests.reportWait(j.demand.AwaitsGuests())
	j.demand.NeedHubs(j.follower.SitesWithOnlyCopies())
	if j.endedAs == "" {
		j.readiness.report(time.Now())
	}
}

// info returns the state of the job.
func (j *jobRun) info() JobInfo {
	workers, used := j.meter.Read(time.Now())
	info := JobInfo{
		Run:     j.name,
		Command: j.job.CommandLine,
		Began:   j.began,
		Workers: workers,
		Waits:   j.demand.Waits(),
	}
	for _, seconds := range used {
		info.CoreSeconds += seconds
	}
	return info
}

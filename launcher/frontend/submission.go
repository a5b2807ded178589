package frontend

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"slices"

	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/results/inplace"
	"github.com/zorilla-grid/zorilla/launcher/runner"
	"github.com/zorilla-grid/zorilla/launcher/runner/sweep"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// A Submission is a job that is checked and ready to run, once.
type Submission struct {
	job     *workload.Job
	run     runFunc
	version string
	early   *provision.EarlyLogins // may be nil
	stdin   *os.File               // opened for Spec.Stdin; may be nil
}

// A runFunc runs a job in some session.
type runFunc func(context.Context, workload.Job, runner.Options, Stopper) Result

// Hooks connect a running job to its caller. All fields are optional.
type Hooks struct {
	// Events receives every event of the job, in order, one call at a time. While it blocks, workers that
	// write output may block too. The Data of an [record.OutputWritten] is valid only during the call.
	Events func(record.Event)
	// HideTaskOutput suppresses the events with the output of a sweep's tasks.
	HideTaskOutput bool
	// Notes returns the caller's additions to the report. It is called after the last event.
	Notes func() []string
	// Stop ends the job early.
	Stop Stopper
}

func newSubmission(cfg *Config, spec workload.FullSpec, job *workload.Job, run runFunc) (*Submission, error) {
	s := &Submission{job: job, run: run, version: cfg.Version}
	if job.Resume || job.Submitted() { // the earlier launcher or sbatch has already chosen the standard input
		return s, nil
	}
	var err error
	if s.stdin, err = job.OpenStdin(spec.Stdin, cfg.Stdin); err != nil {
		return nil, &UsageError{err}
	}
	return s, nil
}

// Prepare checks a Spec for a job that gets a session of its own. That session requests the resources that
// this job needs from queues and clouds, and ends with the job. Prepare starts nothing, but it logs in to the
// sites at which the Spec names paths. Its errors are of type [*UsageError], unless such a site does not answer.
//
// If spec.Earlier.Resume is set, the job takes over the run of a killed launcher, with its session.
func Prepare(cfg Config, spec workload.FullSpec) (s *Submission, err error) {
	logins := provision.NewEarlyLogins(cfg.access(cfg.newCatalog()))
	job, err := resolveAlone(cfg, spec, logins)
	if err == nil {
		job.session.Early = logins
		s, err = newSubmission(&cfg, spec, job.Job, func(ctx context.Context, j workload.Job, opts runner.Options, stop Stopper) Result {
			opts.Resolved = job.resolved
			return runner.Run(ctx, job.session, j, opts, stop)
		})
	}
	if err != nil {
		logins.Close()
		return nil, refusal(err)
	}

	s.early = logins
	return s, nil
}

// Run runs the job and returns when its results are in the output directory. The end of ctx has the
// effect of Stop.Now, except in a take-over: the job then keeps running at its sites.
// Run does not run the OnEnd command; see [Submission.RunOnEnd].
func (s *Submission) Run(ctx context.Context, hooks Hooks) Result {
	defer s.Discard()
	job := *s.job
	job.HideTaskOutput = hooks.HideTaskOutput
	opts := runner.Options{Version: s.version, Events: hooks.Events, Notes: hooks.Notes}
	return s.run(ctx, job, opts, hooks.Stop)
}

// Discard releases a job that will not run. [Submission.Run] calls it too.
func (s *Submission) Discard() {
	s.early.Close()
	if s.stdin != nil {
		_ = s.stdin.Close() // ignore the error, because the file was only read
	}
}

// RunOnEnd runs the job's OnEnd command, if it has one, and returns the command's output.
func (s *Submission) RunOnEnd(ctx context.Context, result Result) (output []byte, err error) {
	if !s.job.HasOnEnd || result.State == "" {
		return nil, nil
	}
	run := record.RunInfo{Path: result.State, Status: result.Status}
	run.Header.Run = result.Run
	run.Header.Dir = s.job.Request.Spec.Dir
	return record.RunOnEnd(ctx, run)
}

// Resolved returns the job as the session gets it. The caller must not change it.
func (s *Submission) Resolved() *workload.Job { return s.job }

// Plan describes what [Prepare] and [Submission.Run] would do. It does not read a pipe. It logs in only to
// a site whose files define the tasks, to list them.
func Plan(ctx context.Context, cfg Config, spec workload.FullSpec) (*provision.Plan, error) {
	cfg.planOnly = true
	s, sessionErr := Connect(ctx, cfg.ForData(&spec.Spec))
	cfg.hasSession = sessionErr == nil
	cfg.sessionSandbox = cfg.hasSession && s.first.RequiresSandbox()

	logins := provision.NewEarlyLogins(cfg.access(cfg.newCatalog()))
	defer logins.Close()
	job, err := resolveAlone(cfg, spec, logins)
	if err != nil {
		return nil, refusal(err)
	}

	switch {
	case sessionErr == nil:
		slots := s.first.Slots()
		job.Remarks = append(job.Remarks, fmt.Sprintf("the job would run in session %s, which has %d %s, but this plan shows the sites for a run with --new",
			s.Name(), slots, format.Plural(slots, "slot")))
		if inSession, err := s.resolve(spec); err == nil { // the session's sites may need other packages
			job.Remarks = append(job.Remarks, runner.DescribeInstalled(s.first, inSession)...)
		}
	case !errors.Is(sessionErr, ErrNoSession):
		return nil, sessionErr
	default:
		job.Remarks = append(job.Remarks, skippedRemarks(sessionErr)...)
	}

	plan, err := runner.PlanRun(ctx, job.session, *job.Job, runner.Options{})
	if err != nil {
		return nil, &UsageError{err}
	}
	return plan, nil
}

// NoteSkippedSession makes the job report at its start why it does not run in a background session. Err is
// the error of [Connect]. It does nothing unless that is a [*SessionSkippedError].
func (s *Submission) NoteSkippedSession(err error) {
	s.job.Remarks = append(s.job.Remarks, skippedRemarks(err)...)
}

func skippedRemarks(err error) []string {
	if skipped, ok := errors.AsType[*SessionSkippedError](err); ok {
		return []string{skipped.Error()}
	}
	return nil
}

// A soleJob is a job with the configuration of its own session.
type soleJob struct {
	*workload.Job
	session  runner.Config
	resolved *runner.ResolvedJob // the saved job when a killed launcher's job is taken over; otherwise nil
}

// resolveAlone resolves a job that gets a session of its own.
func resolveAlone(cfg Config, spec workload.FullSpec, logins *provision.EarlyLogins) (job soleJob, err error) {
	if spec.Earlier != nil && spec.Earlier.Resume {
		return resolveTakeOver(cfg.withSites(cfg.PathSites), spec, logins)
	}
	err = resolveWithData(&spec.Spec, func(typed []string, lists map[string][]byte) (err error) {
		if err := cfg.ForData(&spec.Spec).checkListedSites(typed); err != nil {
			return err
		}
		cfg := cfg.withSites(typed)
		data := func(list []*sites.Site) workload.Data { return cfg.earlyData(typed, list, logins, lists) }
		job, err = resolveAt(cfg, spec, len(typed) > 0, data)
		return err
	})
	return job, err
}

// resolveAt resolves a job for the sites of cfg. Data returns the access to their files, and hasData is set if the job
// names some.
func resolveAt(cfg Config, spec workload.FullSpec, hasData bool, data func([]*sites.Site) workload.Data) (job soleJob, err error) {
	session, sitesErr := cfg.forRunner()
	if sitesErr != nil && hasData {
		return job, sitesErr
	}
	if sitesErr != nil { // a site may require a sandbox, and the search for packages may run code of the project
		spec.Packages = software.None
	}

	target := cfg.target(session.Sites)
	target.Data = data(session.Sites)
	job.session = session
	job.Job, err = workload.Resolve(spec, target)
	if err == nil { // start no pilot on this machine if its system cannot run the job
		job.session.Sites = slices.DeleteFunc(session.Sites, func(s *sites.Site) bool {
			return !provision.IsRemote(s) && !job.AllowsSite(s.Name)
		})
	}
	return job, cmp.Or(err, sitesErr) // a mistake in the command is reported first
}

// ReadTakeOver returns the request with which [Prepare] takes over a run whose launcher was killed.
func ReadTakeOver(run record.RunInfo) (r workload.Request, err error) {
	if record.HasWaitingSweep(run) {
		r, err = workload.ReadSweep(run)
	} else {
		r, err = workload.ReadRequest(run)
		r.Spec.Earlier = &workload.Earlier{Run: run.Header.Run, Out: run.Header.Out}
	}
	if err != nil {
		return r, err
	}
	r.Spec.Earlier.Resume = true
	return r, nil
}

// ErrNoSavedJob means that a job cannot be taken over, because its saved state is unreadable.
var ErrNoSavedJob = errors.New("cannot read the saved job")

// resolveTakeOver restores a job whose launcher was killed, and the session that it ran in.
func resolveTakeOver(cfg Config, spec workload.FullSpec, logins *provision.EarlyLogins) (job soleJob, err error) {
	state, err := record.OpenState(cfg.StateDir)
	if err != nil {
		return job, err
	}
	run, err := state.Run(spec.Earlier.Run)
	if err != nil {
		return job, err
	}

	cfg.hasSession = true
	if run.Session == "" {
		job.session, err = cfg.forRunner()
	} else if job.session, err = killedSession(cfg, state, run.Session); err != nil {
		err = fmt.Errorf("restore the session of run %s: %w", spec.Earlier.Run, err)
	}
	if err != nil {
		return job, err
	}

	job.session.MaxCost = 0 // clear the cost limit, because the user's consent to spend applied only to the first launcher
	target := cfg.target(job.session.Sites)
	target.SamePath = false
	target.Size = job.session.Request.Size
	job.resolved = runner.ReadResolvedJob(run)
	if job.resolved == nil && spec.Earlier.Sweep == nil {
		return job, fmt.Errorf("run %s: %w", run.Header.Run, ErrNoSavedJob)
	}

	if job.resolved == nil {
		if run.Session != "" && len(cfg.Sites) > 0 {
			target.Sites, _ = matchSites(cfg.typedSites(), Info{Addresses: sites.Addresses(job.session.Sites)})
		}
		err = resolveWithData(&spec.Spec, func(typed []string, lists map[string][]byte) (err error) {
			target.Data = cfg.earlyData(typed, job.session.Sites, logins, lists)
			job.Job, err = workload.Resolve(spec, target)
			return err
		})
		if err == nil {
			runner.RestoreSelection(job.Job, run)
		}
		return job, err
	}
	job.Job = &job.resolved.Job
	return job, job.Restore(spec, target)
}

// killedSession returns the configuration that a killed session was started with.
func killedSession(cfg Config, state *record.State, name string) (runner.Config, error) {
	run, err := state.Run(name)
	if err != nil {
		return runner.Config{}, err
	}
	saved, err := workload.ReadRequest(run)
	if err != nil {
		return runner.Config{}, err
	}

	saved.Machines.Verbose = cfg.Verbose
	cfg.Machines = saved.Machines
	session, err := cfg.forRunner()
	session.Killed = name
	return session, err
}

// FinishInPlace completes an earlier run with "--out ." that was killed or ran out of disk space, by
// moving its remaining result files to their destinations. It does nothing and returns false if no files
// remain or if tasks have to run first.
func FinishInPlace(run record.RunInfo, acceptsCode bool, report func(inplace.Line)) (bool, error) {
	return runner.FinishInPlace(run, acceptsCode, report)
}

// CancelEnded cancels tasks of a sweep that has no launcher; see [sweep.CancelEnded]. It also returns notes for the user.
func CancelEnded(state *record.State, run record.RunInfo, request control.CancelRequest) (control.CancelReply, []string, error) {
	return sweep.CancelEnded(state, run, request)
}

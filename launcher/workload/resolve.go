package workload

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/launcher/workload/literals"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/host/loginenv"
)

// A Target describes where a job is to run, as far as that changes the meaning of a [Spec].
type Target struct {
	// Machines is the user's choice of sites and limits. It is saved with the run.
	Machines Machines
	// Schedulers returns the scheduler of each site. If a job script has directives for several
	// schedulers, the result decides which are used. It may be nil.
	Schedulers func() []string
	// System is the GOOS of the local sites. Empty means that of this program.
	System string
	// Remote is set if some site is another machine.
	Remote bool
	// SamePath is set if all workers have the PATH of this process. A missing program is then an
	// error of Resolve.
	SamePath bool
	// SameLogin is set if all pilots inherit the variables and the files of this login, as they do in the queue of
	// a cluster whose login node is this machine.
	SameLogin bool
	// NoProjectMount is set if all sites have mount_project = false.
	NoProjectMount bool
	// Setups has an entry for each site.
	Setups []Setup
	// PackageSites describes each site, so that it gets the right packages.
	PackageSites []software.Site
	// MoreSites is set if sites may be added while the job runs.
	MoreSites bool
	// Sandbox is set if some site requires a sandbox. As with Spec.Sandbox, the project is then not trusted.
	Sandbox bool
	// Self is set if this program can be executed as the helper of a sandbox. The tools of an untrusted project need that.
	Self bool

	// Session is the name of the session in the background, if the job runs in one.
	Session string
	// Sites restricts the job to the named sites of the background session. Empty means all sites.
	Sites []string
	// Size is the size of the session. Its cores and GPUs are the defaults for the job.
	Size sites.Size
	// Running is set if the session's pilots were requested before this job.
	Running bool

	// Data gives access to the files at sites.
	Data Data

	// OwnDirs are Zorilla's state and cache directories. They are never sent to workers.
	OwnDirs []string
	// StateDir is the user's state directory; see [record.OwnLast]. It may be empty.
	StateDir string
	// PlacedDir is the Store of a [project.PlacedList]. If it is empty, a job knows no earlier results.
	PlacedDir string
	// Stdin is read if Spec.Each or Spec.Table is "-". It may be nil.
	Stdin io.Reader
	// Updating is [software.Options.Updating]. It is nil for a plan.
	Updating func(string)
	// Waiting receives a message if git or another tool is slow to answer. It may be nil.
	Waiting func(string)
	// Packages caches the packages of jobs with Spec.Batch. It is needed only for such jobs. It also pins
	// the images of all jobs that share it.
	Packages *PackageCache
}

// hasUsersFiles reports whether all pilots see the files of this login. That includes a local session in the background,
// which has other variables.
func (t Target) hasUsersFiles() bool { return t.SameLogin || !t.Remote }

// withGuests returns the target of a job that may also run at guests, which are other machines.
func (t Target) withGuests() Target {
	t.Remote = true
	t.SamePath = false
	t.SameLogin = false
	t.PackageSites = append(slices.Clip(t.PackageSites), software.Site{Name: wire.AllGuests})
	return t
}

// ErrNoCommand is the error of [Resolve] for a Spec without a command.
var ErrNoCommand = errors.New("no command to run")

// Resolve returns the job that spec describes. All its errors are mistakes of the user. They include
// [ErrNoCommand], [*ScriptError], [*RewriteError], [*SystemError] and [*TrustError].
func Resolve(spec FullSpec, target Target) (*Job, error) {
	if spec.WantsGuests() {
		target = target.withGuests()
	}
	if spec.Earlier != nil && spec.Earlier.DryRun {
		target.Updating = nil
	}

	r := &resolver{spec: spec, target: target}
	if err := r.begin(); err != nil {
		return nil, err
	}

	remark, err := spec.CheckTrust(r.job.Untrusted, r.job.InPlace)
	if err != nil {
		return nil, err
	}
	if remark != "" {
		r.job.Remarks = append(r.job.Remarks, remark)
	}

	if spec.Batch != nil {
		err := r.resolveBatch()
		r.decideGuests()
		r.job.Ranks = ranksPerWorker(r.job, r.calls)
		return r.job, err
	}

	// Each step may use the results of those before it. checkSystem is repeated, so that a job is refused before the
	// slow steps if possible.
	for _, step := range []func() error{
		r.checkSiteForms,
		r.refuseSitePaths,
		r.checkSiteOut,
		r.readScript,
		r.checkSystem,
		r.readImage,
		func() error { return r.values.checkExpansion(&r.spec) },
		r.readSweep,
		r.readCommand,
		r.checkForeign,
		r.checkTypedLinks,
		r.preparePlaceholders,
		r.checkTable,
		r.adoptRanks,
		r.checkNumbers,
		r.decideOnce,
		r.provideJobVariables,
		r.checkSystem,
		r.checkInputs,
		r.checkTypedSiteLinks,
		r.findSiteVersions,
		r.findSiteValues,
		r.trustValues,
		r.typeMatches,
		r.chooseSites,
		r.checkSiteText,
		r.checkSiteSecrets,
		r.findProject,
		func() error { return sendBinds(r.job, r.boundary) },
		r.expandEnv,
		r.applyScript,
		r.checkStdin,
		r.decidePipe,
		r.findPackages,
		r.checkSystem,
		func() error { return r.checkKeptData(target.PackageSites) },
		r.compareImage,
		r.addFallbacks,
		r.findSearchPaths,
		r.checkContainerCalls,
		r.sendReadVariables,
	} {
		if err := step(); err != nil {
			return nil, err
		}
	}

	r.adoptSessionSize()
	r.decideGuests()
	r.job.Ranks = ranksPerWorker(r.job, r.calls)

	if spec.Pool != nil {
		r.resolvePool()
		r.windows.finish(r.job, &r.target)
		return r.job, findSoftware(r)
	}

	if err := cmp.Or(r.checkProgram(), findSoftware(r)); err != nil {
		return nil, err
	}

	r.job.PrefersJobNetwork = prefersJobNetwork(r.job, &r.target, r.read.Sources)
	r.job.Unsent = r.unsentVariables(r.windows.environ())
	r.windows.finish(r.job, &r.target)
	r.job.Warnings = slices.Concat(r.command.Notes, r.job.Warnings)
	if r.script != nil {
		r.job.Warnings = append(r.job.Warnings, r.script.warnings...)
	}
	return r.job, nil
}

// A resolver is the state of one call of [Resolve]. It never changes the slices of the Spec.
type resolver struct {
	spec   FullSpec
	target Target

	boundary project.Boundary // zero if the project is trusted
	values   valueReader
	windows  *translator

	job     *Job
	script  *scriptFile    // nil unless the command is a job script
	image   software.Image // zero unless the workers run in an image
	command *command.Command
	calls   command.Calls // the commands that the job may run, with the paths of this machine

	imageOfScript bool // a job script has chosen the image, and not the user

	usesProjectPath bool // see [resolver.findInProgram]

	redirected []string       // the result of [command.Command.Redirected]
	read       literals.Paths // the paths and variables in the started program; only Stdin is set for a job without a project

	named *tasks.Sweep // the tasks that the flags name now; nil if they were not read
}

// begin creates the job from the fields of the Spec that need no interpretation.
func (r *resolver) begin() error {
	spec := &r.spec
	if spec.Name != "" {
		if err := CheckName(spec.Name); err != nil {
			return err
		}
	}

	spec.Binds = splitBinds(spec.Binds)
	if err := spec.pinLast(r.target.StateDir); err != nil {
		return err
	}
	typed := *spec // a rerun converts the request again
	if onWindows {
		dir, err := filepath.Abs(spec.Dir)
		if err != nil {
			return err
		}
		r.windows = newTranslator(dir, r.target.Remote)
	}
	if err := cmp.Or(r.windows.checkEnv(spec.Env), r.windows.spec(&spec.Spec)); err != nil {
		return err
	}

	r.job = &Job{
		Resources:     spec.Resources,
		WorkerOptions: spec.WorkerOptions,
		JobOptions:    spec.JobOptions,
		Umask:         spec.Umask,
		Dir:           spec.Dir,
		Runtime:       spec.Runtime,
		Workers:       cmp.Or(spec.Workers, 1),
		Min:           spec.Min,
		Retries:       count(spec.Retries),
		Inputs:        slices.Clone(spec.Inputs),
		Stdin:         spec.Stdin,
		TimeZone:      loginenv.TimeZone(os.Getenv),
		Out:           spec.Out,
		Sites:         r.target.Sites,
		SiteValues:    spec.siteOrigins(),
	}
	locale := loginenv.UserLocale(os.Getenv)
	r.job.Locale = locale.Name
	r.job.LocaleCategories = locale.Categories
	r.job.GPUs = count(spec.GPUs)
	r.job.ReversePorts = slices.Compact(slices.Sorted(slices.Values(spec.ReversePorts)))
	if spec.Dir != "" {
		dir, err := filepath.Abs(spec.Dir)
		if err != nil {
			return err
		}
		r.job.Dir = dir
	}

	if spec.Out != "" && sameFile(r.job.Path(spec.Out), r.job.Path(".")) {
		r.job.Out = ""
		r.job.InPlace = true
	}

	r.job.PlacedList = r.placedList()
	if err := r.job.PlacedList.Check(); err != nil {
		return err
	}
	r.job.Untrusted = spec.Sandbox || r.target.Sandbox
	r.job.Secrets = r.newSecrets()
	if r.job.Untrusted {
		r.boundary = sandboxBoundary(spec, r.job.Dir)
		r.boundary.Self = r.target.Self
		r.job.Boundary = r.boundary
	}
	r.values = valueReader{dir: r.job.Dir, stdin: r.target.Stdin, boundary: r.boundary, data: r.target.Data}
	return r.job.adopt(typed, r.target.Machines)
}

// adopt copies to the job the parts of a request that describe the run rather than its program.
func (j *Job) adopt(spec FullSpec, machines Machines) (err error) {
	j.Guests = spec.WantsGuests()
	j.TrustGuests = spec.TrustGuests
	j.RunName = cmp.Or(spec.Name, j.RunName)
	j.OnEnd = spec.OnEnd
	j.HasOnEnd = spec.OnEnd != "" || (spec.Earlier != nil && spec.Earlier.HasOnEnd)
	j.CommandLine = spec.CommandLine
	if j.CommandLine == nil {
		j.CommandLine = spec.Command
	}

	if spec.Batch != nil {
		return nil // do not keep the request of an sbatch job: it is never saved, and there may be very many such jobs
	}
	// OnEnd and CommandLine may contain secrets. OnEnd is stored separately, and CommandLine is stored
	// only in masked form.
	spec.OnEnd = ""
	spec.CommandLine = nil
	spec.Earlier = nil

	if spec.Dir, err = filepath.Abs(spec.Dir); err != nil {
		return err
	}
	if machines.Dir, err = filepath.Abs(machines.Dir); err != nil {
		return err
	}
	j.Request = Request{Spec: spec, Machines: machines}
	return nil
}

// Restore completes a job that was saved by one launcher, so that another launcher can take it over.
// Use it instead of [Resolve], which could fail or return a different job if the user has edited files
// since. Spec.Earlier must be set.
func (j *Job) Restore(spec FullSpec, target Target) error {
	j.Dir = spec.Dir
	if spec.Earlier.Sweep != nil {
		j.continueSweep(&spec)
	} else {
		j.continueRun(spec.Earlier)
	}
	r := &resolver{spec: spec, target: target, job: j}
	r.adoptSessionSize()

	hasOnEnd := j.HasOnEnd
	err := j.adopt(spec, target.Machines)
	j.HasOnEnd = j.HasOnEnd || hasOnEnd
	j.Guests = j.Guests && j.refusalOfGuests() == nil
	return err
}

// checkNumbers checks that the job's counts, such as workers and cores, are in range, and parses its
// --on-failure policy.
func (r *resolver) checkNumbers() error {
	j := r.job
	var errs []error
	if j.Sweep == nil {
		errs = append(errs, CheckWorkers(j.Workers))
	}
	errs = append(errs, CheckCores(cmp.Or(j.Cores, 1)), gpusOf(j.Resources).check())
	errs = append(errs, checkGPUModel(j.GPUModel, &r.spec, &r.target), checkMemoryRange(j))
	if j.Min != 0 {
		errs = append(errs, CheckMin(j.Min, j.Workers))
	}
	errs = append(errs, CheckRetries(j.Retries), CheckReversePorts(j.ReversePorts))
	if err := cmp.Or(errs...); err != nil {
		return err
	}

	policy, err := job.ParseFailurePolicy(string(cmp.Or(j.OnFailure, job.Replace)))
	if err != nil {
		return fmt.Errorf("--on-failure %w", err)
	}
	j.OnFailure = policy
	return nil
}

// CheckReversePorts returns an error if ports has more distinct ports than a job can share.
func CheckReversePorts(ports []uint16) error {
	if n := len(slices.Compact(slices.Sorted(slices.Values(ports)))); n > wire.MaxReversePorts {
		return fmt.Errorf("--share has %d ports, but the limit is %d", n, wire.MaxReversePorts)
	}
	return nil
}

// hasGPUs reports whether the workers get GPUs, by the job's own request or that of its session.
func (r *resolver) hasGPUs() bool { return r.job.GPUs > 0 || r.target.Size.GPUs > 0 }

// findPackages finds the packages that the command needs.
func (r *resolver) findPackages() (err error) {
	j := r.job
	query := software.Options{
		Command:   append([]string{j.App}, j.Args...),
		Calls:     r.calls,
		Typed:     j.Name,
		Dir:       j.Request.Spec.Dir,
		Choice:    r.spec.Packages,
		With:      r.spec.With,
		GPUs:      r.hasGPUs(),
		Build:     r.spec.Build,
		Variables: variableNames(j.Env),
		Sites:     r.target.PackageSites,
		MoreSites: r.target.MoreSites,
	}

	if j.Project != nil {
		query.Root = j.Project.Root
		query.Dir = filepath.Join(j.Project.Root, filepath.FromSlash(j.Project.Dir))
	}
	query.RootNotSent = j.Project == nil || !j.Project.Files.SendsAll()
	query.JuliaProject = valueOf(j.Env, "JULIA_PROJECT")

	if err := r.useImage(&query); err != nil {
		return err
	}
	if err := r.distrust(&query); err != nil {
		return err
	}

	j.PackagesFrom = query
	query.Updating = r.target.Updating
	query.Waiting = r.target.Waiting
	query.Warn = func(text string) { j.Warnings = append(j.Warnings, text) }
	query.Remark = func(text string) { j.Remarks = append(j.Remarks, text) }
	if j.Packages, err = software.Find(query); err != nil {
		return fmt.Errorf("packages: %w", err)
	}

	if j.Project != nil {
		// Exclude the archives from the project's files, because they are sent with the packages.
		for _, archive := range j.Packages.Archives() {
			j.Project.Args.AddPerTask(archive)
		}
		j.Project.Files.Require(j.Packages.Required())
	}
	return nil
}

// adoptSessionSize gives the job the cores and GPUs of the session, unless it has its own.
func (r *resolver) adoptSessionSize() {
	j := r.job
	target := &r.target
	remark := "running in session " + target.Session
	if n := len(target.Sites); n > 0 {
		remark += fmt.Sprintf(", only at %s %s", format.Plural(n, "site"), strings.Join(target.Sites, ", "))
	}
	if j.directives() == nil && r.spec.Cores == 0 && target.Size.Cores > 0 {
		j.Cores = target.Size.Cores
		remark += fmt.Sprintf(", with its --cores %d", j.Cores)
	}
	if j.directives() == nil && r.spec.GPUs == 0 && target.Size.GPUs > 0 {
		j.GPUs = target.Size.GPUs
		j.PerGPU = target.Size.PerGPU
		remark += fmt.Sprintf(", with its --gpus %v", gpusOf(target.Size.Resources))
	}

	if target.Session != "" && !j.Unlisted {
		j.Remarks = append(j.Remarks, hint.Add(remark, "add --new to use other machines"))
	}
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

func sameFile(a, b string) bool {
	x, errA := os.Stat(a)
	y, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(x, y)
}

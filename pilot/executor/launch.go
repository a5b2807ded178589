package executor

import (
	"context"
	"fmt"
	"io/fs"
	"path/filepath"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/compat/batchjob"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/replica"
)

// workerSettings holds the configuration that all processes of a worker share, such as its directory and packages. The
// pipeline's stages fill it in, and it is fixed once the worker has started. Functions that only read it receive it by
// value. That copy is shallow, so every task uses the same directory and workspace.
type workerSettings struct {
	program  *wire.Program // shared with other workers, so a stage may replace the pointer but must not modify the Program
	reviews  []review
	discards *discards // set by a review; nil if no file can be discarded

	// The following fields are the results of pipeline stages. Each is zero if the job does not use the
	// feature.
	gpus        []int // indexes into Config.GPUs
	dir         *process.WorkDir
	isCommonDir bool           // other hosts write to dir too
	root        string         // path of the job's directory as the worker's commands see it
	binds       []mountns.Bind // the mounts of --bind
	cover       *cover         // nil unless the mount at the project's path covers a directory of the host
	home        *home
	layers      []layer // the packages, in the order of activation
	inputs      *jobInputs
	markers     []*purgeMarker // of the inputs, except for the own inputs of tasks
	lower       *staging.Lower // nil without overlayfs
	space       *staging.Workspace
	peers       *peers
	tempDir     string // path of the directory for temporary files as the worker's commands see it
	temporary   staging.Temporary
	jobDirs     jobDirs
	fixedHeap   bool // more memory would not make Java's heap larger
	entrypoint  *entrypoint
	script      *batchjob.Allocation
	once        *once
}

// A review returns warnings when a worker or one of its tasks has exited. For a worker, stderr is nil, because its
// output has already been sent.
type review func(exit wire.Exit, stderr *taskStream) []string

// A launch is the state of one process: that of a worker, a task or a shell. The stages of the pipeline fill it in.
// It holds only what one stage passes to another; all other state stays inside its stage.
type launch struct {
	enclosure

	spec       process.Spec
	openStdin  func(context.Context, *process.Spec) error // sets Stdin before each start; nil means no input
	lostInputs *purgeMarker                               // set if a purge has taken inputs of the process
	exitHooks  []func(*outcome)                           // functions to run when the worker has exited; see onExit
	hostPaths  hostPaths                                  // the paths in the arguments that may belong to the host; see expandArgs
	follower   *replica.Follower                          // nil without checkpoints and live files
	warnings   []string                                   // added to the result of the worker, or of each task
	dataMounts wire.Mounts                                // the mounts that protect data at the site
	unfinished []string                                   // see [process.Exit]

	// The following fields are measurements; see startClock and addUsage.
	began time.Time
	usage wire.Usage
}

// An outcome is the result of a worker whose process has exited.
type outcome struct {
	wire.Result
	ended time.Time
	ran   time.Duration
}

// onExit registers a function that runs as soon as a worker has exited, before its files are
// collected. The function may change the outcome. Unlike undo functions, hooks run in the order
// of the stages, and do not run after a failed start.
func (l *launch) onExit(hook func(*outcome)) {
	l.exitHooks = append(l.exitHooks, hook)
}

func (l *launch) runExitHooks(o *outcome) {
	for _, hook := range l.exitHooks {
		hook(o)
	}
}

// start starts the process of a prepared launch, inside its namespaces, mounts and filters.
// It may be called again when the process has exited.
func (l *launch) start(ctx context.Context, w workerSettings) (*process.Process, error) {
	spec := l.spec
	if w.entrypoint != nil {
		spec.Argv = w.entrypoint.command(spec.Argv)
		spec.Program = ""
	}
	if !l.entry.Empty() && !l.plan.Root.IsImage() {
		// If the helper of package enter failed to start the program, that would look like a failure of
		// the program itself.
		if err := checkStartable(w, l, spec.Argv[0], slices.Concat(spec.Common, spec.Env)); err != nil {
			return nil, err
		}
	}

	if l.openStdin != nil {
		opened := spec // a separate copy, so that spec escapes to the heap only for processes with standard input
		if err := l.openStdin(ctx, &opened); err != nil {
			return nil, err
		}
		defer opened.Stdin.Close()
		spec = opened
	}

	return l.startProcess(ctx, spec)
}

// checkStartable is [process.Startable] for a launch. A program outside the sandbox does not exist.
func checkStartable(w workerSettings, l *launch, name string, env []string) error {
	dir := l.startDir(w)
	program, err := process.Find(name, dir, env)
	if !filepath.IsAbs(program) {
		program = filepath.Join(dir, program)
	}
	if l.plan.IsSandboxed() && (err != nil || !l.canRun(program)) {
		return fmt.Errorf("start %s: %w", name, fs.ErrNotExist)
	}
	return process.Startable(name, dir, env)
}

// review returns the warnings about a process of the job's program that has exited.
func (w workerSettings) review(exit wire.Exit, stderr *taskStream) (warnings []string) {
	for _, review := range w.reviews {
		for _, text := range review(exit, stderr) {
			warnings = append(warnings, wire.Text(text))
		}
	}
	return warnings
}

// usedMounts returns the mounts that the launcher reports to the user.
func (l *launch) usedMounts(w workerSettings) wire.Mounts {
	if w.dir.HasOverlayfs() {
		return l.dataMounts | wire.MountOverlayfs
	}
	return l.dataMounts
}

// addUsage adds the CPU time and memory of an exited process to those of the launch.
func (l *launch) addUsage(e process.Exit) {
	l.usage.CPU += e.CPU
	l.usage.Memory = max(l.usage.Memory, e.Memory)
}

// warn adds a warning for the user to the launch's results.
func (l *launch) warn(text string) { l.warnings = append(l.warnings, wire.Text(text)) }

// startDir returns the absolute path of the directory in which the process starts.
func (l *launch) startDir(w workerSettings) string {
	return filepath.Join(w.dir.Path(), filepath.FromSlash(l.spec.Dir))
}

// submitted returns the details of a job that was submitted with zorilla's sbatch, and nil for other jobs.
func (w workerSettings) submitted() *wire.Submitted {
	if s := w.program.Script; s != nil {
		return s.Submitted
	}
	return nil
}

// An unfitError is a failure to prepare a worker that would recur for every worker of the job on this
// pilot, or on this site.
type unfitError struct {
	error
	where wire.Unfit
}

func (e unfitError) Unwrap() error { return e.error }

// unfit marks err as a failure that would recur on this pilot. It returns the error of a lost connection unchanged.
func unfit(err error) error {
	if isLostConnection(err) {
		return err
	}
	return unfitError{err, wire.UnfitPilot}
}

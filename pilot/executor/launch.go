package executor

import (
	"context"
	"path/filepath"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/compat/batchjob"
	"github.com/zorilla-grid/zorilla/pilot/enter"
	"github.com/zorilla-grid/zorilla/pilot/network"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/replica"
)

// A launch describes a process that is about to start. The stages of the pipeline fill it in.
// It holds only what one stage passes to another; all other state stays inside its stage.
type launch struct {
	kind    launchKind
	x       *Executor
	attempt *attempt
	program *wire.Program // shared with other workers, so a stage may replace the pointer but must not modify the Program
	task    task          // the sweep task to run; set only for kindTask

	// The following fields describe the process to start.
	spec      process.Spec
	entry     enter.Spec
	engine    *hostEngine                                // runs the program with the host's container engine; may be nil
	machine   *machine                                   // runs the program in a virtual machine; may be nil
	openStdin func(context.Context, *process.Spec) error // sets Stdin before each start; nil means no input
	exitHooks []func(*outcome)                           // functions to run when the worker has exited; see onExit

	// The following fields are the results of pipeline stages. Each is zero if the job does not use the
	// feature.
	gpus     []int // indexes into Config.GPUs
	dir      *process.WorkDir
	root     string // path of the job's directory as the worker's commands see it
	sandbox  wire.Sandbox
	image    *jobImage
	imageEnv []string // the variables that the container image sets
	warnings []string // added to the result of the worker, or of each task
	layers   []layer  // the packages, in the order of activation
	baseline *staging.Baseline
	follower *replica.Follower
	peers    *peers
	network  *network.Worker
	began    time.Time
	tempDir  string
	script   *batchjob.Allocation
	once     *once
	slot     *taskSlot

	hostPaths hostPaths // the paths in the arguments that may belong to the host; see expandArgs

	// The following fields are the measurements of the processes that have exited; see addUsage.
	cpu        time.Duration
	peakMemory int64 // bytes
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
func (l *launch) start(ctx context.Context) (*process.Process, error) {
	spec := l.spec
	if !l.entry.Empty() && l.image == nil {
		// If the helper of package enter failed to start the program, that would look like a failure of
		// the program itself.
		if err := l.checkStartable(spec.Argv[0], slices.Concat(spec.Common, spec.Env)); err != nil {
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
	return l.startInside(ctx, spec)
}

// startInside starts a process inside the launch's namespaces, mounts, filters and image. Every process that runs
// code of the job or of its packages must start this way, and its exit must be awaited with [launch.wait].
func (l *launch) startInside(ctx context.Context, spec process.Spec) (*process.Process, error) {
	l.observeStart(spec.Argv)
	if l.machine != nil {
		return l.machine.start(ctx, l, spec)
	}
	if l.engine != nil {
		spec.Argv = l.engine.command(spec.Argv, l.entry.Mounts)
		spec.Program = ""
	}
	l.entry.Apply(&spec)
	spec.LowPriority = spec.LowPriority || l.entry.Limits.Idle
	p, err := l.x.supervisor.Start(ctx, spec)
	if err == nil {
		l.x.watchdog.track(spec.Slot, p)
	}
	return p, err
}

// wait waits until a process of [launch.startInside] has exited, and its files are on this host.
func (l *launch) wait(p *process.Process) process.Exit {
	if l.machine != nil {
		return l.machine.wait(l, p)
	}
	return p.Exit()
}

// addUsage adds the CPU time and memory of an exited process to those of the launch.
func (l *launch) addUsage(e process.Exit) {
	if l.engine != nil && l.engine.HasDaemon() {
		return // the figures are those of the engine's client
	}
	l.cpu += e.CPU
	l.peakMemory = max(l.peakMemory, e.Memory)
}

// warn adds a warning for the user to the launch's results.
func (l *launch) warn(text string) { l.warnings = append(l.warnings, wire.Text(text)) }

// startDir returns the absolute path of the directory in which the process starts.
func (l *launch) startDir() string {
	return filepath.Join(l.dir.Path(), filepath.FromSlash(l.spec.Dir))
}

// submitted returns the details of a job that was submitted with zorilla's sbatch, and nil for other jobs.
func (l *launch) submitted() *wire.Submitted {
	if s := l.program.Script; s != nil {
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

// unfit marks err as a failure that would recur on this pilot.
func unfit(err error) error { return unfitError{err, wire.UnfitPilot} }

package executor

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/compat/batchjob"
	"github.com/zorilla-grid/zorilla/pilot/host/loginenv"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/glob"
)

// taskVariables are the names of the variables that identify a task.
var taskVariables = append([]string{"ZORILLA_TASK", "ZORILLA_RANK", "ZORILLA_SIZE", "ZORILLA_ATTEMPT"}, batchjob.IndexVariables...)

// A taskSlot holds the state that a sweep's worker reuses for each task, such as the working directory.
type taskSlot struct {
	globs   glob.List  // of --return
	temps   []taskTemp // the directories that are empty before each task
	jobDirs []string   // the variables for which each task gets a subdirectory, as K=V
	outputs *taskOutputs

	// starting is the context for starting a task's process. It ends startWait after the worker is killed. A process
	// is running before its start is confirmed, and would otherwise be killed without its grace period.
	starting context.Context
}

// startWait is how long a killed worker waits for a process that is being started.
const startWait = 5 * time.Second

// A taskLaunch is the state of one task. The stages of [prepareTask] fill it in.
type taskLaunch struct {
	launch
	task   task
	number uint32    // the task's number, as the user sees it
	slot   *taskSlot // passes from one task to the next

	needsLauncher bool      // see [wire.TaskEnd.NeedsLauncher]
	exitedAt      time.Time // see [taskResult]
}

// newTaskLaunch returns the launch of a task. It starts with the enclosure, command, input and warnings of its worker.
func newTaskLaunch(worker *launch, slot *taskSlot, k task) taskLaunch {
	l := taskLaunch{task: k, slot: slot}
	l.enclosure = worker.enclosure
	l.kind = kindTask
	l.spec = worker.spec
	l.openStdin = worker.openStdin
	l.warnings = slices.Clip(worker.warnings)
	l.dataMounts = worker.dataMounts
	return l
}

// openTaskSlot does the work that all tasks of a worker have in common, so that a task only adds
// its own arguments, variables and files.
func openTaskSlot(w workerSettings, l *launch) (*taskSlot, error) {
	t := l.attempt
	p := w.program
	globs, err := glob.ParseList(p.Outputs)
	if err != nil {
		return nil, err
	}

	bundles := t.tasks.results
	if err := bundles.ready(); err != nil {
		return nil, err
	}

	umask := disk.Umask(p.Umask)
	slot := &taskSlot{
		globs:   globs,
		temps:   []taskTemp{{path: l.temp}},
		outputs: newTaskOutputs(filepath.Join(bundles.dir, "of-"+l.spec.ID), umask),
	}
	if w.jobDirs.temp != "" {
		slot.temps = append(slot.temps, taskTemp{path: w.jobDirs.temp})
	}
	for _, kv := range w.jobDirs.perTask {
		if slices.Contains(l.spec.Env, kv) { // the job may have replaced the value
			slot.jobDirs = append(slot.jobDirs, kv)
		}
	}

	l.spec.Common = slices.DeleteFunc(l.spec.Env, func(kv string) bool {
		name, _, _ := strings.Cut(kv, "=")
		return slices.Contains(taskVariables, name) || slices.Contains(slot.jobDirs, kv)
	})
	l.spec.Env = nil

	// Ignore the error: each task reports a missing program.
	l.spec.Program, _ = process.Find(l.spec.Argv[0], l.startDir(w), l.spec.Common)
	return slot, nil
}

// runTasks runs one task after another, until the worker is killed or its job has more workers than its
// limit on this pilot. An error means that the worker cannot run further tasks.
func (a *attempt) runTasks(ctx context.Context, w workerSettings, worker *launch) (wire.Result, error) {
	slot, err := openTaskSlot(w, worker)
	if err != nil {
		return wire.Result{}, err
	}
	defer a.discardTaskOutput(slot)

	starting, cancelStart := context.WithCancel(a.ctx)
	defer cancelStart()
	defer context.AfterFunc(ctx, func() { time.AfterFunc(startWait, cancelStart) })()
	slot.starting = starting

	a.started(w, worker, os.Getpid())
	defer a.tasks.leave(a.start.Key)

	l := new(taskLaunch) // reused, to save an allocation for each task
	for {
		next, err := a.tasks.next(ctx, a.start.Key)
		if err != nil {
			a.tasks.results.flush() // report the last results now: a job that is being stopped waits for them only briefly
			o := outcome{Result: wire.Result{Exit: wire.Exit{Reason: wire.ExitKilled}}}
			if errors.Is(err, errOverQuota) {
				o.Exit.Why = wire.ReasonOf(err)
			}
			worker.runExitHooks(&o)
			o.Mounts = worker.usedMounts(w) | l.dataMounts
			return o.Result, nil
		}

		*l = newTaskLaunch(worker, slot, next)
		end := wire.TaskEnd{Start: a.x.Agent.System().Now().Elapsed()}
		began := time.Now()
		mark := a.tasks.results.backlog.mark()
		exit, runErr := a.runTask(ctx, w, l)
		end.Took = time.Since(began)
		a.tasks.ran(end.Took)

		var lost error
		end.Exit, lost = classifyTask(ctx, w, l, exit, runErr, mark)
		end.Saved = l.follower.Saved()
		end.Usage = l.usage
		end.Mounts = l.usedMounts(w)
		end.NeedsLauncher = l.needsLauncher
		a.awaitInventory()

		if lost != nil {
			a.discardTaskOutput(slot)
			a.tasks.ended(l.task, end, taskResult{})
			return wire.Result{Exit: wire.Exit{Reason: wire.ExitLost, Why: wire.ReasonOf(lost)}}, nil
		}
		if err := a.finishTask(ctx, w, l, end, runErr); err != nil {
			return wire.Result{}, err
		}
		if err := worker.driver.failure(); err != nil { // the worker's replacement gets a new driver
			return wire.Result{}, err
		}
	}
}

// A taskFailure is an error in preparing a task that ends only that task. After any other error the worker
// stops.
type taskFailure struct{ exit wire.Exit }

func (f taskFailure) Error() string { return "task failed: " + f.exit.Reason.String() }

func stagingFailure(err error) error {
	return taskFailure{wire.Exit{Reason: wire.ExitStagingFailed, Why: whyNotPrepared(err)}}
}

// whyNotPrepared returns the reason for an error in preparing a worker or task.
func whyNotPrepared(err error) wire.Reason {
	why := wire.ReasonOf(err)
	full := errors.Is(disk.Error(err), disk.ErrFull) || errors.Is(err, errDiskFull)
	if full && why.Code == wire.ReasonError {
		why.Code = wire.ReasonNoSpace
	}
	return why
}

// runTask prepares and runs one task. An error means that the worker cannot run further tasks.
func (a *attempt) runTask(ctx context.Context, w workerSettings, l *taskLaunch) (wire.Exit, error) {
	undo, err := prepareTask(ctx, w, l)
	if failure, ok := errors.AsType[taskFailure](err); ok {
		return failure.exit, nil
	}
	if err != nil {
		return wire.Exit{}, err
	}
	defer undo.run()

	if l.follower == nil {
		return a.runTaskProgram(ctx, w, l)
	}

	began := time.Now()
	exit, err := a.runTaskProgram(ctx, w, l)
	if preemption := a.x.Preemption; preemption != nil && len(w.program.Checkpoint) > 0 {
		exit = preemption.classifyEarly(a.ctx, exit, time.Since(began), l.follower.Resumed())
	}

	stopped := a.killer.mayHaveStopped(l.exitedAt) || exit.Reason == wire.ExitDrained || exit.Reason == wire.ExitLimit
	stopped = stopped || exit.Cancelled()
	l.follower.End(stopped && err == nil, exit)
	l.follower.Finish(a.ctx, stopped || !exit.OK())
	return exit, err
}

// runTaskProgram runs a task's program, and runs it again while it is a job script that requeues itself.
func (a *attempt) runTaskProgram(ctx context.Context, w workerSettings, l *taskLaunch) (wire.Exit, error) {
	a.tasks.running.add(l)
	defer a.tasks.running.remove(l.slot.outputs)
	env := slices.Clip(l.spec.Env)
	for restarts := 1; ; restarts++ {
		exit, err := a.runTaskProcess(ctx, w, l)
		l.exitedAt = time.Now()
		if !w.script.Requeued() || err != nil || exit.Reason != wire.ExitProgram {
			l.warnings = slices.Concat(l.warnings, l.hostPaths.warnings(exit.OK()), w.review(exit, &l.slot.outputs.stderr))
			return exit, err
		}
		l.spec.Env = append(env, batchjob.RestartsVariable+"="+strconv.Itoa(restarts))
	}
}

// runTaskProcess starts a task's process and waits until it exits or exceeds its wall time.
func (a *attempt) runTaskProcess(ctx context.Context, w workerSettings, l *taskLaunch) (wire.Exit, error) {
	if ctx.Err() != nil {
		return wire.Exit{Reason: wire.ExitDrained}, nil
	}
	cancelled := &a.tasks.cancelled
	if cancelled.has(l.task.index) {
		return cancelledExit, nil
	}
	proc, err := l.start(l.slot.starting, w)
	if err != nil {
		return wire.Exit{Reason: wire.ExitStartFailed, Why: wire.ReasonOf(err)}, l.driver.failure()
	}
	a.killer.track(proc)
	cancelled.track(proc, l.task.index)
	defer cancelled.untrack(proc)

	var timedOut atomic.Bool
	if limit := w.program.Walltime; limit > 0 {
		timer := time.AfterFunc(limit, func() {
			timedOut.Store(!a.killer.wasKilled()) // the first cause counts
			proc.Kill(wire.GracePeriod)
		})
		defer timer.Stop()
	}

	end := l.wait(proc)
	l.addUsage(end)
	l.unfinished = end.Unfinished
	if end.Left > 0 {
		return wire.Exit{}, errors.New("cannot kill the processes that a task left running")
	}

	exit := exitWithin(w.program, end)
	if err := l.checkInstructions(w, exit); err != nil {
		return wire.Exit{}, err
	}
	if timedOut.Load() && end.Killed {
		exit.Reason = wire.ExitLimit
		exit.Why = wire.Reason{Code: wire.ReasonOverTime}
	}
	if end.Killed && cancelled.has(l.task.index) {
		exit.Reason = wire.ExitKilled
		exit.Why = cancelledExit.Why
	}
	return exit, nil
}

// finishTask resets the worker's directory after a task, and adds the task's exit and results to the
// current result bundle. runErr is the error of runTask. An error means that the worker cannot run further
// tasks.
func (a *attempt) finishTask(ctx context.Context, w workerSettings, l *taskLaunch, end wire.TaskEnd, runErr error) error {
	if err := a.x.Dir.Check(); err != nil {
		return err // the pilot stops, and the task runs again
	}

	files, err := l.resetSlot(ctx, w, end.Exit)
	err = errors.Join(runErr, err)
	end.Exit = l.checkWriters(w.program, end.Exit, files)
	end.Exit = w.discards.check(w.program, end.Exit)
	end.Exit = checkSubmissions(w.script, end.Exit)
	if a.killer.mayHaveStopped(l.exitedAt) {
		end.Exit = classifyKilled(end.Exit, a.killer.killedFor())
	}
	drained := end.Exit.Reason == wire.ExitDrained

	if err == nil && !drained {
		if end.Exit.Deferred(w.program.Memory, w.program.MaxMemory) {
			end.Exit.Code = 0
			end.Exit.Signal = 0
		}
		var result taskResult
		result, err = l.slot.outputs.take(l.task, files)
		if err == nil {
			result.siteOut = w.program.SiteOut
			result.number = l.number
			result.exitedAt = l.exitedAt
			result.warnings = slices.Concat(result.warnings, w.script.Refusals(), l.warnings, a.x.Environment.warnings)
			a.tasks.ended(l.task, end, result)
			return nil
		}
	}

	switch {
	case !drained:
		end.Exit = wire.Exit{Reason: wire.ExitLost, Why: wire.ReasonOf(err)}
	case end.Exit.Cancelled():
		end.Exit = cancelledExit
	default:
		end.Exit = wire.Exit{Reason: wire.ExitDrained}
	}
	a.discardTaskOutput(l.slot)
	a.tasks.ended(l.task, end, taskResult{})
	return err
}

func (a *attempt) discardTaskOutput(slot *taskSlot) {
	if err := slot.outputs.discard(); err != nil {
		a.log.Warn("cannot remove task output", "error", err)
	}
}

// resetSlot moves the files that a task has written to its results, and restores the directory for
// the next task. It does so even if ctx has ended.
func (l *taskLaunch) resetSlot(ctx context.Context, w workerSettings, exit wire.Exit) (staging.Moved, error) {
	slot := l.slot
	selection := staging.Selection{
		Globs:            slot.globs,
		KeepUnmatched:    exit.OK(),
		LinkedTaskInputs: w.program.SiteOut != nil,
		InPlace:          w.program.InPlace,
		Temp:             w.temporary,
		Unfinished:       l.unfinishedFiles(w),
	}
	selection.Temp.Clear = func() error {
		err := w.home.reset()
		for i := range slot.temps {
			err = errors.Join(err, slot.temps[i].clear())
		}
		if err != nil {
			return fmt.Errorf("empty the directory for temporary files: %w", err)
		}
		return nil
	}

	moved, err := w.space.Reset(context.WithoutCancel(ctx), slot.outputs.dir, selection)
	opensFiles := w.program.Stdin != "" || len(w.binds) > 0 // in the stages of the next task
	if err == nil && opensFiles {
		err = w.dir.Chdir(staging.ProjectDir)
	}
	return moved, err
}

// captureTaskOutput directs a task's stdout and stderr to the slot's buffers.
func captureTaskOutput(_ context.Context, _ workerSettings, l *taskLaunch) (func(), error) {
	outputs := l.slot.outputs
	l.spec.Stdout = &outputs.stdout
	l.spec.Stderr = &outputs.stderr
	return nil, outputs.open()
}

// addTaskInputs puts a task's own input files into the directory. resetSlot removes them.
func addTaskInputs(ctx context.Context, w workerSettings, l *taskLaunch) (func(), error) {
	inputs := l.task.inputs
	if inputs == nil {
		return nil, nil
	}
	err := inputs.addTo(ctx, l.task.index, w.space)
	if errors.Is(err, errPurged) {
		l.lostInputs = inputs.marker
		return nil, taskFailure{inputs.marker.taskExit()}
	}
	if reason, ok := errors.AsType[refusal](err); ok {
		return nil, reason.failure()
	}
	if errors.Is(err, errNewPrimary) { // that node assigns the task again; see TestAttachDuringTaskDownload
		return nil, taskFailure{wire.Exit{Reason: wire.ExitDrained}}
	}
	if err != nil {
		return nil, stagingFailure(err)
	}
	return func() { l.checkOwnInputs(inputs.marker) }, nil
}

// checkOwnInputs records whether a purge has taken some of the task's own inputs.
func (l *taskLaunch) checkOwnInputs(m *purgeMarker) {
	if m.isGone() {
		l.lostInputs = m
	}
}

// buildTaskCommand adds a task's arguments and variables to the command of its worker.
func buildTaskCommand(ctx context.Context, w workerSettings, l *taskLaunch) (func(), error) {
	p := w.program
	spec := &l.spec
	table := l.attempt.tasks.table
	row, err := table.Task(int(l.task.index))
	if err != nil {
		return nil, err
	}

	argv := expandArgs(w, &l.launch, row.Argv(p.Argv))
	hasOwnLine := p.ShellLine && len(p.Argv) > lineArg && argv[lineArg] != p.Argv[lineArg]
	if hasOwnLine && p.Argv[0] == "bash" {
		argv[lineArg] = loginenv.WithFunctions(argv[lineArg])
	}
	if argv[0] == p.Argv[0] {
		prefix := len(spec.Argv) - len(p.Argv) + 1 // the program, and what its runtime puts before it
		spec.Argv = append(slices.Clip(spec.Argv[:prefix]), argv[1:]...)
	} else {
		_, command, err := l.resolve(ctx, w, argv)
		if err != nil {
			return nil, err
		}
		spec.Argv = command.Argv
		spec.Program = ""
	}

	l.number = uint32(row.Number)
	number := strconv.FormatUint(row.Number, 10)
	index := strconv.FormatUint(uint64(l.task.index), 10)
	attempt := strconv.FormatUint(uint64(l.task.attempt), 10)
	spec.Env = make([]string, 0, len(taskVariables))
	for i, value := range []string{number, index, strconv.Itoa(table.Len()), attempt} {
		spec.Env = append(spec.Env, taskVariables[i]+"="+value)
	}
	for _, name := range batchjob.IndexVariables {
		spec.Env = append(spec.Env, name+"="+number)
	}
	ownDirs, removeEmpty := makeParts(l.slot.jobDirs, "zorilla-"+number+"-")
	spec.Env = append(spec.Env, ownDirs...)

	if len(row.Env) > 0 { // the task's variables override all others, including PATH
		spec.Env = mergeEnv(spec.Common, spec.Env, row.Env)
		spec.Common = nil
		spec.Program = ""
	}
	return removeEmpty, nil
}

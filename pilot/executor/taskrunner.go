package executor

import (
	"bytes"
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
	"github.com/zorilla-grid/zorilla/pilot/host/clock"
	"github.com/zorilla-grid/zorilla/pilot/host/loginenv"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/glob"
)

// taskVariables are the names of the variables that identify a task.
var taskVariables = []string{"ZORILLA_TASK", "SLURM_ARRAY_TASK_ID", "SGE_TASK_ID", "PBS_ARRAY_INDEX", "ZORILLA_RANK", "ZORILLA_SIZE", "ZORILLA_ATTEMPT"}

// A taskSlot holds the state that a sweep's worker reuses for each task, such as the working directory.
type taskSlot struct {
	globs   glob.List // of --return
	temp    taskTemp
	outputs *taskOutputs
	number  uint32 // of the current task
}

// openTaskSlot does the work that all tasks of a worker have in common, so that a task only adds
// its own arguments, variables and files.
func openTaskSlot(_ context.Context, l *launch) (func(), error) {
	t, p := l.attempt, l.program
	globs, err := glob.ParseList(p.Outputs)
	if err != nil {
		return nil, err
	}

	bundles := t.tasks.results
	if err := bundles.ready(); err != nil {
		return nil, err
	}

	umask := disk.Umask(p.Umask)
	l.slot = &taskSlot{
		globs:   globs,
		temp:    taskTemp{path: l.temp},
		outputs: newTaskOutputs(filepath.Join(bundles.dir, "of-"+l.spec.ID), umask),
	}

	l.spec.Common = slices.DeleteFunc(l.spec.Env, func(kv string) bool {
		name, _, _ := strings.Cut(kv, "=")
		return slices.Contains(taskVariables, name)
	})
	l.spec.Env = nil

	// Ignore the error: each task reports a missing program.
	l.spec.Program, _ = process.Find(l.spec.Argv[0], l.startDir(), l.spec.Common)
	return func() { t.discardTaskOutput(l.slot) }, nil
}

// runTasks runs one task after another, until the worker is killed or its job has more workers than its
// limit on this pilot. An error means that the worker cannot run further tasks.
func (t *attempt) runTasks(ctx context.Context, worker *launch) (wire.Result, error) {
	t.started(worker, os.Getpid())
	defer t.tasks.leave(t.start.Key)

	l := new(launch) // reused, to save an allocation for each task
	backlog := t.tasks.results.backlog
	for {
		next, err := t.tasks.next(ctx, t.start.Key)
		if err != nil {
			o := outcome{Result: wire.Result{Exit: wire.Exit{Reason: wire.ExitKilled}}}
			if errors.Is(err, errOverQuota) {
				o.Exit.Why = wire.ReasonOf(err)
			}
			worker.runExitHooks(&o)
			return o.Result, nil
		}

		l.initTask(worker, next)
		end := wire.TaskEnd{Start: clock.Now()}
		began, mark := time.Now(), backlog.mark()
		end.Exit, err = t.runTask(ctx, l)
		end.Took = time.Since(began)
		t.tasks.ran(end.Took)
		if backlog.starved(mark, err != nil || !end.Exit.OK(), &l.slot.outputs.stderr) {
			end.Exit = wire.Exit{Reason: wire.ExitDrained} // the task is queued again
		}

		end.CPU, end.Memory, end.Saved = l.cpu, l.peakMemory, l.follower.Saved()
		t.awaitInventory()

		if err := checkLower(ctx, l); err != nil {
			t.discardTaskOutput(l.slot)
			end.Exit = wire.Exit{Reason: wire.ExitDrained} // the task is queued again
			t.tasks.ended(l.task, end, taskResult{})
			return wire.Result{Exit: wire.Exit{Reason: wire.ExitLost, Why: wire.ReasonOf(err)}}, nil
		}

		if err := t.finishTask(ctx, l, end, err); err != nil {
			return wire.Result{}, err
		}
		if err := worker.driver.failure(); err != nil { // the worker's replacement boots a new virtual machine
			return wire.Result{}, err
		}
	}
}

// initTask makes l the launch of a task, which inherits everything that its worker has prepared.
func (l *launch) initTask(worker *launch, k task) {
	*l = *worker
	l.kind = kindTask
	l.task = k
	l.exitHooks = nil
	l.cpu, l.peakMemory = 0, 0
}

// A taskFailure is an error in preparing a task that ends only that task. After any other error the worker
// stops.
type taskFailure struct{ exit wire.Exit }

func (f taskFailure) Error() string { return "task failed: " + f.exit.Reason.String() }

func stagingFailure(err error) error {
	return taskFailure{wire.Exit{Reason: wire.ExitStagingFailed, Why: wire.ReasonOf(err)}}
}

// runTask prepares and runs one task. An error means that the worker cannot run further tasks.
func (t *attempt) runTask(ctx context.Context, l *launch) (wire.Exit, error) {
	undo, err := t.x.pipeline.prepare(ctx, l)
	if failure, ok := errors.AsType[taskFailure](err); ok {
		return failure.exit, nil
	}
	if err != nil {
		return wire.Exit{}, err
	}
	defer undo.run()

	if l.follower == nil {
		return t.runTaskProgram(ctx, l)
	}

	began := time.Now()
	exit, err := t.runTaskProgram(ctx, l)
	if preemption := t.x.Preemption; preemption != nil {
		exit = preemption.classify(t.ctx, exit, time.Now(), time.Since(began))
	}

	stopped := t.killer.wasKilled() || exit.Reason == wire.ExitDrained || exit.Reason == wire.ExitLimit
	l.follower.End(stopped && err == nil, exit)
	l.follower.Finish(t.ctx, stopped || !exit.OK())
	return exit, err
}

// runTaskProgram runs a task's program, and runs it again while it is a job script that requeues itself.
func (t *attempt) runTaskProgram(ctx context.Context, l *launch) (wire.Exit, error) {
	t.tasks.running.add(l.slot.outputs, l.task)
	defer t.tasks.running.remove(l.slot.outputs)
	env := slices.Clip(l.spec.Env)
	for restarts := 1; ; restarts++ {
		exit, err := t.runTaskProcess(ctx, l)
		if !l.script.Requeued() || err != nil || exit.Reason != wire.ExitProgram {
			l.warnings = slices.Concat(l.warnings, l.hostPaths.warnings(exit.OK()), l.review(exit))
			return exit, err
		}
		l.spec.Env = append(env, batchjob.RestartsVariable+"="+strconv.Itoa(restarts))
	}
}

// runTaskProcess starts a task's process and waits until it exits or exceeds its wall time.
func (t *attempt) runTaskProcess(ctx context.Context, l *launch) (wire.Exit, error) {
	proc, err := l.start(ctx)
	if err != nil {
		return wire.Exit{Reason: wire.ExitStartFailed, Why: wire.ReasonOf(err)}, l.driver.failure()
	}
	t.killer.track(proc)

	var timedOut atomic.Bool
	if limit := l.program.Walltime; limit > 0 {
		timer := time.AfterFunc(limit, func() {
			timedOut.Store(true)
			proc.Kill(-1)
		})
		defer timer.Stop()
	}

	end := l.wait(proc)
	l.addUsage(end)
	if end.Left > 0 {
		return wire.Exit{}, errors.New("cannot kill the processes that a task left running")
	}

	exit := exitWithin(l.program, end)
	if err := l.checkInstructions(exit); err != nil {
		return wire.Exit{}, err
	}
	failedByItself := exit.Code != 0 && exit.Why.IsZero()
	heapCanGrow := l.program.MaxMemory > 0 && !l.fixedHeap
	if heapCanGrow && failedByItself && filledJavaHeap(&l.slot.outputs.stderr) {
		exit.Why = wire.Reason{Code: wire.ReasonOverMemory, Total: l.program.Memory}
	}
	if timedOut.Load() && end.Killed {
		exit.Reason = wire.ExitLimit
		exit.Why = wire.Reason{Code: wire.ReasonOverTime}
	}
	return exit, nil
}

// filledJavaHeap reports whether Java has run out of heap space. The heap is smaller than the memory limit, so
// Java stops before it can be killed.
func filledJavaHeap(stderr *taskStream) bool {
	tail, _ := stderr.tail()
	return bytes.Contains(tail, []byte("java.lang.OutOfMemoryError: Java heap space")) ||
		bytes.Contains(tail, []byte("java.lang.OutOfMemoryError: GC overhead limit exceeded"))
}

// finishTask resets the worker's directory after a task, and adds the task's exit and results to the
// current result bundle. runErr is the error of runTask. An error means that the worker cannot run further
// tasks.
func (t *attempt) finishTask(ctx context.Context, l *launch, end wire.TaskEnd, runErr error) error {
	files, err := l.resetSlot(ctx, end.Exit)
	err = errors.Join(runErr, err)
	drained := t.killer.wasKilled() || end.Exit.Reason == wire.ExitDrained

	if err == nil && !drained {
		if end.Exit.Deferred(l.program.Memory, l.program.MaxMemory) {
			end.Exit.Code, end.Exit.Signal = 0, 0
		}
		var result taskResult
		result, err = l.slot.outputs.take(l.task, files)
		if err == nil {
			result.siteOut, result.number = l.program.SiteOut, l.slot.number
			result.warnings = slices.Concat(result.warnings, l.script.Refusals(), l.warnings, t.x.Environment.warnings)
			t.tasks.ended(l.task, end, result)
			return nil
		}
	}

	end.Exit = wire.Exit{Reason: wire.ExitDrained}
	if !drained {
		end.Exit = wire.Exit{Reason: wire.ExitLost, Why: wire.ReasonOf(err)}
	}
	t.discardTaskOutput(l.slot)
	t.tasks.ended(l.task, end, taskResult{})
	return err
}

func (t *attempt) discardTaskOutput(slot *taskSlot) {
	if err := slot.outputs.discard(); err != nil {
		t.log.Warn("cannot remove task output", "error", err)
	}
}

// resetSlot moves the files that a task has written to its results, and restores the directory for
// the next task. It does so even if ctx has ended.
func (l *launch) resetSlot(ctx context.Context, exit wire.Exit) (staging.Moved, error) {
	slot := l.slot
	if err := errors.Join(slot.temp.clear(), l.home.reset()); err != nil {
		return staging.Moved{}, fmt.Errorf("empty the directory for temporary files: %w", err)
	}

	moved, err := l.space.Reset(context.WithoutCancel(ctx), slot.outputs.dir, staging.Selection{Globs: slot.globs, KeepUnmatched: exit.OK()})
	opensFiles := l.program.Stdin != "" || len(l.binds) > 0 // in the stages of the next task
	if err == nil && opensFiles {
		err = l.dir.Chdir(staging.ProjectDir)
	}
	return moved, err
}

// captureTaskOutput directs a task's stdout and stderr to the slot's buffers.
func captureTaskOutput(_ context.Context, l *launch) (func(), error) {
	outputs := l.slot.outputs
	l.spec.Stdout = &outputs.stdout
	l.spec.Stderr = &outputs.stderr
	return nil, outputs.open()
}

// addTaskInputs puts a task's own input files into the directory. resetSlot removes them.
func addTaskInputs(ctx context.Context, l *launch) (func(), error) {
	inputs := l.task.inputs
	if inputs == nil {
		return nil, nil
	}
	err := inputs.addTo(ctx, l.task.index, l.space)
	if reason, ok := errors.AsType[refusal](err); ok {
		return nil, reason.failure()
	}
	if err != nil {
		return nil, stagingFailure(err)
	}
	return nil, nil
}

// buildTaskCommand adds a task's arguments and variables to the command of its worker.
func buildTaskCommand(ctx context.Context, l *launch) (func(), error) {
	p, spec, table := l.program, &l.spec, l.attempt.tasks.table
	row, err := table.Task(int(l.task.index))
	if err != nil {
		return nil, err
	}

	argv := expandArgs(l, row.Argv(p.Argv))
	hasOwnLine := p.ShellLine && len(p.Argv) > lineArg && argv[lineArg] != p.Argv[lineArg]
	if hasOwnLine && p.Argv[0] == "bash" {
		argv[lineArg] = loginenv.WithFunctions(argv[lineArg])
	}
	if argv[0] == p.Argv[0] {
		prefix := len(spec.Argv) - len(p.Argv) + 1 // the program, and what its runtime puts before it
		spec.Argv = append(slices.Clip(spec.Argv[:prefix]), argv[1:]...)
	} else {
		_, command, err := l.resolve(ctx, argv)
		if err != nil {
			return nil, err
		}
		spec.Argv = command.Argv
		spec.Program = ""
	}

	l.slot.number = uint32(row.Number)
	number := strconv.FormatUint(row.Number, 10)
	index := strconv.FormatUint(uint64(l.task.index), 10)
	attempt := strconv.FormatUint(uint64(l.task.attempt), 10)
	spec.Env = make([]string, 0, len(taskVariables))
	for i, value := range []string{number, number, number, number, index, strconv.Itoa(table.Len()), attempt} {
		spec.Env = append(spec.Env, taskVariables[i]+"="+value)
	}

	if len(row.Env) > 0 { // the task's variables override all others, including PATH
		spec.Env = mergeEnv(spec.Common, spec.Env, row.Env)
		spec.Common = nil
		spec.Program = ""
	}
	return nil, nil
}

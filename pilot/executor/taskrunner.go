package executor

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/compat/batchjob"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// taskVariables are those that tell a program its task.
var taskVariables = []string{"ZORILLA_TASK", "SLURM_ARRAY_TASK_ID", "SGE_TASK_ID", "PBS_ARRAY_INDEX", "ZORILLA_RANK", "ZORILLA_SIZE", "ZORILLA_ATTEMPT"}

// taskRunner runs tasks in the slot of one worker. All that tasks have in common is made once.
type taskRunner struct {
	*attempt
	table   *sweep.Table
	base    process.Spec // of the program, without what a task has of its own
	space   *staging.Workspace
	tmp     taskTemp
	outputs *taskOutputs
}

// runTasks runs one task after another until the worker is killed.
func (t *attempt) runTasks(id string) (wire.Result, error) {
	var none wire.Result
	r := &taskRunner{attempt: t}
	if err := r.prepareSlot(id); err != nil {
		return none, err
	}
	defer func() {
		r.space.Close()
		if err := r.workDir.Renew(); err != nil {
			t.log.Warn("the worker's directory", "error", err)
		}
		r.dropOutputs()
	}()
	t.admit(r.base.Common)
	shared := process.SeeSharedMemory()
	t.x.Agent.Do(func(now time.Duration, n *core.Node) { n.Started(now, t.start.Key, os.Getpid()) })
	defer t.tasks.leave(t.start.Key)
	for {
		next, err := t.tasks.next(t.starting, t.start.Key)
		if err != nil {
			result := wire.Result{Exit: wire.Exit{Reason: wire.ExitKilled}}
			if err == errReversePort {
				result.Exit.Why = wire.ReasonOf(err)
			}
			if t.start.Program.Memory > 0 && !process.HasMemoryWatch {
				result.Warnings = append(result.Warnings, memoryNotWatched)
			}
			if left := shared.Left(); len(left) > 0 {
				result.Warnings = append(result.Warnings, leftShared(left))
			}
			return result, nil
		}
		began := time.Now()
		exit, err := r.run(next)
		if err := r.end(next, exit, time.Since(began), err); err != nil {
			return none, err
		}
	}
}

// end puts the slot in order after a task, and tells of the task and what it has left. Err is that of
// running it; an error that is returned means that the worker cannot go on.
func (r *taskRunner) end(k task, exit wire.Exit, took time.Duration, err error) error {
	files, resetErr := r.reset()
	killed := r.wasKilled()
	if err = errors.Join(err, resetErr); err == nil && !killed {
		var what taskResult
		if what, err = r.outputs.take(k, files); err == nil {
			what.warnings = append(what.warnings, r.script.Refusals()...)
			if doubt := r.x.Environment.doubt; doubt != "" {
				what.warnings = append(what.warnings, doubt)
			}
			r.tasks.ended(k, exit, took, what)
			return nil
		}
	}
	if exit = (wire.Exit{Reason: wire.ExitDrained}); !killed {
		exit = wire.Exit{Reason: wire.ExitLost, Why: wire.ReasonOf(err)}
	}
	r.dropOutputs()
	r.tasks.ended(k, exit, took, taskResult{})
	return err
}

// dropOutputs removes outputs that nobody wants.
func (r *taskRunner) dropOutputs() {
	if err := r.outputs.discard(); err != nil {
		r.log.Warn("outputs of a task not removed", "error", err)
	}
}

// prepareSlot makes what all tasks find.
func (r *taskRunner) prepareSlot(id string) (err error) {
	t, root := r.attempt, r.workDir.Root()
	if r.table, err = t.tasks.open(filepath.Join(t.workDir.Path(), filepath.FromSlash(t.start.Program.Table))); err != nil {
		return err
	}
	if err := t.linkPackages(root); err != nil {
		return err
	}
	if err := t.tasks.results.ready(); err != nil {
		return err
	}
	r.outputs = newTaskOutputs(filepath.Join(t.tasks.results.dir, "of-"+id), disk.Umask(t.start.Program.Umask))
	if r.base, err = t.spec(t.start.Slots[0], id); err != nil {
		return err
	}
	r.tmp.path = t.temp
	r.base.Env = slices.DeleteFunc(r.base.Env, func(kv string) bool {
		name, _, _ := strings.Cut(kv, "=")
		return slices.Contains(taskVariables, name)
	})
	r.base.Common, r.base.Env = r.base.Env, nil
	// Whether it is there is told for each task.
	r.base.Program, _ = process.Find(r.base.Argv[0], filepath.Join(t.workDir.Path(), filepath.FromSlash(r.base.Dir)), r.base.Common)
	p := t.start.Program
	r.space, err = staging.NewWorkspace(t.starting, t.workDir.Path(), p.Outputs, staging.Name{Root: p.Root, Times: p.Times}, t.x.files.store)
	if err != nil {
		return err
	}
	r.space.SetUmask(disk.Umask(p.Umask))
	return nil
}

// run runs a task. An error means that the worker cannot go on.
func (r *taskRunner) run(k task) (wire.Exit, error) {
	if err := r.outputs.open(); err != nil {
		return wire.Exit{}, err
	}
	if k.inputs != nil {
		err := k.inputs.lend(r.starting, k.index, r.space)
		if _, ok := errors.AsType[refusal](err); ok {
			return wire.Exit{Reason: wire.ExitProgram, Code: sweep.RefusalStatus, Why: wire.ReasonOf(err)}, nil
		}
		if err != nil {
			return wire.Exit{Reason: wire.ExitStagingFailed, Why: wire.ReasonOf(err)}, nil
		}
	}
	return r.runFollowed(k)
}

// runProgram runs the program of a task, and again while it asks for that.
func (r *taskRunner) runProgram(k task) (wire.Exit, error) {
	spec, err := r.specOf(k)
	if err != nil {
		return wire.Exit{}, err
	}
	env := slices.Clip(spec.Env)
	for restarts := 1; ; restarts++ {
		exit, err := r.runOnce(spec)
		if !r.script.Requeued() || err != nil || exit.Reason != wire.ExitProgram {
			return exit, err
		}
		spec.Env = append(env, batchjob.RestartsVariable+"="+strconv.Itoa(restarts))
	}
}

// runOnce starts the process of a task and waits for its end.
func (r *taskRunner) runOnce(spec process.Spec) (wire.Exit, error) {
	process, err := r.begin(spec)
	if err != nil {
		return wire.Exit{Reason: wire.ExitStartFailed, Why: wire.ReasonOf(err)}, nil
	}
	var late atomic.Bool
	if limit := r.start.Program.Walltime; limit > 0 {
		timer := time.AfterFunc(limit, func() { late.Store(true); process.Kill(-1) })
		defer timer.Stop()
	}
	end := process.Exit()
	if end.Left > 0 {
		return wire.Exit{}, errors.New("processes that a task has left do not end")
	}
	exit := exitWithin(r.start.Program, end)
	if late.Load() && end.Killed {
		exit.Reason, exit.Why = wire.ExitLimit, wire.Reason{Code: wire.ReasonOverTime}
	}
	return exit, nil
}

// specOf returns what is to be started for a task.
func (r *taskRunner) specOf(k task) (process.Spec, error) {
	spec := r.base
	spec.Stdout, spec.Stderr = &r.outputs.stdout, &r.outputs.stderr
	task, err := r.table.Task(int(k.index))
	if err != nil {
		return spec, err
	}
	p := r.start.Program
	argv := wire.WordsIn(r.workDir.Path(), task.Argv(p.Argv))
	if argv[0] != p.Argv[0] {
		launch, err := r.prepare(argv)
		if err != nil {
			return spec, err
		}
		spec.Argv, spec.Program = launch.Argv, ""
	} else {
		own := len(r.base.Argv) - len(p.Argv) + 1 // what the runtime has in front of the arguments
		spec.Argv = append(slices.Clip(r.base.Argv[:own]), argv[1:]...)
	}
	number, index := strconv.FormatUint(task.Number, 10), strconv.FormatUint(uint64(k.index), 10)
	env := make([]string, 0, len(taskVariables))
	for i, value := range []string{number, number, number, number, index, strconv.Itoa(r.table.Len()), strconv.FormatUint(uint64(k.attempt), 10)} {
		env = append(env, taskVariables[i]+"="+value)
	}
	if len(task.Env) > 0 { // they win over what is there
		env = (&exec.Cmd{Env: slices.Concat(spec.Common, env, task.Env)}).Environ()
		spec.Common = nil
		spec.Program = ""
	}
	spec.Env = env
	return spec, nil
}

// reset puts the slot in order for the next task: what the last one has left in its directory goes
// to its results.
func (r *taskRunner) reset() (staging.Taken, error) {
	if err := r.tmp.clear(); err != nil {
		return staging.Taken{}, fmt.Errorf("directory for temporary files: %w", err)
	}
	if r.start.Program.Stdin != "" {
		if err := r.workDir.Renew(); err != nil {
			return staging.Taken{}, err
		}
	}
	return r.space.Reset(context.WithoutCancel(r.starting), r.outputs.dir)
}

package executor

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/process"
)

// runWorker starts the process of a prepared launch, waits for its exit, and collects its results.
// An error means that the process could not be started.
func (a *attempt) runWorker(ctx context.Context, w workerSettings, l *launch) (wire.Result, error) {
	proc, err := l.start(ctx, w)
	if err != nil {
		return wire.Result{}, err
	}
	started := time.Now()
	a.killer.track(proc)
	a.started(w, l, proc.PID())
	stdout := a.streamOutput(1, proc.Stdout)
	stderr := a.streamOutput(2, proc.Stderr)
	a.results.outputs = []*output{stdout, stderr}

	exit := l.wait(proc)
	took := time.Since(started)
	l.addUsage(exit)
	l.unfinished = exit.Unfinished
	a.gate.close()
	o := outcome{
		Result: wire.Result{Exit: exitWithin(w.program, exit), Memory: l.usage.Memory, CPU: l.usage.CPU, Took: min(took, wire.MaxTime)},
		ended:  time.Now(),
		ran:    time.Since(l.began),
	}
	o.Warnings = w.review(o.Exit, nil)
	o.Mounts = l.usedMounts(w)
	if err := checkLower(ctx, w); err != nil && o.Exit.Reason == wire.ExitProgram {
		o.Exit = wire.Exit{Reason: wire.ExitLost, Why: wire.ReasonOf(err)}
	}
	l.runExitHooks(&o)
	o.Exit = a.checkPurge(w, l, o.Exit)
	o.Warnings = append(o.Warnings, l.hostPaths.warnings(o.Exit.OK() && a.start.Key.Rank == 0)...)

	save := o.Exit.Reason == wire.ExitDrained || (o.Exit.Reason == wire.ExitKilled && a.killer.mustSave())
	o.FullWalltime = save && a.x.MaxRunTime > 0 && o.ran >= a.x.MaxRunTime/5*4
	l.follower.End(save, o.Exit)
	if !save {
		l.follower.Finish(a.ctx, !o.Exit.OK() && !a.killer.wasKilled())
	}
	for _, out := range a.results.outputs {
		if !out.drain(a.ctx, holdProbe) {
			a.log.Warn("another process holds the output pipe of an exited worker open", "fd", out.fd)
		}
	}
	o.Stdout, _ = stdout.spool.Size()
	o.Stderr, _ = stderr.spool.Size()
	o.Warnings = slices.Concat(o.Warnings, l.warnings, a.x.Environment.warnings)
	if o.Exit.OK() {
		l.network.Flush(a.ctx)
	}
	a.collect(w, l, save, &o.Result)
	a.hold(o.Result, save)
	return o.Result, nil
}

// hold writes the record of the worker's result, with the exit that the core will report.
func (a *attempt) hold(result wire.Result, save bool) {
	why := a.killer.killedFor()
	wasKilled := result.Exit.Reason == wire.ExitKilled
	if wasKilled && save {
		result.Exit.Reason = wire.ExitDrained
	} else if wasKilled && why.Code == wire.ReasonOverTime {
		result.Exit.Reason = wire.ExitLimit
	}
	if wasKilled {
		result.Exit.Why = cmp.Or(result.Exit.Why, why)
	}

	key := a.start.Key
	a.results.hold(&a.start, wire.WorkerBundle(wire.Attempt{Rank: key.Rank, Attempt: key.Attempt}, core.ClipResult(result)))
}

// startClock starts to measure the worker's run time. That time includes the waits for the login
// environment and for the other workers. These waits would recur on another pilot, and so count against
// the pilot's wall time.
func startClock(_ context.Context, _ workerSettings, l *launch) (func(), error) {
	l.began = time.Now()
	return nil, nil
}

// watchMemory warns about a memory limit that this system cannot enforce, and about shared memory
// that the worker leaves behind.
func watchMemory(_ context.Context, w workerSettings, l *launch) (func(), error) {
	if w.program.Memory > 0 && !process.HasMemoryWatch {
		l.warn(memoryNotWatched)
	}

	before := process.ListSharedMemory()
	l.onExit(func(o *outcome) {
		if left := before.Leftovers(); len(left) > 0 {
			o.Warnings = append(o.Warnings, sharedMemoryWarning(left))
		}
	})
	return nil, nil
}

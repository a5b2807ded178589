package executor

import (
	"context"
	"slices"
)

// newPipeline returns the stages that prepare the start of a process, in the order in which they run.
func newPipeline() pipeline {
	const (
		worker = kindWorker
		sweep  = kindSweep
		task   = kindTask
		shell  = kindShell
	)
	return pipeline{
		// The plan, the resources of the host, and the job's files.
		{worker | sweep, checkRuntime},
		{worker, awaitRoster},
		{worker | sweep, planIsolation},
		{worker | sweep, reserveGPUs},
		{worker | sweep, openInputs},
		{worker | sweep, readLongArguments},
		{worker | sweep, makeWorkDir},
		{shell, reserveShellSlot},
		{worker | sweep | shell, trackUsage},

		// Inputs from sites, the network and the root directory.
		{worker | sweep, linkSiteInputs},
		{worker | sweep, installImage},
		{worker | sweep, joinNetwork},
		{worker | sweep, openDriver},

		// Further files.
		{worker | sweep, installPackages},
		{worker | sweep, exposeBinds},
		{worker | sweep, hideSockets},
		{worker, exposeSubmitPaths},
		{worker, openWorkspace}, // files that later stages write count as results
		{worker, restoreAndFollowFiles},
		{worker, writeHostsFile},
		{worker, startClock},
		{worker | sweep, openReversePorts},

		// Environment and command line.
		{worker | sweep, makeTempDir},
		{worker | sweep, makeHome},
		{worker | sweep, buildEnvironment},
		{worker | sweep, describeAccount},
		{worker | sweep, exposeDevices},
		{worker, joinMembership},
		{worker | sweep, activatePackages},
		{worker | sweep, runPackageHooks},
		{worker | sweep, explainHeap}, // must not see the options that fitToShare adds
		{worker | sweep, fitToShare},
		{worker | sweep, chooseEntrypoint},
		{worker | sweep, buildCommand},
		{worker | sweep, findGit},
		{worker | sweep, reportComplete},
		{worker | sweep, exposeGPUs},
		{worker | sweep, connectStdin},
		{worker | sweep, reportDiscardedFiles},
		{worker | sweep, explainOverlay},

		// The following five stages register functions that change a worker's result when it exits. The
		// functions run in this order.
		{worker | sweep, watchMemory},
		{worker | sweep, explainFailure},
		{worker, detectPreemption},
		{worker | sweep, installJobScript},
		{worker, meetWorkers}, // may replace the command by a server that runs commands for worker 0

		{shell, runCommandServer},
		{sweep, openWorkspace},
		{sweep, openTaskSlot}, // prepares the state that all tasks of the worker share

		// The following stages run for every task, so they must be cheap.
		{task, captureTaskOutput},
		{task, addTaskInputs},
		{task, linkTaskSiteFiles},
		{task, restoreBinds},
		{task, followTaskFiles},
		{task, buildTaskCommand},
	}
}

// A launchKind is a bit set of the kinds of processes that the pipeline prepares.
type launchKind uint8

const (
	kindWorker launchKind = 1 << iota // a worker that runs the job's program once
	kindSweep                         // a worker of a sweep; it starts no process itself
	kindTask                          // one task; it begins as a copy of its sweep worker's launch
	kindShell                         // the server for "zorilla shell", which runs beside a running worker
)

// A stage prepares one aspect of a process that is about to start, such as its files or environment.
type stage struct {
	kinds   launchKind // the kinds of processes to which the stage applies
	prepare stageFunc
}

// A stageFunc prepares one part of a launch. It returns an undo function that releases the
// resources of that part, or nil if there are none. The pipeline calls undo even if err is not nil.
//
// The context ends when the launch is cancelled. It does not apply to background work that
// continues after the stageFunc has returned.
type stageFunc = func(ctx context.Context, l *launch) (undo func(), err error)

// A pipeline is an ordered list of stages.
type pipeline []stage

// prepare runs the stages that apply to l. The caller runs the returned undoList when the
// launch's processes have exited. If a stage fails, prepare runs no later one, undoes all that
// have run, and returns the error.
func (p pipeline) prepare(ctx context.Context, l *launch) (undoList, error) {
	var list undoList
	for _, s := range p {
		if s.kinds&l.kind == 0 {
			continue
		}

		undo, err := s.prepare(ctx, l)
		if undo != nil {
			list = append(list, undo)
		}
		if err != nil {
			list.run()
			return nil, err
		}
	}
	return list, nil
}

// An undoList holds functions that release resources, in the order of acquisition.
type undoList []func()

// run calls the functions in reverse order.
func (u undoList) run() {
	for _, undo := range slices.Backward(u) {
		undo()
	}
}

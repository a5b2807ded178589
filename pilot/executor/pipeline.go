package executor

import (
	"context"
	"slices"
)

// newPipeline returns the stages that prepare a worker or a shell, in the order in which they run. Those that are
// marked with [reads] cannot change the worker's settings.
func newPipeline() pipeline {
	const (
		worker = kindWorker
		sweep  = kindSweep
		shell  = kindShell
	)
	return pipeline{
		// The plan, the resources of the host, and the job's files.
		{worker | sweep, reads(checkRuntime)},
		{worker, awaitRoster},
		{worker | sweep, reads(planIsolation)},
		{worker | sweep, reserveGPUs},
		{worker | sweep, openInputs},
		{worker | sweep, readLongArguments},
		{worker | sweep, makeWorkDir},
		{shell, reserveShellSlot},
		{worker | sweep | shell, reads(trackUsage)},

		// Inputs from sites, the network and the root directory.
		{worker | sweep, reads(linkSiteInputs)},
		{worker | sweep, watchPurges},
		{worker | sweep, reads(installImage)},
		{worker | sweep, reads(joinNetwork)},
		{worker | sweep, reads(openDriver)},

		// Further files.
		{worker | sweep, reads(awaitEnvironment)},
		{worker | sweep, installPackages},
		{worker | sweep, mountProject},
		{worker | sweep, reads(linkPackages)},
		{worker | sweep, exposeBinds},
		{worker | sweep, reads(hideSockets)}, // for the programs that the following stages run
		{worker, reads(exposeSubmitPaths)},
		{worker, openWorkspace}, // files that later stages write count as results
		{worker, reads(restoreAndFollowFiles)},
		{worker, reads(lendOutsideFiles)},
		{worker, writeHostsFile},
		{worker, reads(startClock)},
		{worker | sweep, reads(openReversePorts)},

		// Environment and command line.
		{worker | sweep, makeTempDir},
		{worker | sweep, divideJobDirs},
		{worker | sweep, makeHome},
		{worker | sweep, reads(buildEnvironment)},
		{worker | sweep, reads(describeAccount)},
		{worker | sweep, reads(exposeDevices)},
		{worker, reads(joinMembership)},
		{worker | sweep, reads(activatePackages)},
		{worker | sweep, reads(runPackageHooks)},
		{worker | sweep, reads(addPythonHook)},
		{worker | sweep, explainHeap}, // must not see the options that fitToShare adds
		{worker | sweep, reads(fitToShare)},
		{worker | sweep, chooseEntrypoint},
		{worker | sweep, buildCommand},
		{worker | sweep, reads(findGit)},
		{worker | sweep, reads(reportComplete)},
		{worker | sweep, reads(exposeGPUs)},
		{worker | sweep, reads(connectStdin)},
		{worker, reads(receiveStdin)},
		{worker | sweep, reads(awaitWriters)},
		{worker | sweep, reportDiscardedFiles},
		{worker, reportCoveredFiles},

		// The following five stages register functions that change a worker's result when it exits. The
		// functions run in this order.
		{worker | sweep, reads(watchMemory)},
		{worker | sweep, reads(explainFailure)},
		{worker, reads(detectPreemption)},
		{worker | sweep, installJobScript},
		{worker, meetWorkers}, // may replace the command by a server that runs commands for worker 0

		{worker | sweep, reads(hideSockets)}, // after the last mount
		{shell, reads(runCommandServer)},
		{sweep, openWorkspace},
	}
}

// prepareTask is like [pipeline.prepare] for one task of a sweep. Its stages run for every task, so they must be cheap.
func prepareTask(ctx context.Context, w workerSettings, l *taskLaunch) (undoList, error) {
	stages := []func(context.Context, workerSettings, *taskLaunch) (undo func(), err error){
		captureTaskOutput,
		addTaskInputs,
		linkTaskSiteFiles,
		restoreBinds,
		followTaskFiles,
		buildTaskCommand,
	}

	var list undoList
	for _, prepare := range stages {
		if err := list.add(prepare(ctx, w, l)); err != nil {
			return nil, err
		}
	}
	return list, nil
}

// A launchKind is a bit set of the kinds of processes that the pipeline prepares.
type launchKind uint8

const (
	kindWorker launchKind = 1 << iota // a worker that runs the job's program once
	kindSweep                         // a worker of a sweep; it starts no process itself
	kindTask                          // one task of a sweep; see prepareTask
	kindShell                         // the server for "zorilla shell", which runs beside a running worker
)

// A stage prepares one aspect of a process that is about to start, such as its files or environment.
type stage struct {
	kinds   launchKind // the kinds of processes to which the stage applies
	prepare stageFunc
}

// A stageFunc prepares one part of a worker's settings and launch. It returns an undo function that releases the
// resources of that part, or nil if there are none. The pipeline calls undo even if err is not nil.
//
// The context ends when the launch is cancelled. It does not apply to background work that
// continues after the stageFunc has returned.
type stageFunc = func(ctx context.Context, w *workerSettings, l *launch) (undo func(), err error)

// reads returns the stageFunc for a stage that changes only the launch, and sees the settings of the earlier stages.
func reads(prepare func(context.Context, workerSettings, *launch) (func(), error)) stageFunc {
	return func(ctx context.Context, w *workerSettings, l *launch) (func(), error) { return prepare(ctx, *w, l) }
}

// A pipeline is an ordered list of stages.
type pipeline []stage

// prepare runs the stages that apply to l. The caller runs the returned undoList when the
// launch's processes have exited. If a stage fails, prepare runs no later one, undoes all that
// have run, and returns the error.
func (p pipeline) prepare(ctx context.Context, w *workerSettings, l *launch) (undoList, error) {
	var list undoList
	for _, s := range p {
		if s.kinds&l.kind == 0 {
			continue
		}
		if err := list.add(s.prepare(ctx, w, l)); err != nil {
			return nil, err
		}
	}
	return list, nil
}

// An undoList holds functions that release resources, in the order of acquisition.
type undoList []func()

// add takes the results of a stage. If the stage has failed, add runs the list and returns the error.
func (u *undoList) add(undo func(), err error) error {
	if undo != nil {
		*u = append(*u, undo)
	}
	if err != nil {
		u.run()
	}
	return err
}

// run calls the functions in reverse order.
func (u undoList) run() {
	for _, undo := range slices.Backward(u) {
		undo()
	}
}

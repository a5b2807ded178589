package executor

import (
	"context"
	"errors"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/replica"
	"github.com/zorilla-grid/zorilla/staging/snapshot"
)

// restoreAndFollowFiles restores the restart files and the checkpoint of a worker's previous attempt. It
// then starts to send the worker's checkpoints and live files, which are output files that are copied
// while the worker runs.
func restoreAndFollowFiles(ctx context.Context, w workerSettings, l *launch) (func(), error) {
	start := l.attempt.start
	const resume = true // a launcher does not count the attempts that began and ended while it was away
	if err := l.newFollower(ctx, w, start.Key.Rank, start.Key.Attempt, resume); err != nil {
		return nil, err
	}
	if !start.From.Root.IsZero() {
		if err := l.restoreRestartFiles(ctx, w); err != nil {
			return l.follower.Close, err
		}
	}
	return l.follower.Close, l.follower.Start(ctx)
}

// followTaskFiles restores a task's checkpoint. It then starts to send the task's checkpoints and live
// files, which are output files that are copied while the task runs.
func followTaskFiles(ctx context.Context, w workerSettings, l *taskLaunch) (func(), error) {
	resume := l.task.resume || l.task.index < w.program.ResumeBelow
	if err := l.newFollower(ctx, w, l.task.index, l.task.attempt, resume); err != nil {
		return nil, stagingFailure(err)
	}
	if l.follower == nil {
		return nil, nil
	}

	err := l.follower.Start(ctx)
	l.needsLauncher = errors.Is(err, replica.ErrNeedsLauncher)
	if l.needsLauncher || errors.Is(err, replica.ErrAttemptReused) { // the latter makes the manager assign the next attempt
		return l.follower.Close, taskFailure{wire.Exit{Reason: wire.ExitDrained}}
	}
	if err != nil {
		return l.follower.Close, stagingFailure(err)
	}
	return l.follower.Close, nil
}

// maxFollowedTasks bounds the estimate of how many running tasks send checkpoints or output files at a
// time. A sweep's worker count is only an upper limit, and may be far too high.
const maxFollowedTasks = 1000

// newFollower sets l.follower, which sends files while a worker or task runs, if the job has checkpoints
// or other such files. For resume, see [replica.Program].
func (l *launch) newFollower(ctx context.Context, w workerSettings, rank, attempt uint32, resume bool) (err error) {
	t := l.attempt
	p := w.program
	if len(p.Live)+len(p.Checkpoint) == 0 {
		return nil
	}

	workers := t.start.Size
	if l.kind == kindTask {
		workers = min(workers, maxFollowedTasks)
	}

	var overlayfs *snapshot.Overlayfs
	if w.dir.HasOverlayfs() {
		overlayfs = &snapshot.Overlayfs{Lower: w.dir.Path(), CopyUp: w.space.CopyUp}
		if err := w.space.CopyUp(""); err != nil {
			return err
		}
	}

	l.follower, err = l.x.Replicas.Follow(ctx, replica.Program{
		Job:        t.start.Key.Job,
		Of:         wire.Attempt{Rank: rank, Attempt: attempt},
		Workers:    workers,
		Task:       l.kind == kindTask,
		Resume:     resume,
		Carried:    !t.start.From.Root.IsZero(),
		Dir:        writtenDir(w),
		Overlayfs:  overlayfs,
		Aliases:    projectPaths(w),
		Umask:      disk.Umask(p.Umask),
		Live:       p.Live,
		Checkpoint: p.Checkpoint,
		Outputs:    p.Outputs,
		Processes:  t.killer.pids,
		Poll:       !l.x.Agent.System().CanWatchFiles(),
		Launcher: func() (wire.NodeID, bool) {
			current := t.primary()
			return current.Launcher, current.Managed()
		},
		Manager: func() wire.NodeID { return t.primary().Source },
	})
	return err
}

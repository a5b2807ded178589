package executor

import (
	"cmp"
	"path/filepath"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/replica"
	"github.com/zorilla-grid/zorilla/staging/snapshot"
)

// follow prepares to send the live files and checkpoints of a worker or a task. It returns nil for
// a job that has none.
func (t *attempt) follow(rank, attempt uint32) (*replica.Follower, error) {
	p := t.start.Program
	if len(p.Live)+len(p.Checkpoint) == 0 {
		return nil, nil
	}
	// A pilot that has outlived the first launcher has that one's program, which knows nothing of the checkpoints since.
	takenOver := t.lead().Launcher != t.firstLauncher()
	return t.x.Replicas.Follow(replica.Program{
		Job:        t.start.Key.Job,
		Of:         wire.Attempt{Rank: rank, Attempt: attempt},
		Workers:    t.atOnce(),
		Task:       t.tasks != nil,
		Resume:     rank < p.ResumeBelow || takenOver,
		Dir:        t.workDir.Path(),
		Umask:      disk.Umask(p.Umask),
		Live:       p.Live,
		Checkpoint: p.Checkpoint,
		Outputs:    p.Outputs,
		Processes:  t.processes,
		Launcher: func() (wire.NodeID, bool) {
			l := t.lead()
			return l.Launcher, l.Primary != l.Launcher
		},
	})
}

// firstLauncher returns the launcher that has made the attempt's program, unless a manager has
// granted it: then it returns that manager.
func (t *attempt) firstLauncher() wire.NodeID {
	if holders := t.start.Program.Holders; t.tasks != nil && len(holders) > 0 {
		return holders[len(holders)-1]
	}
	return t.start.Primary
}

// atOnce returns how many workers share home's time with one. The size of a sweep is only a bound.
func (t *attempt) atOnce() int {
	if t.tasks != nil {
		return min(t.start.Size, 1000)
	}
	return t.start.Size
}

// processes returns those of a program that runs and was not told to stop.
func (t *attempt) processes() []int {
	t.mu.Lock()
	proc, killed := t.process, t.killed
	t.mu.Unlock()
	if proc == nil || killed {
		return nil
	}
	return process.Family(proc.PID())
}

// markerVariable names the file by which a program says that its checkpoint is complete.
func (t *attempt) markerVariable() []string {
	if len(t.start.Program.Checkpoint) == 0 {
		return nil
	}
	return []string{"ZORILLA_CHECKPOINT=" + filepath.Join(t.workDir.Path(), snapshot.MarkerName)}
}

// completeCheckpoint sees to it that the next attempt gets no file of a checkpoint half-written.
func (t *attempt) completeCheckpoint(result *wire.Result) error {
	removed, err := t.follower.Complete(t.ctx)
	if removed {
		result.Warnings = append(result.Warnings, "a signal killed it before its newest checkpoint was complete: the one before counts")
	}
	return err
}

// runFollowed runs a task whose own files are there, from its checkpoint if it has one.
func (r *taskRunner) runFollowed(k task) (wire.Exit, error) {
	f, err := r.follow(k.index, k.attempt)
	if f == nil && err == nil {
		return r.runProgram(k)
	}
	defer f.Close()
	if err = cmp.Or(err, f.Start(r.starting)); err != nil {
		return wire.Exit{Reason: wire.ExitStagingFailed, Why: wire.ReasonOf(err)}, nil
	}
	began := time.Now()
	exit, err := r.runProgram(k)
	if r.x.Preemption != nil {
		exit = r.x.Preemption.explain(r.ctx, exit, time.Now(), time.Since(began))
	}
	told := r.wasKilled() || exit.Reason == wire.ExitDrained || exit.Reason == wire.ExitLimit
	f.End(told && err == nil, exit)
	f.Finish(r.ctx, told || !exit.OK())
	return exit, err
}

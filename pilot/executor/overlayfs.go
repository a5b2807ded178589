package executor

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
	"github.com/zorilla-grid/zorilla/pilot/isolation"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/changes"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/snapshot"
)

// wantsOverlayfs reports whether a worker gets an overlayfs mount instead of its own copy of the inputs. An overlayfs mount differs from a
// copy in ways that a program can notice, so by default it is used only where copying is expensive.
func wantsOverlayfs(ctx context.Context, w workerSettings, l *launch) bool {
	x := l.x
	if x.Overlayfs == boot.OverlayfsNever {
		return false
	}
	if x.Overlayfs != boot.OverlayfsAlways && !w.inputs.size.isExpensive(l.attempt.peersOnPilot) {
		return false
	}

	err := checkOverlayfs(w, l)
	if err == nil {
		err = x.overlayfs.check(ctx, w, l)
	}
	if err == nil {
		return true
	}

	l.attempt.log.Info("the worker gets a copy of the inputs instead of overlayfs", "reason", err)
	switch {
	case errors.Is(err, staging.ErrLowerChanged):
		l.warn(hint.Add(err.Error()+", so the work was repeated with a copy of the inputs", overlayfsHint(x)))
	case x.Overlayfs == boot.OverlayfsAlways:
		l.warn("the inputs were copied, although the site has overlayfs = always: " + err.Error())
	}
	return false
}

// checkGuardMounts returns the reason why a job cannot run in the namespaces of a guard, or nil.
func checkGuardMounts(w workerSettings, l *launch) error {
	plan := &l.plan
	hasOwnNetwork := plan.Network.Kind == isolation.JobNetwork || plan.Network.Kind == isolation.PrivateNetwork
	hasOwnHelper := plan.Sandbox.Level != "" && plan.Sandbox.Level != wire.SandboxFull
	isIsolated := plan.Driver != isolation.Native || hasOwnNetwork || hasOwnHelper

	switch {
	case w.program.Once != nil:
		return errors.New("the ranks of an MPI program could not share memory")
	case needsCUDADriver(w):
		return errors.New("CUDA would need a setuid program to load its driver")
	case isIsolated || w.submitted() != nil:
		return errors.New("the job needs namespaces of its own")
	case l.x.watchdog != nil || l.x.Observer != nil:
		return errors.New("the host is a guest")
	}
	return nil
}

// checkOverlayfs returns the reason why a job cannot run on overlayfs, or nil.
func checkOverlayfs(w workerSettings, l *launch) error {
	if err := checkGuardMounts(w, l); err != nil {
		return err
	}

	switch {
	case w.inputs.size.hardLinks:
		return errors.New("overlayfs would separate the hard links among the inputs")
	case w.program.MayRenameDir:
		return errors.New("the program may rename a directory of the inputs")
	case w.program.Stdin != "":
		return errors.New("the standard input is one of the input files")
	case !l.attempt.start.From.Root.IsZero():
		return errors.New("the worker continues from saved files")
	case l.attempt.tasks != nil && hasProgramPerTask(l.attempt.tasks.table):
		return errors.New("each task has its own program")
	}

	if reason := w.inputs.needsCopies.Load(); reason != nil {
		return *reason
	}
	return nil
}

// needsCUDADriver reports whether CUDA must still load its driver, with a setuid program that no user namespace can run.
func needsCUDADriver(w workerSettings) bool {
	return len(w.gpus) > 0 && exists("/dev/nvidiactl") && !exists("/dev/nvidia-uvm")
}

// errNeedsCopies makes a worker start again with a copy of the inputs.
var errNeedsCopies = errors.New("activating the packages changes the working directory")

// checkLower returns an error if the shared inputs under a worker's overlayfs mount have changed. Its program may then have lost
// results or seen those of another, and must run again. The job's later workers on this pilot get copies.
func checkLower(ctx context.Context, w workerSettings) error {
	if w.lower == nil {
		return nil
	}
	err := w.lower.Check(context.WithoutCancel(ctx))
	if err != nil {
		w.inputs.needsCopies.Store(new(err))
	}
	return err
}

// hasProgramPerTask reports whether the tasks name their programs, which may then be among their own inputs. The pilot
// would not find those in the lower layer.
func hasProgramPerTask(table *sweep.Table) bool {
	first, err := table.Task(0)
	return err != nil || slices.ContainsFunc(first.Args, func(a sweep.Arg) bool { return a.At == 0 })
}

// sharesFirstWorkersDir reports whether only the job's first worker on this pilot needs a copy of the inputs.
func sharesFirstWorkersDir(w workerSettings, l *launch) bool {
	return w.program.Once != nil && w.peers != nil && !l.plan.Root.IsIsolated() && w.submitted() == nil
}

// usesOtherWorkersDir reports whether the worker only starts processes in the directory of another worker of its pilot,
// as most workers of an MPI job do. It then needs no copy of the inputs.
func usesOtherWorkersDir(w workerSettings, l *launch) bool {
	if !sharesFirstWorkersDir(w, l) {
		return false
	}

	key := l.attempt.start.Key
	self := w.peers.roster.Self()
	for rank, m := range w.peers.table.All() {
		if m.Node == self && m.Attempt == key.Attempt {
			return rank < int(key.Rank) && w.inputs.size.isExpensive(l.attempt.peersOnPilot-1)
		}
	}
	return false
}

// An overlayfsTrial finds out once whether overlayfs mounts work in the pilot's directory. The version of Linux would be a poor
// guide, because the answer also depends on security modules and on the file system.
type overlayfsTrial struct {
	mu            sync.Mutex
	done          bool
	err           error
	reportsWrites bool // see [snapshot.ReportsWrites]
}

func (o *overlayfsTrial) check(ctx context.Context, w workerSettings, l *launch) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if !o.done {
		if err := o.try(ctx, l.x, l.spec.Slot); err != nil {
			o.err = fmt.Errorf("this host cannot mount one: %w", err)
		}
		o.done = ctx.Err() == nil
	}
	if o.err == nil && !o.reportsWrites && len(w.program.Checkpoint) > 0 {
		return errors.New("checkpoints need inotify events, and this host reports none for overlayfs")
	}
	return o.err
}

// try changes files on overlayfs, and checks that the upper layer shows all the changes.
func (o *overlayfsTrial) try(ctx context.Context, x *Executor, slot int) error {
	lower := x.Dir.Own("overlay-trial")
	defer disk.Remove(lower) //nolint:errcheck // a leftover is removed with the session's directory
	err := errors.Join(os.MkdirAll(filepath.Join(lower, "d", "e"), 0o700), os.WriteFile(filepath.Join(lower, "f"), nil, 0o600))
	if err != nil {
		return err
	}
	dir, err := x.supervisor.NewOverlayfsDir(slot, "overlay-trial", lower)
	if err != nil {
		return err
	}
	defer dir.Remove() //nolint:errcheck // the supervisor retries and reports the error

	tracker := changes.Tracker{Root: dir.Root()}
	if tracker.Lower, err = os.OpenRoot(lower); err != nil {
		return err
	}
	defer tracker.Lower.Close()
	if tracker.Baseline, err = changes.TakeConstant(ctx, tracker.Lower, nil); err != nil {
		return err
	}

	host := enclosure{x: x, driver: nativeDriver{}}
	run := func(script string) error {
		_, err := host.output(ctx, process.Spec{Slot: slot, ID: "overlay-trial", Argv: []string{"/bin/sh", "-c", script}, Env: []string{"PATH=/usr/bin:/bin"}})
		return err
	}
	if err := run("echo >>f && rmdir d/e d && mkdir -m 700 d"); err != nil {
		return err
	}
	o.reportsWrites = snapshot.ReportsWrites(dir.Own(), func() { _ = run("echo >>f") }) // a failure causes no event

	var found []changes.Kind
	err = tracker.Scan(ctx, func(c changes.Change) error {
		found = append(found, c.Kind)
		return nil
	})
	if err == nil && !slices.Equal(found, []changes.Kind{changes.Unchanged, changes.Removed, changes.Modified}) {
		return errors.New("its upper layer does not show all changes")
	}
	return err
}

func overlayfsHint(x *Executor) string {
	return fmt.Sprintf("to give each worker its own copy of the inputs, add --set %s.overlayfs=never", x.Site)
}

// writtenDir returns the directory in which the pilot sees the files that a worker creates in its project.
func writtenDir(w workerSettings) string { return filepath.Join(w.dir.Own(), staging.ProjectDir) }

package executor

import (
	"context"
	"errors"
	"fmt"
	"path"
	"path/filepath"
	"slices"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/access"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// openInputs finds the job's files on this host, and reads those that are meant for the pilot.
func openInputs(ctx context.Context, w *workerSettings, l *launch) (_ func(), err error) {
	t := l.attempt
	p := w.program
	set := staging.Name{Root: p.Root, Times: p.Times}
	if w.submitted() != nil {
		if set, err = t.fetchSubmittedInputs(ctx); err != nil {
			return nil, err
		}
	}
	if w.inputs, err = l.x.files.inputsOf(t.start.Key.Job, set); err != nil {
		return nil, err
	}
	if err := w.inputs.open(ctx, p); err != nil {
		return nil, err
	}
	if w.inputs.internal == nil && p.Table+p.ArgumentsFile != "" {
		return nil, errors.New("the file with the job's arguments is missing")
	}
	l.expose(w.inputs.files.ReadOnlyDir, readOnly)

	if t.tasks != nil {
		return nil, t.tasks.open(w.inputs.internal, p.Table)
	}
	return nil, nil
}

// readLongArguments adds the arguments and variables that were too long for a message, and so came as a file.
func readLongArguments(_ context.Context, w *workerSettings, _ *launch) (func(), error) {
	if w.program.ArgumentsFile == "" {
		return nil, nil
	}

	p := *w.program
	data, err := disk.ReadSmall(disk.FS{Dir: w.inputs.internal}, p.ArgumentsFile)
	if err != nil {
		return nil, fmt.Errorf("read the file with the long argument list: %w", err)
	}
	extra, err := wire.DecodeArguments(data)
	if err != nil {
		return nil, err
	}

	p.Argv = slices.Concat(p.Argv, extra.Args)
	p.Env = slices.Concat(p.Env, extra.Env)
	w.program = &p
	return nil, nil
}

// makeWorkDir creates the worker's directory with the job's files: an overlayfs mount on the pilot's one copy of them, or a copy
// of its own. The directory is removed when the attempt is discarded.
func makeWorkDir(ctx context.Context, w *workerSettings, l *launch) (undo func(), err error) {
	isCommon, err := needsCommonDir(ctx, *w, l)
	if err != nil {
		return nil, err
	}
	if isCommon {
		return makeCommonDir(ctx, w, l)
	}

	supervisor := l.x.supervisor
	slot := l.spec.Slot
	id := l.spec.ID
	newDir := supervisor.NewOverlayfsDir
	switch {
	case usesOtherWorkersDir(*w, l):
		newDir = supervisor.NewViewDir
	case !wantsOverlayfs(ctx, *w, l):
		if w.dir, err = newPlainDir(*w, l); err != nil {
			return nil, err
		}
		l.attempt.workDir = w.dir
		isReused, err := reuseProject(ctx, w, l)
		if isReused {
			return nil, err
		}
		if err := errors.Join(w.dir.Root().MkdirAll(staging.ProjectDir, 0o700), enterWorkDir(w, l)); err != nil {
			return nil, err
		}
		return copyInputs(ctx, w, l)
	}

	// The directory comes first, so that the workers' guards start while one worker writes the lower layer.
	if w.dir, err = newDir(slot, id, w.inputs.lowerDir); err != nil {
		return nil, err
	}
	l.attempt.workDir = w.dir
	if err := w.inputs.writeLower(ctx); err != nil {
		return nil, err
	}
	return nil, enterWorkDir(w, l)
}

// newPlainDir creates the directory for a worker's own copy of the inputs. Its path is short, and is the same when the
// worker starts again in this session. A task may start again in any worker, so those of a sweep are named by their slots.
//
// The rules of a sandbox and the limits of a guest apply to the pilot's own directory for workers. The hosts of an MPI
// program all use the path of worker 0, so that must differ from their own.
func newPlainDir(w workerSettings, l *launch) (*process.WorkDir, error) {
	x := l.x
	isConfined := l.plan.Root.IsIsolated() || x.watchdog != nil
	if isConfined || w.program.Once != nil {
		return x.supervisor.NewWorkDir(l.spec.Slot, l.spec.ID)
	}

	key := l.attempt.start.Key
	number := int(key.Rank)
	if l.kind == kindSweep {
		number = l.spec.Slot
	}
	return x.supervisor.NewShortDir(l.spec.Slot, l.spec.ID, fmt.Sprintf("%.4s-%d", key.Job.Short(), number))
}

// enterWorkDir makes the project in the worker's new directory the one in which its processes start.
func enterWorkDir(w *workerSettings, l *launch) error {
	if err := w.dir.Chdir(staging.ProjectDir); err != nil {
		return err
	}

	w.root = w.dir.Path()
	if l.plan.Root.HasKernel() || !l.plan.Root.IsOwn() {
		l.expose(w.root, readWrite)
		return nil
	}

	// The pilot uses the project's path, so a sandboxed job must not replace a directory on it. A mount point cannot be
	// renamed or removed.
	top := w.dir.Top()
	l.expose(top, readWrite)
	for dir := staging.ProjectDir; dir != "." && l.plan.IsSandboxed(); dir = path.Dir(dir) {
		real := filepath.Join(realPath(top), dir)
		for _, at := range slices.Compact([]string{real, filepath.Join(top, dir)}) {
			l.mount(mountns.Bind{Path: at, Real: real})
		}
	}
	return nil
}

// openWorkspace records the state of the worker's directory. Files that differ from it afterwards are results.
func openWorkspace(ctx context.Context, w *workerSettings, l *launch) (_ func(), err error) {
	cfg := staging.WorkspaceConfig{
		Dir:         w.dir.Own(),
		Inputs:      w.inputs.files,
		Aliases:     append(projectPaths(*w), w.dir.Path(), realPath(w.dir.Path())),
		Umask:       disk.Umask(w.program.Umask),
		Notifier:    &l.x.notifier,
		Reused:      l.kind == kindSweep,
		LeavesSpare: mayUseSpare(*w, l),
	}
	if w.isCommonDir { // inotify misses the writes of other hosts
		cfg.Notifier = nil
	}
	if s := w.submitted(); s != nil {
		cfg.Aliases = append(cfg.Aliases, s.Root)
	}
	if shared := w.inputs.files.ReadOnlyDir; shared != "" {
		cfg.Aliases = append(cfg.Aliases, shared, realPath(shared))
	}
	if w.dir.Top() != w.dir.Own() {
		if cfg.Lower, err = w.inputs.openLower(ctx, cfg.Notifier); err != nil {
			return nil, err
		}
	}

	if w.dir.HasOverlayfs() {
		w.lower = cfg.Lower
	}
	if w.space, err = staging.NewWorkspace(ctx, cfg); err != nil {
		return nil, err
	}
	if cfg.Lower != nil && !w.space.IsPristine() { // the files would be lost with the results of the first task
		w.inputs.needsCopies.Store(&errNeedsCopies)
		return w.space.Close, errNeedsCopies
	}
	return w.space.Close, nil
}

// connectStdin connects the standard input to one of the job's files, or to a channel to the launcher.
func connectStdin(_ context.Context, w workerSettings, l *launch) (func(), error) {
	switch name := w.program.Stdin; {
	case name != "":
		l.openStdin = func(_ context.Context, spec *process.Spec) (err error) {
			// A directory must never be passed to a worker, because paths relative to its descriptor lead out of a sandbox.
			spec.Stdin, err = disk.FS{Dir: w.dir.Root()}.OpenRegular(name)
			if err != nil {
				return fmt.Errorf("open standard input: %w", err)
			}
			return nil
		}
	case w.program.Channel:
		l.openStdin = func(ctx context.Context, spec *process.Spec) (err error) {
			spec.Stdin, err = l.openChannel(ctx)
			if err != nil {
				return fmt.Errorf("open a channel to the launcher: %w", err)
			}

			dir := l.x.channelDir()
			if l.plan.Root.IsIsolated() { // the workers of all jobs share the usual directory
				dir = filepath.Join(w.tempDir, filepath.Base(dir))
			}
			spec.Env = append(slices.Clip(spec.Env), access.ChannelDirVariable+"="+dir)
			return nil
		}
	}
	return nil, nil
}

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
func openInputs(ctx context.Context, l *launch) (_ func(), err error) {
	t, p := l.attempt, l.program
	set := staging.Name{Root: p.Root, Times: p.Times}
	if l.submitted() != nil {
		if set, err = t.fetchSubmittedInputs(ctx); err != nil {
			return nil, err
		}
	}
	if l.inputs, err = l.x.files.inputsOf(t.start.Key.Job, set); err != nil {
		return nil, err
	}
	if err := l.inputs.open(ctx, p); err != nil {
		return nil, err
	}
	if l.inputs.internal == nil && p.Table+p.ArgumentsFile != "" {
		return nil, errors.New("the file with the job's arguments is missing")
	}
	l.expose(l.inputs.files.ReadOnlyDir, readOnly)

	if t.tasks != nil {
		return nil, t.tasks.open(l.inputs.internal, p.Table)
	}
	return nil, nil
}

// readLongArguments adds the arguments and variables that were too long for a message, and so came as a file.
func readLongArguments(_ context.Context, l *launch) (func(), error) {
	if l.program.ArgumentsFile == "" {
		return nil, nil
	}

	p := *l.program
	data, err := disk.ReadSmall(disk.FS{Dir: l.inputs.internal}, p.ArgumentsFile)
	if err != nil {
		return nil, fmt.Errorf("read the file with the long argument list: %w", err)
	}
	extra, err := wire.DecodeArguments(data)
	if err != nil {
		return nil, err
	}

	p.Argv = slices.Concat(p.Argv, extra.Args)
	p.Env = slices.Concat(p.Env, extra.Env)
	l.program = &p
	return nil, nil
}

// makeWorkDir creates the worker's directory with the job's files: an overlay on the pilot's one copy of them, or a copy
// of its own. The directory is removed when the attempt is discarded.
func makeWorkDir(ctx context.Context, l *launch) (undo func(), err error) {
	supervisor, slot, id := l.x.supervisor, l.spec.Slot, l.spec.ID
	newDir := supervisor.NewOverlayDir
	switch {
	case usesOtherWorkersDir(l):
		newDir = supervisor.NewViewDir
	case !wantsOverlay(ctx, l):
		if l.dir, err = supervisor.NewWorkDir(slot, id); err != nil {
			return nil, err
		}
		l.attempt.workDir = l.dir
		if err := errors.Join(l.dir.Root().MkdirAll(staging.ProjectDir, 0o700), enterWorkDir(l)); err != nil {
			return nil, err
		}
		return copyInputs(ctx, l)
	}

	// The directory comes first, so that the workers' guards start while one worker writes the lower layer.
	if l.dir, err = newDir(slot, id, l.inputs.lowerDir()); err != nil {
		return nil, err
	}
	l.attempt.workDir = l.dir
	if err := l.inputs.writeLower(ctx); err != nil {
		return nil, err
	}
	return nil, enterWorkDir(l)
}

// enterWorkDir makes the project in the worker's new directory the one in which its processes start.
func enterWorkDir(l *launch) error {
	if err := l.dir.Chdir(staging.ProjectDir); err != nil {
		return err
	}

	l.root = l.dir.Path()
	if l.plan.Root.HasKernel() || !l.plan.Root.IsOwn() {
		l.expose(l.root, readWrite)
		return nil
	}

	// The pilot uses the project's path, so a sandboxed job must not replace a directory on it. A mount point cannot be
	// renamed or removed.
	top := l.dir.Top()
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
func openWorkspace(ctx context.Context, l *launch) (_ func(), err error) {
	cfg := staging.WorkspaceConfig{
		Dir:      l.dir.Own(),
		Inputs:   l.inputs.files,
		Aliases:  []string{l.dir.Path(), realPath(l.dir.Path())},
		Umask:    disk.Umask(l.program.Umask),
		Notifier: &l.x.notifier,
		Reused:   l.kind == kindSweep,
	}
	if s := l.submitted(); s != nil {
		cfg.Aliases = append(cfg.Aliases, s.Root)
	}
	if l.dir.Top() != l.dir.Own() {
		if cfg.Lower, err = l.inputs.openLower(ctx, cfg.Notifier); err != nil {
			return nil, err
		}
	}

	if l.dir.HasOverlay() {
		l.lower = cfg.Lower
	}
	if l.space, err = staging.NewWorkspace(ctx, cfg); err != nil {
		return nil, err
	}
	if cfg.Lower != nil && !l.space.IsPristine() { // the files would be lost with the results of the first task
		l.inputs.needsCopies.Store(&errNeedsCopies)
		return l.space.Close, errNeedsCopies
	}
	return l.space.Close, nil
}

// connectStdin connects the standard input to one of the job's files, or to a channel to the launcher.
func connectStdin(_ context.Context, l *launch) (func(), error) {
	switch name := l.program.Stdin; {
	case name != "":
		l.openStdin = func(_ context.Context, spec *process.Spec) (err error) {
			// A directory must never be passed to a worker, because paths relative to its descriptor lead out of a sandbox.
			spec.Stdin, err = disk.FS{Dir: l.dir.Root()}.OpenRegular(name)
			if err != nil {
				return fmt.Errorf("open standard input: %w", err)
			}
			return nil
		}
	case l.program.Channel:
		l.openStdin = func(ctx context.Context, spec *process.Spec) (err error) {
			spec.Stdin, err = l.openChannel(ctx)
			if err != nil {
				return fmt.Errorf("open a channel to the launcher: %w", err)
			}

			dir := l.x.channelDir()
			if l.plan.Root.IsIsolated() { // the workers of all jobs share the usual directory
				dir = filepath.Join(l.tempDir, filepath.Base(dir))
			}
			spec.Env = append(slices.Clip(spec.Env), access.ChannelDirVariable+"="+dir)
			return nil
		}
	}
	return nil, nil
}

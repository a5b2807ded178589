package executor

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/access"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// makeWorkDir creates the worker's directory. It returns no undo function, because the directory holds the
// results and is removed only when they are discarded.
func makeWorkDir(_ context.Context, l *launch) (func(), error) {
	dir, err := l.x.supervisor.NewWorkDir(l.spec.Slot, l.spec.ID)
	if err != nil {
		return nil, err
	}
	l.dir = dir
	l.root = dir.Path()
	l.expose(l.root, readWrite)
	t := l.attempt
	t.workDir = dir
	t.results.dir = dir
	return nil, nil
}

// writeInputs writes the job's files into the worker's directory.
func writeInputs(ctx context.Context, l *launch) (func(), error) {
	p := l.program
	set := staging.Name{Root: p.Root, Times: p.Times}
	if l.submitted() != nil {
		var err error
		set, err = l.attempt.fetchSubmittedInputs(ctx)
		if err != nil {
			return nil, err
		}
	}
	if set.Root.IsZero() {
		return nil, nil
	}
	job, files := l.attempt.start.Key.Job, &l.x.files
	if !files.has(job, set) {
		return nil, errors.New("the job's input files are missing on this host")
	}
	if len(p.ReadOnly) == 0 {
		return nil, staging.Materialize(ctx, set, files.store, l.dir.Root())
	}
	shared, err := files.store.ReadOnlyTree(ctx, job, set, p.ReadOnly)
	if err != nil {
		return nil, err
	}
	l.expose(shared, readOnly)
	return nil, staging.MaterializeWithReadOnly(ctx, set, files.store, l.dir.Root(), p.ReadOnly, shared)
}

// readLongArguments adds the arguments and variables that were too long for a message, and so came as a file.
func readLongArguments(_ context.Context, l *launch) (func(), error) {
	if l.program.ArgumentsFile == "" {
		return nil, nil
	}
	p, root := *l.program, l.dir.Root()
	data, err := disk.ReadSmall(disk.FS{Dir: root}, p.ArgumentsFile)
	if err == nil {
		err = root.Remove(p.ArgumentsFile)
	}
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

// takeBaseline records the state of the worker's directory. Files that differ from it afterwards are results.
func takeBaseline(ctx context.Context, l *launch) (func(), error) {
	baseline, err := staging.TakeBaseline(ctx, l.dir.Root())
	if err != nil {
		return nil, err
	}
	baseline.Umask = disk.Umask(l.program.Umask)
	if s := l.submitted(); s != nil {
		baseline.Alias = s.Root
	}
	l.baseline = baseline
	return nil, nil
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

package executor

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/enter"
	"github.com/zorilla-grid/zorilla/pilot/internal/discarded"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// submitPaths is a pilot's state for jobs from zorilla's sbatch. Such jobs see their files at the same
// paths as on the submitting machine.
type submitPaths struct {
	checked sync.Map      // the project paths for which a mount namespace has worked
	linked  chan struct{} // a semaphore that lets one job at a time create symbolic links, since a path can lead to only one job's directory
}

// fetchSubmittedInputs downloads the files of a job from zorilla's sbatch. The launcher reads the files
// only now, when the job starts, as a scheduler would.
func (a *attempt) fetchSubmittedInputs(ctx context.Context) (staging.Name, error) {
	set, err := a.askForSet(ctx, wire.StreamInputs, &a.start.Key)
	if err != nil {
		return set, fmt.Errorf("request the job's input files: %w", err)
	}

	x := a.x
	p := a.start.Program
	fetch := x.files.expect(x.Agent.Context(), core.Fetch{
		Job:   a.start.Key.Job,
		Root:  set.Root,
		Times: set.Times,
		From:  p.Holders,
		Swarm: p.Swarm,
	})

	done := make(chan error, 1)
	x.Agent.Go(func() { done <- fetch() }) // the download ends at the latest when the job is dropped
	select {
	case err = <-done:
	case <-ctx.Done():
		err = ctx.Err()
	}
	return set, err
}

// exposeSubmitPaths makes the files of a job from zorilla's sbatch appear at their paths on the submitting
// machine. It uses mounts, or symbolic links if the host forbids mounts and the user allows links.
func exposeSubmitPaths(ctx context.Context, w workerSettings, l *launch) (func(), error) {
	s := w.submitted()
	if s == nil {
		return nil, nil
	}

	binds, err := w.submitBinds(s)
	if err != nil {
		return nil, err
	}
	for i, b := range binds {
		if binds[i].Real, err = l.resolveSource(b); err != nil {
			return nil, unfit(err)
		}
		if strings.HasPrefix(l.x.Dir.Path, b.Path+"/") {
			err := fmt.Errorf("the pilot's scratch directory is inside %s, and mounting the job's files there would hide it", b.Path)
			return nil, unfit(hint.Errorf(err, "choose another directory with --set %s.scratch=DIR", l.x.Site))
		}
	}

	paths := &l.x.submitPaths
	if _, ok := paths.checked.Load(s.Root); !ok && !l.plan.Root.IsOwn() {
		err = enter.CheckBinds(ctx, binds...)
	}
	switch {
	case err == nil:
		if !l.plan.Root.IsOwn() {
			paths.checked.Store(s.Root, true)
		}
		if err := bindMissingParent(w, l, s.Root); err != nil {
			return nil, err
		}
		for _, b := range binds {
			l.bind(b)
		}
		return nil, nil
	case ctx.Err() != nil:
		return nil, err
	case w.program.Once != nil:
		return nil, unfit(fmt.Errorf("cannot mount the project at %s: %w", s.Root, err))
	case !s.Link:
		err = fmt.Errorf("cannot mount the project at %s: %w", s.Root, err)
		return nil, unfit(hint.Errorf(err, "run zorilla slurm --link to use a symbolic link instead"))
	}

	undo, err := paths.link(ctx, binds)
	return undo.run, err
}

// bindMissingParent mounts the directory above the worker's project at the parent of root, if the host lacks that parent.
// Files that the job writes to ../results are then results. Otherwise they would be written to a tmpfs.
func bindMissingParent(w workerSettings, l *launch, root string) error {
	parent := filepath.Dir(root)
	hidesBind := slices.ContainsFunc(l.entry.Binds, func(b mountns.Bind) bool { return isBelow(b.Path, parent) })
	if l.plan.Root.IsIsolated() || exists(parent) || hidesBind {
		return nil
	}

	above, err := disk.OpenRoot(filepath.Dir(w.dir.Path()))
	if err != nil {
		return err
	}
	defer above.Close()
	l.bind(mountns.Bind{Path: parent, Real: filepath.Dir(w.dir.Path())})
	return above.MkdirAll(filepath.Base(root), 0o700) // the mount point of the project
}

// reportCoveredFiles warns about the files that a job from zorilla's sbatch creates in a directory of the host that its
// mounts have covered, such as the one above the project.
func reportCoveredFiles(_ context.Context, w *workerSettings, l *launch) (undo func(), err error) {
	lacksMountPoint := func(b mountns.Bind) bool { return !exists(b.Path) }
	if w.submitted() == nil || l.plan.Root.IsIsolated() || !slices.ContainsFunc(l.entry.Binds, lacksMountPoint) {
		return nil, nil
	}

	dir := l.x.Dir.Own("covers-" + l.spec.ID)
	root, err := makeRoot(dir)
	if err != nil {
		return nil, err
	}
	l.entry.Covers = dir

	found := new(discards)
	w.discards = found
	w.reviews = append(w.reviews, func(wire.Exit, *taskStream) []string {
		found.files = discarded.FindCovered(disk.FS{Dir: root})
		if len(found.files) == 0 {
			return nil
		}
		return []string{discardedWarning(found.files, false)}
	})
	return func() {
		root.Close()
		_ = disk.Remove(dir) //nolint:forbidigo // the path is in the pilot's own directory, with which a leftover is removed
	}, nil
}

// resolveSource returns the directory to mount for b. A sandbox must already contain it, because the job's links and
// installers can name any path.
func (l *launch) resolveSource(b mountns.Bind) (string, error) {
	switch {
	case !l.plan.Root.IsIsolated():
		return b.Real, nil
	case !l.plan.IsSandboxed():
		return realPath(b.Real), nil
	}

	real, visible := l.resolveVisible(b.Real)
	if !visible {
		return "", hint.Errorf(fmt.Errorf("%s leads out of the sandbox", b.Path), "if you trust the job with its target, add that with --bind")
	}
	return real, nil
}

// environmentPrefix returns the directory of the Python environment that the layers activate, or "".
func environmentPrefix(layers []layer) string {
	return cmp.Or(packagesVariable(layers, "VIRTUAL_ENV"), packagesVariable(layers, "CONDA_PREFIX"))
}

// submitBinds lists the directories that a job from zorilla's sbatch must see. The project comes last,
// because it may be inside the Python environment.
func (w workerSettings) submitBinds(s *wire.Submitted) (binds []mountns.Bind, err error) {
	dir := w.dir.Path()
	for i, path := range s.Inputs {
		binds = append(binds, mountns.Bind{Path: path, Real: filepath.Join(dir, wire.InputName(i))})
	}
	if s.Environment != "" {
		prefix := environmentPrefix(w.layers)
		relative, inProject := strings.CutPrefix(s.Environment, s.Root+"/")
		switch {
		case prefix == "": // no layer has an environment to show
		case inProject:
			err = createLink(w.dir.Root(), wire.Link{Path: relative, Target: prefix})
		default:
			binds = append(binds, mountns.Bind{Path: s.Environment, Real: prefix})
		}
	}
	return append(binds, mountns.Bind{Path: s.Root, Real: dir}), err
}

// link waits until no other job of this pilot has symbolic links, and makes a link for each directory in
// binds. The caller must run the returned list, also after an error.
func (p *submitPaths) link(ctx context.Context, binds []mountns.Bind) (undoList, error) {
	select {
	case p.linked <- struct{}{}:
	case <-ctx.Done():
		return nil, ctx.Err()
	}
	undo := undoList{func() { <-p.linked }}
	for _, b := range binds {
		remove, err := mountns.Link(b)
		if link, ok := errors.AsType[*os.LinkError](err); ok {
			err = link.Err // drop the worker's directory from the message, so that all jobs report the same error
		}
		if err != nil {
			err = fmt.Errorf("this host allows neither a mount namespace nor a symbolic link at %s: %w", b.Path, err)
			return undo, unfit(hint.Errorf(err, "run the whole workflow as one job, without Slurm: zorilla run --cores N --out . COMMAND"))
		}
		undo = append(undo, remove)
	}
	return undo, nil
}

package executor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Programs record the absolute paths of their files, and users write such paths into scripts. A worker can therefore see
// its directory at the path that the project has on the user's machine. The guard of its slot makes that mount, so a task
// pays nothing for it, and the pilot goes on using the directory's own path.
//
// With the mount, ".." is the parent of the project's path. On a host that has the user's own project, a local run would use
// the same directory. On any other host a [cover] replaces it, so that new files there are returned.

// A projectMount is the decision whether the workers of a job on this pilot get the mount. They may share a lower layer,
// which has the mount points, so the first worker decides for all.
type projectMount struct {
	mu        sync.Mutex
	isDecided bool
	view      mountns.View // without the directories of a worker
	err       error        // why there is no mount
}

// mountProject makes the worker's processes see their directory at the project's path. If that is impossible or might hide
// something, they run without it, unless the program names that path.
func mountProject(ctx context.Context, w *workerSettings, l *launch) (undo func(), err error) {
	wanted := w.program.ProjectPath
	if wanted == nil || l.x.NoProjectMount {
		return nil, nil
	}

	m := &w.inputs.projectMount
	m.mu.Lock()
	if m.isDecided && m.err == nil {
		view := m.view
		m.mu.Unlock()
		if undo, err = openView(ctx, w, l, view); err != nil {
			return nil, fmt.Errorf("mount the project at %s: %w", wanted.Path, err)
		}
		return undo, nil
	}
	defer m.mu.Unlock()

	if !m.isDecided {
		m.view, m.err = planView(ctx, *w, l)
		if m.err == nil {
			undo, m.err = openView(ctx, w, l, m.view)
		}
		m.isDecided = ctx.Err() == nil
	}

	switch {
	case ctx.Err() != nil:
		return undo, context.Cause(ctx)
	case m.err == nil:
		return undo, nil
	case wanted.NamedBy == "", reachesOwnProject(*w, l):
		l.attempt.log.Info("the worker does not see its directory at the project's path", "reason", m.err)
		return nil, nil
	}
	err = fmt.Errorf("%s names the project's path %s, but the worker's copy cannot be mounted there: %w", wanted.NamedBy, wanted.Path, m.err)
	err = hint.Errorf(err, "use paths that are relative to the project")
	return nil, unfit(hint.Errorf(err, "if the path means the host's own files, add --set %s.mount_project=false, or put that key in your sites file", l.x.Site))
}

// planView returns the view for the workers of a job, or the reason why they can have none.
func planView(ctx context.Context, w workerSettings, l *launch) (view mountns.View, err error) {
	if err := checkGuardMounts(w, l); err != nil {
		return view, err
	}
	switch {
	case l.plan.Root.IsIsolated():
		return view, errors.New("the job has a sandbox or an image")
	case !l.x.supervisor.HasGuards():
		return view, errors.New("that needs Linux")
	}

	wanted := w.program.ProjectPath
	isOwn := reachesOwnProject(w, l)
	if isOwn && wanted.PrefersOwn {
		return view, errors.New("the program may need the user's own directory")
	}

	existing, rest, err := splitAtMissing(wanted.Path)
	if err != nil {
		return view, err
	}
	view.Name = wanted.Path
	view.Path = filepath.Join(existing, rest)
	if rest != "" {
		view.Covered = existing
		return view, checkExposed(wanted, &view)
	}

	if !isOwn {
		view.Covered = filepath.Dir(view.Path)
		if err := checkExposed(wanted, &view); err != nil {
			return view, err
		}
	}
	view.Kept = environmentsInPlace(w.layers, view.Path)
	return view, checkHidden(ctx, w, l, &view)
}

// reachesOwnProject reports whether the project's path leads to the user's own directory without the mount. A program that
// names the path then uses the same files as in a local run.
func reachesOwnProject(w workerSettings, l *launch) bool {
	wanted := w.program.ProjectPath
	isOwn := wanted.Identity != "" && disk.Identity(wanted.Path) == wanted.Identity
	return isOwn && !l.plan.Root.IsIsolated()
}

// splitAtMissing returns the deepest directory on a path that this user can reach, without links, and the rest of the path.
func splitAtMissing(path string) (existing, rest string, err error) {
	for dir := path; ; dir = filepath.Dir(dir) {
		if _, err := os.Lstat(dir); err != nil && dir != "/" {
			rest = filepath.Join(filepath.Base(dir), rest)
			continue
		}
		if info, err := os.Stat(dir); err != nil || !info.IsDir() {
			return "", "", fmt.Errorf("%s is not a directory on this host", dir)
		}
		return realPath(dir), rest, nil
	}
}

// environmentsInPlace returns the environments in the host's project to which a worker's directory would have links of the
// same names. Each such link would lead to itself.
func environmentsInPlace(layers []layer, project string) (names []string) {
	for _, layer := range layers {
		for _, link := range layer.links {
			if link.Target == filepath.Join(project, link.Path) && !slices.Contains(names, link.Path) {
				names = append(names, link.Path)
			}
		}
	}
	return names
}

// openView gives the worker's directory a planned view, and starts a program there to see that the mounts work. After an
// error, the worker is as it was before.
func openView(ctx context.Context, w *workerSettings, l *launch, view mountns.View) (_ func(), err error) {
	var undo undoList
	defer func() {
		if err != nil {
			w.dir.SetView(nil)
			undo.run()
		}
	}()

	var c *cover
	view.Real = w.dir.Path()
	if view.Covered != "" {
		if c, err = newCover(*w, l, &view); err != nil {
			return nil, err
		}
		undo = append(undo, c.remove)
	}
	for _, name := range view.Kept { // after an error, the links replace these directories
		if err := makeMountPoint(w.dir.Root(), name); err != nil {
			return nil, err
		}
	}

	w.dir.SetView(&view)
	host := enclosure{x: l.x, driver: nativeDriver{}}
	if _, err := host.output(ctx, process.Spec{Slot: l.spec.Slot, ID: l.spec.ID, Argv: []string{"/bin/sh", "-c", ":"}}); err != nil {
		l.attempt.log.Info("cannot mount the project", "error", err)
		return nil, errors.New("the host allows no such mount")
	}

	if c != nil {
		c.attach(w)
	}
	return undo.run, nil
}

// makeMountPoint creates an empty directory, unless there is one.
func makeMountPoint(root *os.Root, name string) error {
	if err := root.MkdirAll(name, 0o777); err != nil {
		return err
	}
	if entries, err := fs.ReadDir(disk.FS{Dir: root}, name); err != nil || len(entries) > 0 {
		return fmt.Errorf("the job's files and its packages both have %s", name)
	}
	return nil
}

// projectPaths returns the paths at which the worker's processes see their directory, besides its own.
func projectPaths(w workerSettings) []string {
	view := w.dir.View()
	if view == nil {
		return nil
	}
	return slices.Compact([]string{view.Name, view.Path})
}

// namedTexts returns the worker's arguments and variables, and the other texts that may name files of the host.
func namedTexts(w workerSettings, login []string) []string {
	p := w.program
	texts := slices.Concat(p.Argv, p.JVM, p.Env, login)
	for i, text := range texts {
		texts[i] = wire.ExpandHostPaths(text, func(wire.HostPath) string { return "" })
	}
	for _, entry := range p.SearchPaths {
		texts = append(texts, entry.Variable+"="+entry.Dir)
	}
	for _, layer := range w.layers {
		texts = append(texts, layer.env...)
		for _, link := range layer.links {
			texts = append(texts, link.Target)
		}
	}
	return texts
}

package executor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/internal/discarded"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/changes"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A cover holds the directories above the mount at the project's path, up to the first that the host has. The host's
// entries of that one remain visible. New files, such as ../results, are moved into the workspace after each program, and
// are then results as they are without the mount.
type cover struct {
	dir       string
	root      *os.Root
	workspace *os.Root
	levels    []coverLevel // from the project's parent upwards
}

// A coverLevel is one directory of a cover.
type coverLevel struct {
	name   string   // its path in the cover
	path   string   // its path for the program
	target string   // the directory of the workspace that gets its new files
	fixed  []string // the mount points and the host's links in it, sorted
	ofHost bool     // it replaces a directory of the host, which is often the home directory
}

// newCover creates the cover for a view, and sets view.Cover.
func newCover(w workerSettings, l *launch, view *mountns.View) (_ *cover, err error) {
	c := &cover{dir: l.x.Dir.Own("covers-" + l.spec.ID)}
	defer func() {
		if err != nil {
			c.remove()
		}
	}()

	view.Cover = c.dir
	named := append(namedTexts(w, l.x.Environment.env), l.x.Dir.Path, l.x.Packages.Dir)
	for _, in := range l.attempt.siteInputs {
		named = append(named, in.Src)
	}
	isComplete, err := view.WriteCover(named)
	if err != nil {
		return nil, err
	}

	info, err := os.Stat(view.Covered) //nolint:forbidigo // the directory is the host's
	isPublic := err != nil || info.Mode()&fs.ModeSticky != 0
	if (!isComplete || isPublic) && w.program.ProjectPath.NamedBy == "" {
		return nil, fmt.Errorf("it would hide other files in %s", view.Covered)
	}

	if c.root, err = disk.OpenRoot(c.dir); err != nil {
		return nil, err
	}
	if c.workspace, err = disk.OpenRoot(w.dir.Own()); err != nil {
		return nil, err
	}

	target := staging.ProjectDir
	for dir := view.Path; dir != view.Covered; {
		dir = path.Dir(dir)
		target = path.Dir(target)
		level := coverLevel{
			name:   path.Join(".", strings.TrimPrefix(dir, view.Covered)),
			path:   dir,
			target: target,
			ofHost: dir == view.Covered,
		}
		if level.fixed, err = entryNames(c.root, level.name); err != nil {
			return nil, err
		}
		c.levels = append(c.levels, level)
	}
	return c, nil
}

// attach makes a worker collect the new files after each of its programs.
func (c *cover) attach(w *workerSettings) {
	lost := new(discards)
	w.cover = c
	w.discards = lost
	w.reviews = append(w.reviews, func(wire.Exit, *taskStream) []string {
		lost.files = c.collect()
		if len(lost.files) == 0 {
			return nil
		}
		return []string{discardedWarning(lost.files, false)}
	})
}

// collect moves the new files into the workspace, and returns the paths of those that it cannot move. New caches in the
// host's directory stay for the next task.
func (c *cover) collect() (lost []string) {
	for _, level := range c.levels {
		names, err := entryNames(c.root, level.name)
		if err != nil {
			lost = append(lost, level.path)
		}

		for _, name := range names {
			_, isFixed := slices.BinarySearch(level.fixed, name)
			if isFixed || (level.ofHost && discarded.IsCache(name)) {
				continue
			}
			if err := moveEntry(c.root, path.Join(level.name, name), c.workspace, level.target); err != nil {
				lost = append(lost, path.Join(level.path, name))
			}
		}
	}
	return lost
}

// lendOutsideFiles gives a worker with a cover the files that its previous attempt has written above the project.
func lendOutsideFiles(_ context.Context, w workerSettings, l *launch) (func(), error) {
	c := w.cover
	if c == nil || l.attempt.start.From.Root.IsZero() {
		return nil, nil
	}

	for _, level := range c.levels {
		names, err := entryNames(c.workspace, level.target)
		for _, name := range names {
			file := path.Join(level.target, name)
			if !isBelow(staging.ProjectDir, file) && !slices.Contains(level.fixed, name) {
				err = errors.Join(err, moveEntry(c.workspace, file, c.root, level.name))
			}
		}
		if err != nil {
			return nil, fmt.Errorf("restore the files outside the project: %w", err)
		}
	}
	return nil, nil
}

// viewsOfWorkspace returns the directories whose new files become a part of the workspace at top. The receiver may be nil.
func (c *cover) viewsOfWorkspace(top string) (views []mountns.Bind) {
	if c == nil {
		return nil
	}
	for _, level := range c.levels {
		if level.path != "/" {
			views = append(views, mountns.Bind{Path: level.path, Real: path.Join(top, level.target)})
		}
	}
	return views
}

func (c *cover) remove() {
	for _, root := range []*os.Root{c.root, c.workspace} {
		if root != nil {
			root.Close()
		}
	}
	_ = disk.Remove(c.dir) //nolint:forbidigo // the path is in the pilot's own directory, with which a leftover is removed
}

// entryNames returns the sorted names in a directory.
func entryNames(root *os.Root, dir string) ([]string, error) {
	d, err := disk.OpenDir(root, dir)
	if err != nil {
		return nil, err
	}
	defer d.Close()
	return changes.List(d)
}

// moveEntry moves a file or directory into the directory dir of another tree. It adds to its name if that is taken.
func moveEntry(from *os.Root, file string, to *os.Root, dir string) error {
	if err := to.MkdirAll(dir, 0o700); err != nil { // an upper layer may lack it
		return err
	}

	name := path.Join(dir, path.Base(file))
	for {
		_, err := to.Lstat(name)
		if err != nil && !isBelow(staging.ProjectDir, name) {
			break
		}
		name += "~"
	}

	mover := disk.Mover{From: from, To: to}
	defer mover.Close()
	return mover.Move(file, name)
}

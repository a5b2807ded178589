package staging

import (
	"context"
	"fmt"
	"os"
	"strings"

	"github.com/zorilla-grid/zorilla/staging/changes"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A resultDir receives the results of a program. It is opened when it gets its first entry.
type resultDir struct {
	from  *os.Root // the workspace
	umask disk.Umask
	path  string
	// inPlace makes the workspace's own [ProjectDir] the directory, instead of path. Most results are then already there.
	inPlace bool
	// rest, if not empty, is the path in the workspace to which inPlace moves the entries that are not results.
	rest string

	root  *os.Root
	mover disk.Mover
	names map[string]bool // the results; true for one that includes its contents
}

// nameOf returns the name among the results of a selected file of the project.
func (d *resultDir) nameOf(name string) string {
	if d.inPlace {
		return name // the launcher renames a worker's files itself
	}
	return ResultName(name)
}

func (d *resultDir) open() (err error) {
	if d.root != nil {
		return nil
	}
	if d.inPlace {
		d.root, err = openProject(d.from)
	} else {
		d.root, err = disk.OpenRoot(d.path)
	}
	d.mover = disk.Mover{From: d.from, To: d.root}
	d.names = make(map[string]bool)
	return err
}

// openProject opens [ProjectDir]. It creates that directory if the program has removed it, or if the upper layer of an
// overlayfs mount lacks it.
func openProject(workspace *os.Root) (*os.Root, error) {
	dir := ""
	for elem := range strings.SplitSeq(ProjectDir, "/") {
		dir = join(dir, elem)
		if info, err := workspace.Lstat(dir); err == nil && info.IsDir() {
			continue
		}
		workspace.Remove(dir) // on overlayfs, a device marks a removed directory
		if err := workspace.Mkdir(dir, 0o700); err != nil {
			return nil, err
		}
	}
	return disk.OpenDir(workspace, ProjectDir)
}

func (d *resultDir) close() {
	if d.root != nil {
		d.mover.Close()
		d.root.Close()
	}
}

// isAt reports whether a path of the workspace is already the result with the given name.
func (d *resultDir) isAt(path, name string) bool { return d.inPlace && path == join(ProjectDir, name) }

// move makes a path of the workspace a result.
func (d *resultDir) move(path, name string) error {
	if err := d.makeDirs(parent(path), parent(name)); err != nil {
		return err
	}
	d.names[name] = true
	if d.isAt(path, name) {
		return nil
	}
	return d.mover.Move(path, name)
}

// makeDirs creates the directory name and its parents among the results. They get the modes of the workspace's directory
// path and its parents.
func (d *resultDir) makeDirs(path, name string) error {
	if err := d.open(); err != nil || name == "" {
		return err
	}
	if _, exists := d.names[name]; exists {
		return nil
	}
	d.names[name] = false
	if path == "" || containsProject(path) {
		return d.umask.Mkdir(d.root, name, 0o777)
	}

	if err := d.makeDirs(parent(path), parent(name)); err != nil || d.isAt(path, name) {
		return err
	}
	info, err := d.from.Lstat(path)
	if err != nil {
		return err
	}
	if !info.IsDir() { // a path of the baseline may now lead through a link
		return fmt.Errorf("%s is no longer a directory", path)
	}
	return makeDir(d.root, name, info.Mode().Perm()|0o700)
}

// prune removes the entries that are not results.
func (d *resultDir) prune(ctx context.Context) error {
	isPartial := func(e *changes.Entry) bool {
		whole, isResult := d.names[e.Path]
		return isResult && !whole
	}
	walker := changes.Walker{Enter: isPartial, Visit: func(e *changes.Entry) error {
		if _, isResult := d.names[e.Path]; isResult {
			return e.Err
		}
		return disk.RemoveBelow(e.Dir, e.Base)
	}}
	return walker.Walk(ctx, d.root)
}

// finish completes the directory, unless there are no results.
func (d *resultDir) finish(ctx context.Context, list *changeList) error {
	if d.root == nil && len(list.changes) == 0 {
		return nil
	}
	if err := d.open(); err != nil {
		return err
	}

	var err error
	switch {
	case d.rest != "":
		err = d.setRestAside(ctx)
	case d.inPlace:
		err = d.prune(ctx)
	}
	if err != nil {
		return err
	}

	if len(list.changes) == 0 {
		return nil
	}
	return disk.ReplaceFile(d.root, ChangesName, list.text(), 0o644)
}

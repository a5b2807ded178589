package changes

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"slices"

	"golang.org/x/sync/errgroup"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

const (
	maxDepth   = 200 // limits a walk, because every directory on the current path is held open
	maxHelpers = 4   // additional goroutines of a parallel walk
)

var errTooDeep = errors.New("the path is more than 200 directories deep")

// An Entry is a file that a walk visits. It is valid only during the visit.
type Entry struct {
	Path string   // slash-separated, relative to the start of the walk
	Dir  *os.Root // the parent directory
	Base string   // the entry's name in Dir
	Info fs.FileInfo
	Err  error // why a directory cannot be listed

	parent *Entry
	depth  int
	self   *os.Root // the open directory, if the walk enters it
	names  []string // the sorted entries of self that the walk visits
	// partial is set if names may omit entries. Those are unchanged since known was recorded.
	partial bool
	known   *File
}

// Has reports whether a directory that the walk enters has an entry of the given name.
func (e *Entry) Has(name string) bool {
	if _, found := slices.BinarySearch(e.names, name); found {
		return true
	}
	return e.partial && e.known.has(name)
}

// A Walker walks a tree. It visits the entries of each directory in the order of their names, and a directory
// before its entries. It does not follow symbolic links, and skips entries that disappear before they are visited.
type Walker struct {
	// Visit is called for each entry. It may return [fs.SkipDir].
	Visit func(*Entry) error
	// Enter, if not nil, is called before a directory is opened, and reports whether to descend into it.
	Enter func(*Entry) bool
	// Select, if not nil, reports whether to visit a path. The other entries cost no system call, and
	// [Entry.Has] does not know them.
	Select func(path string, isDir bool) bool
	// Prefix is the path of the directory in which the walk starts.
	Prefix string

	choose  func(dir *Entry) error // sets the names of an open directory; nil means all
	missing func(*Entry) error     // called instead of Visit for a name that does not exist; may be nil
	helpers *errgroup.Group        // walks subdirectories concurrently; may be nil
}

// Walk visits the entries below root.
func (w Walker) Walk(ctx context.Context, root *os.Root) error {
	top := &Entry{Path: w.Prefix, self: root}
	if err := w.list(top); err != nil {
		return err
	}
	return w.visitAll(ctx, top)
}

// walkParallel is like Walk, but visits the entries from several goroutines, in no specified order.
func (w Walker) walkParallel(ctx context.Context, root *os.Root) error {
	w.helpers = new(errgroup.Group)
	w.helpers.SetLimit(maxHelpers)
	return cmp.Or(w.Walk(ctx, root), w.helpers.Wait())
}

func (w Walker) list(dir *Entry) (err error) {
	switch {
	case w.choose != nil:
		return w.choose(dir)
	case w.Select != nil:
		return w.listSelected(dir)
	}
	dir.names, err = List(dir.self)
	return err
}

func (w Walker) listSelected(dir *Entry) error {
	d, err := dir.self.OpenFile(".", disk.ReadFlags, 0)
	if err != nil {
		return err
	}
	defer d.Close()

	entries, err := readDir(d)
	for _, e := range entries {
		if w.Select(join(dir.Path, e.Name()), e.IsDir()) {
			dir.names = append(dir.names, e.Name())
		}
	}
	slices.Sort(dir.names)
	return err
}

func (w Walker) visitAll(ctx context.Context, dir *Entry) error {
	for _, base := range dir.names {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		e := &Entry{Path: join(dir.Path, base), Dir: dir.self, Base: base, parent: dir, depth: dir.depth + 1}
		if err := w.visit(ctx, e); err != nil && !errors.Is(err, fs.SkipDir) {
			return err
		}
	}
	return nil
}

func (w Walker) visit(ctx context.Context, e *Entry) (err error) {
	e.Info, err = e.Dir.Lstat(e.Base)
	switch {
	case errors.Is(err, fs.ErrNotExist) && w.missing != nil:
		return w.missing(e)
	case errors.Is(err, fs.ErrNotExist):
		return nil
	case err != nil:
		return err
	}

	if e.Info.IsDir() && (w.Enter == nil || w.Enter(e)) {
		w.open(e)
	}
	err = w.Visit(e)
	if e.self == nil {
		return err
	}
	if err != nil || e.Err != nil {
		e.self.Close()
		return err
	}

	descend := func() error {
		defer e.self.Close()
		return w.visitAll(ctx, e)
	}
	if w.helpers != nil && w.helpers.TryGo(descend) {
		return nil
	}
	return descend()
}

// open opens and lists a directory, or sets its Err.
func (w Walker) open(e *Entry) {
	if e.depth >= maxDepth {
		e.Err = errTooDeep
		return
	}
	e.self, e.Err = disk.OpenDir(e.Dir, e.Base)
	if e.Err == nil {
		e.Err = w.list(e)
	}
	removed := errors.Is(e.Err, fs.ErrNotExist) || (e.Err != nil && e.isReplaced())
	if removed {
		e.Err = nil // the directory was just removed, so treat it as empty
	}
}

// isReplaced reports whether another type of file has taken the place of a directory.
func (e *Entry) isReplaced() bool {
	info, err := e.Dir.Lstat(e.Base)
	return err == nil && !info.IsDir()
}

// List returns the sorted names in a directory.
func List(dir *os.Root) ([]string, error) {
	d, err := dir.OpenFile(".", disk.ReadFlags, 0) // these flags save package os four system calls
	if err != nil {
		return nil, err
	}
	defer d.Close()
	names, err := d.Readdirnames(-1)
	slices.Sort(names)
	return names, err
}

// join adds a name to a slash-separated path.
func join(dir, base string) string {
	if dir == "" {
		return base
	}
	return dir + "/" + base
}

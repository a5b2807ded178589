package staging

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

// maxDepth limits the depth of a walk, because every directory on the current path is held open.
const maxDepth = 200

var errTooDeep = errors.New("the path is more than 200 directories deep")

// A walkEntry is an entry visited by a walk.
type walkEntry struct {
	path string // slash-separated, relative to the start of the walk
	dir  *os.Root
	base string // the entry's file name within its parent directory
	info fs.FileInfo
	err  error // why a directory cannot be listed

	names []string // the sorted entries of a directory that the walk enters
}

// has reports whether a directory has an entry of the given name.
func (f *walkEntry) has(name string) bool {
	_, found := slices.BinarySearch(f.names, name)
	return found
}

// A walker walks a tree in the order of [wire.ComparePaths]. It does not follow symbolic links, and skips
// entries that disappear before they are visited.
type walker struct {
	// visit is called for each entry. It may return fs.SkipDir.
	visit func(*walkEntry) error
	// enter, if not nil, is called before a directory is opened, and reports whether to descend into it.
	enter func(*walkEntry) bool
	// helpers, if not nil, walks subdirectories concurrently. The order of visits is then unspecified.
	helpers *errgroup.Group
}

// walkParallel visits the entries below dir from several goroutines.
func walkParallel(ctx context.Context, dir *os.Root, visit func(*walkEntry) error) error {
	w := walker{visit: visit}
	return w.walkParallel(ctx, dir)
}

func (w *walker) walkParallel(ctx context.Context, dir *os.Root) error {
	w.helpers = new(errgroup.Group)
	w.helpers.SetLimit(maxWriters)
	return cmp.Or(w.walk(ctx, dir, ""), w.helpers.Wait())
}

// walk visits the entries below dir. The argument at is the path of dir relative to the start of the walk,
// and is empty for the top.
func (w *walker) walk(ctx context.Context, dir *os.Root, at string) error {
	names, err := list(dir)
	if err != nil {
		return err
	}
	return w.names(ctx, dir, at, names, 1)
}

func (w *walker) names(ctx context.Context, dir *os.Root, at string, names []string, depth int) error {
	for _, base := range names {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		if err := w.visitEntry(ctx, &walkEntry{path: join(at, base), dir: dir, base: base}, depth); err != nil {
			return err
		}
	}
	return nil
}

func (w *walker) visitEntry(ctx context.Context, f *walkEntry, depth int) error {
	var err error
	if f.info, err = f.dir.Lstat(f.base); err != nil {
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	}
	var sub *os.Root
	if f.info.IsDir() && (w.enter == nil || w.enter(f)) {
		if depth >= maxDepth {
			f.err = errTooDeep
		} else if sub, f.err = disk.OpenDir(f.dir, f.base); f.err == nil {
			f.names, f.err = list(sub)
		}
		if errors.Is(f.err, fs.ErrNotExist) {
			f.err = nil // the directory was just removed, so treat it as empty
		}
	}
	if err := w.visit(f); err != nil || f.err != nil || sub == nil {
		if sub != nil {
			sub.Close()
		}
		if errors.Is(err, fs.SkipDir) {
			return nil
		}
		return err
	}
	below := func() error {
		defer sub.Close()
		return w.names(ctx, sub, f.path, f.names, depth+1)
	}
	if w.helpers != nil && w.helpers.TryGo(below) {
		return nil
	}
	return below()
}

// list returns the sorted names in a directory.
func list(dir *os.Root) ([]string, error) {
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

// parent returns the directory part of a slash-separated path, or "" for a path at the top.
func parent(path string) string {
	for i := len(path) - 1; i >= 0; i-- {
		if path[i] == '/' {
			return path[:i]
		}
	}
	return ""
}

package staging

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"runtime"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/store"
)

// Materialize writes a set, whose blobs a store holds, into a worker's working directory.
// Every file is a copy of its own, with the hard links that the set lists, because workers may change what they are
// given; where the file system can, the copy shares its blocks. Permission bits
// and times are kept, except that a directory's owner may always use it. What is
// there already under a name of the set is replaced. Nothing is written outside
// root, whatever the set says.
//
// Files without a known time get one a little in the past, so that whatever the
// program writes is newer: see [TakeBaseline].
func Materialize(ctx context.Context, set Name, store *Store, root *os.Root) error {
	return materialize(ctx, set, store, root, func(*wire.File) bool { return true })
}

// materialize writes those entries for which wanted says so; the directories that they are in
// are there, or wanted too.
func materialize(ctx context.Context, set Name, store *Store, root *os.Root, wanted func(*wire.File) bool) error {
	return tree{top: root, store: store, wanted: wanted}.materialize(ctx, set)
}

func (t tree) materialize(ctx context.Context, set Name) error {
	t.past = time.Now().Add(-2 * time.Second).Truncate(time.Second)
	if err := t.store.mending(ctx, set, func() error { return new(t).write(ctx, set) }); err != nil {
		return fmt.Errorf("materialize: %w", err)
	}
	return nil
}

// Making files costs more than all else that happens to small ones. A directory makes one at a time, so
// several directories are filled at once.
const (
	maxWriters = 4
	batchFiles = 256
)

// tree writes the entries of a set below a directory, one manifest after the other.
type tree struct {
	top      *os.Root
	store    *Store
	wanted   func(*wire.File) bool
	past     time.Time
	readOnly bool // nobody will write its files: they need not be copies

	dirs   []treeDir // that the next entry may be in
	closed []treeDir // that no later entry is in

	inodes map[uint32]string // the first path that was written for each [wire.File.Inode]
}

// treeDir is a directory whose time is set when all is in it.
type treeDir struct {
	path  string
	mtime int64
}

// A fileBatch is files and links of one directory.
type fileBatch struct {
	dir     string
	entries []int // of their manifest
}

func (t *tree) write(ctx context.Context, set Name) error {
	l, err := openInputs(ctx, set, t.store.lists)
	if err != nil {
		return err
	}
	next, err := l.next(ctx)
	for next != nil && err == nil {
		var ahead errgroup.Group // decodes the next manifest meanwhile
		this := next
		ahead.Go(func() (err error) { next, err = l.next(ctx); return err })
		err = cmp.Or(disk.Error(t.writeLeaf(ctx, this)), ahead.Wait())
	}
	if err != nil {
		return err
	}
	t.leave("")
	return t.setTimes()
}

// writeLeaf writes the entries of one manifest.
func (t *tree) writeLeaf(ctx context.Context, l *leaf) error {
	batches, err := t.makeDirs(ctx, l)
	if err == nil {
		err = t.fill(ctx, l, batches)
	}
	if err == nil {
		err = t.link(l)
	}
	if err == nil {
		err = t.setTimes()
	}
	return err
}

// link replaces the copies of a file that has several names by hard links. On a file system
// without hard links they remain copies.
func (t *tree) link(l *leaf) error {
	for i := range l.files {
		f := &l.files[i]
		if f.Inode == 0 || t.readOnly || !t.wanted(f) {
			continue
		}
		if t.inodes == nil {
			t.inodes = make(map[uint32]string)
		}
		first, ok := t.inodes[f.Inode]
		if !ok {
			t.inodes[f.Inode] = f.Path
			continue
		}
		if err := relink(t.top, first, f.Path); err != nil {
			return fmt.Errorf("%s: %w", f.Path, err)
		}
	}
	return nil
}

// relink replaces the file at path by a hard link to the file first. If the link cannot be
// made, the file stays as it is and relink returns nil.
func relink(root *os.Root, first, path string) error {
	temp := join(parent(path), ".zorilla-link")
	if root.Link(first, temp) != nil {
		return nil
	}
	if err := root.Rename(temp, path); err != nil {
		return errors.Join(err, root.Remove(temp))
	}
	root.Remove(temp) //nolint:errcheck // it exists only if both were the same file already
	return nil
}

// makeDirs makes the directories of a manifest, and returns its other entries.
func (t *tree) makeDirs(ctx context.Context, l *leaf) (batches []fileBatch, err error) {
	for i := range l.files {
		f := &l.files[i]
		if f.Absent != 0 || !t.wanted(f) {
			continue
		}
		t.leave(f.Path)
		if f.Mode&wire.ModeDir == 0 {
			if n := len(batches); n == 0 || batches[n-1].dir != parent(f.Path) || len(batches[n-1].entries) == batchFiles {
				batches = append(batches, fileBatch{dir: parent(f.Path)})
			}
			last := &batches[len(batches)-1]
			last.entries = append(last.entries, i)
			continue
		}
		t.dirs = append(t.dirs, treeDir{f.Path, l.time(i)})
		name, err := localPath(f.Path)
		if err = cmp.Or(err, context.Cause(ctx)); err == nil {
			err = makeDir(t.top, name, fs.FileMode(f.Mode&0o777)|0o700)
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", f.Path, err)
		}
	}
	return batches, nil
}

// leave notes that no more entries follow for the directories that a path is not in.
func (t *tree) leave(path string) {
	for n := len(t.dirs); n > 0 && !isBelow(path, t.dirs[n-1].path); n-- {
		t.dirs, t.closed = t.dirs[:n-1], append(t.closed, t.dirs[n-1])
	}
}

// setTimes sets the times of the directories that are complete.
func (t *tree) setTimes() error {
	for _, d := range t.closed {
		if d.mtime == 0 {
			continue
		}
		name, _ := localPath(d.path)
		if err := t.top.Chtimes(name, time.Time{}, time.Unix(0, d.mtime)); err != nil {
			return err
		}
	}
	t.closed = nil
	return nil
}

// fill writes the files and links of a manifest.
func (t *tree) fill(ctx context.Context, l *leaf, batches []fileBatch) error {
	var taken atomic.Int64
	g, ctx := errgroup.WithContext(ctx)
	for range min(maxWriters, runtime.GOMAXPROCS(0), len(batches)) {
		g.Go(func() error {
			buf, small := make([]byte, store.SmallFile), t.store.NewSmallReader()
			for n := taken.Add(1); n <= int64(len(batches)); n = taken.Add(1) {
				if err := t.batch(ctx, l, batches[n-1], small, buf); err != nil {
					return err
				}
			}
			return nil
		})
	}
	return g.Wait()
}

func (t *tree) batch(ctx context.Context, l *leaf, b fileBatch, from *store.SmallReader, buf []byte) error {
	name, err := localPath(cmp.Or(b.dir, "."))
	if err != nil {
		return fmt.Errorf("%s: %w", b.dir, err)
	}
	dir, err := t.top.OpenRoot(name)
	if err != nil {
		return err
	}
	defer dir.Close()
	small := disk.NewSmallWriter(dir)
	defer small.Close()
	for _, i := range b.entries {
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		f := &l.files[i]
		base, err := localPath(path.Base(f.Path))
		switch {
		case err != nil:
		case f.Mode&wire.ModeLink != 0:
			err = replacing(dir, base, func() error { return dir.Symlink(filepath.FromSlash(f.Link), base) })
		case t.smallFile(small, from, base, f, l.time(i)):
		case t.readOnly && t.store.LinkTo(filepath.Join(t.top.Name(), name, base), f):
			when := time.Unix(0, cmp.Or(l.time(i), t.past.UnixNano()))
			err = cmp.Or(dir.Chmod(base, t.mode(f)), dir.Chtimes(base, when, when))
		default:
			err = t.file(dir, base, f, l.time(i), buf)
		}
		if err != nil {
			return fmt.Errorf("%s: %w", f.Path, err)
		}
	}
	return nil
}

// localPath returns a path as this system writes it.
func localPath(path string) (string, error) {
	if runtime.GOOS != "windows" {
		return path, nil
	}
	name, err := filepath.Localize(path)
	if err != nil {
		return "", errors.New("it cannot be a file's name on this system")
	}
	return name, nil
}

// makeDir makes a directory, or uses the one that is there. It is a real one: a
// link in its place is removed, so that no file is written through it.
func makeDir(dir *os.Root, base string, mode fs.FileMode) error {
	err := dir.Mkdir(base, 0o700)
	if errors.Is(err, fs.ErrExist) {
		fi, serr := dir.Lstat(base)
		switch {
		case serr != nil:
			return serr
		case !fi.IsDir():
			if err = dir.Remove(base); err == nil {
				err = dir.Mkdir(base, 0o700)
			}
		default:
			return dir.Chmod(base, mode)
		}
	}
	if err == nil && mode != 0o700 {
		err = dir.Chmod(base, mode)
	}
	return err
}

// replacing makes something new; what has its name is removed.
func replacing(dir *os.Root, base string, make func() error) error {
	err := make()
	if errors.Is(err, fs.ErrExist) {
		if err = dir.Remove(base); err == nil {
			err = make()
		}
	}
	return err
}

// smallFile is a short cut for file, and reports whether it has written the file.
func (t *tree) smallFile(w *disk.SmallWriter, from *store.SmallReader, base string, f *wire.File, mtime int64) bool {
	if w == nil || f.Size > store.SmallFile || len(f.Chunks) != 1 {
		return false
	}
	data, err := from.Read(f)
	return err == nil && w.Write(base, data, t.mode(f), cmp.Or(mtime, t.past.UnixNano()))
}

// mode returns the permission bits that a file gets.
func (t *tree) mode(f *wire.File) fs.FileMode {
	if t.readOnly {
		return fs.FileMode(f.Mode & 0o555)
	}
	return fs.FileMode(f.Mode & 0o777)
}

// file writes one file from the store.
func (t *tree) file(dir *os.Root, base string, f *wire.File, mtime int64, buf []byte) error {
	var out *os.File
	err := replacing(dir, base, func() (err error) {
		out, err = dir.OpenFile(base, disk.CreateFlags, 0o600)
		return err
	})
	if err != nil {
		return err
	}
	when := t.past
	if mtime != 0 {
		when = time.Unix(0, mtime)
	}
	err = cmp.Or(t.store.CopyTo(out, f, buf), out.Chmod(t.mode(f)), out.Close(), dir.Chtimes(base, when, when))
	if err != nil {
		dir.Remove(base) // best effort: no half a file
	}
	return err
}

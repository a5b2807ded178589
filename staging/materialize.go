package staging

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/store"
)

const smallBlob = store.SmallFile

// Materialize writes a set, whose blobs a store holds, into a worker's sandbox.
// Every file is a copy of its own, because workers may change what they are
// given; where the file system can, the copy shares its blocks. Permission bits
// and times are kept, except that a directory's owner may always use it. What is
// there already under a name of the set is replaced. Nothing is written outside
// root, whatever the set says.
//
// Files without a known time get one a little in the past, so that whatever the
// program writes is newer: see [TakeSnapshot].
func Materialize(ctx context.Context, set Name, store *Store, root *os.Root) error {
	return materialize(ctx, set, store, root, func(*wire.File) bool { return true })
}

// materialize writes those entries for which wanted says so; the directories that they are in
// are there, or wanted too.
func materialize(ctx context.Context, set Name, store *Store, root *os.Root, wanted func(*wire.File) bool) error {
	t := &tree{top: root, store: store, wanted: wanted, past: time.Now().Add(-2 * time.Second).Truncate(time.Second), buf: make([]byte, smallBlob)}
	defer t.close()
	if err := t.write(ctx, set); err != nil {
		return fmt.Errorf("materialize: %w", err)
	}
	return nil
}

// tree writes the entries of a set below a directory, in their order.
type tree struct {
	top    *os.Root
	store  *Store
	wanted func(*wire.File) bool
	past   time.Time
	buf    []byte // for small chunks

	dirs []treeDir // that the next entry may be in
	in   *os.Root  // the directory of the last entry; nil: none is open
	at   string    // its path
}

// treeDir is a directory whose time is set when all is in it.
type treeDir struct {
	path  string
	mtime int64
}

func (t *tree) write(ctx context.Context, set Name) error {
	l, err := openListing(ctx, set, t.store.lists)
	if err != nil {
		return err
	}
	for {
		next, err := l.next(ctx)
		if err != nil {
			return err
		}
		if next == nil {
			return t.leave("")
		}
		for i := range next.files {
			if ctx.Err() != nil {
				return context.Cause(ctx)
			}
			if f := &next.files[i]; f.Absent == 0 && t.wanted(f) {
				if err := t.entry(f, next.time(i)); err != nil {
					return fmt.Errorf("%s: %w", f.Path, disk.Error(err))
				}
			}
		}
	}
}

// leave sets the times of directories that a path is not in.
func (t *tree) leave(path string) error {
	for n := len(t.dirs); n > 0 && !isBelow(path, t.dirs[n-1].path); n-- {
		d := t.dirs[n-1]
		t.dirs = t.dirs[:n-1]
		if d.mtime == 0 {
			continue
		}
		name, _ := localPath(d.path)
		if err := t.top.Chtimes(name, time.Time{}, time.Unix(0, d.mtime)); err != nil {
			return err
		}
	}
	return nil
}

func (t *tree) close() {
	if t.in != nil && t.in != t.top {
		t.in.Close()
	}
	t.in = nil
}

// dir opens the directory of an entry; that of the last one is still open.
func (t *tree) dir(path string) (*os.Root, error) {
	if t.in != nil && t.at == path {
		return t.in, nil
	}
	t.close()
	t.in, t.at = t.top, path
	if path == "" {
		return t.in, nil
	}
	name, err := localPath(path)
	if err == nil {
		t.in, err = t.top.OpenRoot(name)
	}
	if err != nil {
		t.in = nil
	}
	return t.in, err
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

func (t *tree) entry(f *wire.File, mtime int64) error {
	if err := t.leave(f.Path); err != nil {
		return err
	}
	at := parent(f.Path)
	dir, err := t.dir(at)
	if err != nil {
		return err
	}
	base := f.Path
	if at != "" {
		base = f.Path[len(at)+1:]
	}
	if base, err = localPath(base); err != nil {
		return err
	}
	switch {
	case f.Mode&wire.ModeDir != 0:
		t.dirs = append(t.dirs, treeDir{f.Path, mtime})
		return makeDir(dir, base, fs.FileMode(f.Mode&0o777)|0o700)
	case f.Mode&wire.ModeLink != 0:
		return replacing(dir, base, func() error { return dir.Symlink(filepath.FromSlash(f.Link), base) })
	}
	return t.file(dir, base, f, mtime)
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

// file writes one file from the store's chunks.
func (t *tree) file(dir *os.Root, base string, f *wire.File, mtime int64) (err error) {
	var out *os.File
	err = replacing(dir, base, func() (err error) {
		out, err = dir.OpenFile(base, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		return err
	})
	if err != nil {
		return err
	}
	defer func() {
		if cerr := out.Close(); err == nil {
			err = cerr
		}
		if err == nil {
			when := t.past
			if mtime != 0 {
				when = time.Unix(0, mtime)
			}
			err = dir.Chtimes(base, when, when)
		}
		if err != nil {
			dir.Remove(base) // best effort: no half a file
		}
	}()
	if err := t.store.CopyTo(out, f, t.buf); err != nil {
		return err
	}
	return out.Chmod(fs.FileMode(f.Mode & 0o777))
}

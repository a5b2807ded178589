//go:build unix

package disk

import (
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

const (
	maxDepth  = 64  // directories that are open at a time; deeper ones are moved up first
	maxPasses = 64  // over a directory that others still write to
	maxMounts = 32  // that lie on one another
	batch     = 512 // names read at a time
)

// errCrossing says that a name leads to what is mounted there.
var errCrossing = errors.New("it is a mount point")

// Remove removes a file, or a directory with all that is in it, but nothing of
// what is mounted there: that is unmounted, or stays as it is. It is no error
// when nothing is there. Directories that their owner has made unreadable are
// opened up. It goes on after errors; then it returns a [*Leftover].
func Remove(path string) error {
	path = filepath.Clean(path)
	dir, err := os.Open(filepath.Dir(path))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer dir.Close()
	return RemoveIn(dir, filepath.Base(path))
}

// RemoveIn removes name in an open directory as [Remove] does.
func RemoveIn(dir *os.File, name string) error { return removeIn(dir, name, newView()) }

func removeIn(dir *os.File, name string, v view) error {
	if name == "." || name == ".." || filepath.Base(name) != name {
		return &fs.PathError{Op: "remove", Path: name, Err: fs.ErrInvalid}
	}
	r := remover{view: v}
	r.remove(int(dir.Fd()), name, filepath.Join(dir.Name(), name), 0)
	return r.left.err()
}

// A remover removes one tree. It names each directory by its descriptor, so that
// nobody can lead it elsewhere by exchanging what a path leads to.
type remover struct {
	view view
	left Leftover
	top  int      // the directory that the tree begins with
	deep []string // what was moved into it from below maxDepth
}

// remove removes one name, and reports whether it is gone. Path is for errors.
func (r *remover) remove(dir int, name, path string, depth int) bool {
	for mounts := 0; ; mounts++ {
		fd, err := r.remove1(dir, name)
		switch {
		case err == nil && fd < 0:
			return true
		case err == nil:
			return r.removeDir(dir, fd, name, path, depth)
		case errors.Is(err, errCrossing):
			if mounts < maxMounts && unmount(dir, name, path) == nil {
				continue
			}
			err = ErrMounted
		}
		return r.leave(path, err)
	}
}

// remove1 removes what can be removed at once. It enters a directory that is not
// empty.
func (r *remover) remove1(dir int, name string) (fd int, err error) {
	err = unix.Unlinkat(dir, name, 0)
	if err == nil || errors.Is(err, unix.ENOENT) {
		return -1, nil
	}
	if errors.Is(err, unix.EBUSY) { // a file: in use, or another is mounted on it
		if mounted, e := r.view.mounted(dir, name); e == nil && mounted {
			err = errCrossing
		}
		return -1, err
	}
	if e := unix.Unlinkat(dir, name, unix.AT_REMOVEDIR); e == nil || errors.Is(e, unix.ENOENT) {
		return -1, nil
	}
	fd, e := r.view.enter(dir, name)
	if errors.Is(e, unix.ENOTDIR) || errors.Is(e, unix.ELOOP) {
		return -1, err // a file: what unlink said counts
	}
	return fd, e
}

func (r *remover) leave(path string, err error) bool {
	r.left.add(&fs.PathError{Op: "remove", Path: path, Err: err})
	return false
}

// removeDir removes a directory that was entered as fd, which it closes.
func (r *remover) removeDir(parent, fd int, name, path string, depth int) bool {
	f := os.NewFile(uintptr(fd), path)
	defer f.Close()
	if depth == 0 {
		r.top = fd
	}
	if depth >= maxDepth {
		up := ".deep-" + rand.Text()
		if err := unix.Renameat(parent, name, r.top, up); err != nil {
			return r.leave(path, err)
		}
		r.deep = append(r.deep, up)
		return true
	}
	before := r.left
	var err error
	for range maxPasses {
		r.left = before // what resisted is tried again
		some := r.empty(f, path, depth)
		if depth == 0 {
			for len(r.deep) > 0 {
				up := r.deep[len(r.deep)-1]
				r.deep = r.deep[:len(r.deep)-1]
				some = r.remove(fd, up, filepath.Join(path, up), 1) || some
			}
		}
		if err = unix.Unlinkat(parent, name, unix.AT_REMOVEDIR); err == nil || errors.Is(err, unix.ENOENT) {
			return true
		}
		if !some && !openUp(fd) {
			break
		}
	}
	if len(r.left.Errs) == len(before.Errs) && r.left.More == before.More {
		r.leave(path, err) // nothing in it resisted, it does
	}
	return false
}

// openUp lets us change a directory that its owner, one of our programs, has
// closed. It reports whether that has changed anything.
func openUp(fd int) bool {
	var st unix.Stat_t
	return unix.Fstat(fd, &st) == nil && st.Mode&0o700 != 0o700 && unix.Fchmod(fd, 0o700) == nil
}

// empty removes what a directory holds, and reports whether some of it is gone.
func (r *remover) empty(f *os.File, path string, depth int) (some bool) {
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		r.leave(path, err)
		return false
	}
	for {
		names, err := f.Readdirnames(batch)
		for _, n := range names {
			some = r.remove(int(f.Fd()), n, filepath.Join(path, n), depth+1) || some
		}
		if errors.Is(err, io.EOF) || err == nil && len(names) == 0 {
			return some
		}
		if err != nil {
			r.leave(path, err)
			return some
		}
	}
}

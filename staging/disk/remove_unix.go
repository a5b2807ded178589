//go:build unix

package disk

import (
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"

	"golang.org/x/sys/unix"
)

const (
	maxDepth   = 64  // maximum number of nested directories open at once; a deeper one is moved to the top of the tree and removed from there
	maxPasses  = 64  // maximum number of attempts to empty a directory that is still being written to
	maxMounts  = 32  // maximum number of file systems to unmount from one mount point
	maxUnlinks = 4   // maximum number of files that are unlinked at a time
	batch      = 512 // number of directory entries read at a time
)

// errCrossing means that a name is a mount point.
var errCrossing = errors.New("the path is a mount point")

// Remove removes a file, or a directory and its contents. It never removes anything from a file system
// that is mounted there. Such a file system is either unmounted or left in place. It is not an error if
// path does not exist. Directories that their owner has made unreadable are made accessible first. Remove
// continues after errors, and then returns a [*Leftover].
func Remove(path string) error {
	path = filepath.Clean(path)
	dir, err := os.OpenFile(filepath.Dir(path), os.O_RDONLY|unix.O_DIRECTORY, 0) // a named pipe would block
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer dir.Close()
	return RemoveIn(dir, filepath.Base(path))
}

// RemoveExceptMounts is like [Remove], but never unmounts a file system. It is for directories of the
// user. The error matches [ErrMounted] if a file system is mounted at or below path.
func RemoveExceptMounts(path string) error {
	path = filepath.Clean(path)
	dir, err := os.OpenFile(filepath.Dir(path), os.O_RDONLY|unix.O_DIRECTORY, 0)
	if err != nil {
		return err
	}
	defer dir.Close()
	r := remover{mounts: newMountDetector(), keepMounts: true}
	return r.removeTree(dir, filepath.Base(path))
}

// RemoveIn removes name in an open directory as [Remove] does.
func RemoveIn(dir *os.File, name string) error { return removeIn(dir, name, newMountDetector()) }

func removeIn(dir *os.File, name string, v mountDetector) error {
	r := remover{mounts: v}
	return r.removeTree(dir, name)
}

// A remover removes one tree. It refers to each directory by descriptor, so that replacing an element of a
// path cannot redirect it elsewhere.
type remover struct {
	mounts   mountDetector
	leftover Leftover
	top      int      // descriptor of the tree's top directory
	deep     []string // directories moved from below maxDepth into the top directory

	keepMounts bool // do not try to unmount
}

// removeTree removes name from dir. It refuses a name that does not refer to an entry of dir, such as ".."
// or "/".
func (r *remover) removeTree(dir *os.File, name string) error {
	isEntry := name != "" && name != "." && name != ".." && !strings.Contains(name, "/")
	if !isEntry {
		return &fs.PathError{Op: "remove", Path: name, Err: fs.ErrInvalid}
	}

	r.remove(int(dir.Fd()), name, filepath.Join(dir.Name(), name), 0)
	return r.leftover.err()
}

// remove removes name from dir, and reports whether it is gone. The path is used in errors.
func (r *remover) remove(dir int, name, path string, depth int) bool {
	for mounts := 0; ; mounts++ {
		fd, err := r.remove1(dir, name)
		switch {
		case err == nil && fd < 0:
			return true
		case err == nil:
			return r.removeDir(dir, fd, name, path, depth)
		case errors.Is(err, errCrossing):
			if !r.keepMounts && mounts < maxMounts && unmount(dir, name, path) == nil {
				continue
			}
			err = ErrMounted
		}
		return r.recordFailure(path, err)
	}
}

// remove1 removes a file or an empty directory, and returns -1. For a directory that is not empty, it
// returns an open descriptor instead.
func (r *remover) remove1(dir int, name string) (fd int, err error) {
	err = unix.Unlinkat(dir, name, 0)
	if err == nil || errors.Is(err, unix.ENOENT) {
		return -1, nil
	}
	if errors.Is(err, unix.EBUSY) { // the file is in use, or another file is mounted on it
		if mounted, e := r.mounts.mounted(dir, name); e == nil && mounted {
			err = errCrossing
		}
		return -1, err
	}
	if e := unix.Unlinkat(dir, name, unix.AT_REMOVEDIR); e == nil || errors.Is(e, unix.ENOENT) {
		return -1, nil
	}
	fd, e := r.mounts.enter(dir, name)
	if errors.Is(e, unix.ENOTDIR) || errors.Is(e, unix.ELOOP) {
		return -1, err // not a directory, so return the error of unlink
	}
	return fd, e
}

func (r *remover) recordFailure(path string, err error) bool {
	r.leftover.add(&fs.PathError{Op: "remove", Path: path, Err: err})
	return false
}

// removeDir removes the directory that is open as fd, and closes fd.
func (r *remover) removeDir(parent, fd int, name, path string, depth int) bool {
	f := os.NewFile(uintptr(fd), path)
	defer f.Close()
	if depth == 0 {
		r.top = fd
	}

	if depth >= maxDepth {
		up := ".deep-" + rand.Text()
		if err := unix.Renameat(parent, name, r.top, up); err != nil {
			return r.recordFailure(path, err)
		}
		r.deep = append(r.deep, up)
		return true
	}

	before := r.leftover
	var err error
	for range maxPasses {
		// Discard the errors of the previous attempt to empty the directory, because the same paths are
		// tried again.
		r.leftover = before
		removedAny := r.removeEntries(f, path, depth)
		if depth == 0 {
			for len(r.deep) > 0 {
				up := r.deep[len(r.deep)-1]
				r.deep = r.deep[:len(r.deep)-1]
				removedAny = r.remove(fd, up, filepath.Join(path, up), 1) || removedAny
			}
		}

		if err = unix.Unlinkat(parent, name, unix.AT_REMOVEDIR); err == nil || errors.Is(err, unix.ENOENT) {
			return true
		}
		if !removedAny && !makeAccessible(fd) {
			break
		}
	}

	if len(r.leftover.Errs) == len(before.Errs) && r.leftover.More == before.More {
		r.recordFailure(path, err) // no entry failed, so report the directory itself
	}
	return false
}

// makeAccessible gives the owner full access to a directory whose mode a worker has restricted. It reports whether
// it changed the mode.
func makeAccessible(fd int) bool {
	var st unix.Stat_t
	return unix.Fstat(fd, &st) == nil && st.Mode&0o700 != 0o700 && unix.Fchmod(fd, 0o700) == nil
}

// removeEntries removes the entries of a directory, and reports whether it removed any.
func (r *remover) removeEntries(f *os.File, path string, depth int) (removedAny bool) {
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		r.recordFailure(path, err)
		return false
	}
	for {
		names, err := f.Readdirnames(batch)
		rest := unlinkMany(int(f.Fd()), names)
		removedAny = removedAny || len(rest) < len(names)
		for _, n := range rest {
			removedAny = r.remove(int(f.Fd()), n, filepath.Join(path, n), depth+1) || removedAny
		}
		if errors.Is(err, io.EOF) || (err == nil && len(names) == 0) {
			return removedAny
		}
		if err != nil {
			r.recordFailure(path, err)
			return removedAny
		}
	}
}

// unlinkMany unlinks the files among many names of a directory, and returns the other names. It makes several calls
// at a time, because each may wait for the disk.
func unlinkMany(dir int, names []string) (rest []string) {
	const perThread = 32
	if len(names) < 2*perThread {
		return names
	}

	rest = slices.Clone(names)
	var wg sync.WaitGroup
	for part := range slices.Chunk(rest, max(perThread, (len(rest)+maxUnlinks-1)/maxUnlinks)) {
		wg.Go(func() {
			for i, name := range part {
				if unix.Unlinkat(dir, name, 0) == nil {
					part[i] = ""
				}
			}
		})
	}
	wg.Wait()
	return slices.DeleteFunc(rest, func(name string) bool { return name == "" })
}

package inplace

import (
	"crypto/rand"
	"errors"
	"io"
	"io/fs"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/staging/codefile"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// parallelCalls is the number of goroutines of [inParallel]. A sweep has thousands of results, and each call spends its
// time in the kernel or waits for a file server.
const parallelCalls = 4

// inParallel calls do with each element of list, in no specified order, and returns when all calls have ended.
func inParallel[T any](list []T, do func(T)) {
	var wg sync.WaitGroup
	for part := range slices.Chunk(list, len(list)/parallelCalls+1) {
		wg.Go(func() {
			for _, item := range part {
				do(item)
			}
		})
	}
	wg.Wait()
}

// create atomically creates the file to with the content of from. It never replaces an existing file. The
// name part must be an unused temporary name in the same directory as to.
func create(from, to, part string) error {
	if err := link(from, to); err == nil || errors.Is(err, fs.ErrExist) {
		return err
	}
	if err := duplicate(from, part); err != nil {
		return err
	}
	defer os.Remove(part)
	if link(part, to) == nil {
		return nil
	}
	if exists(to) {
		return fs.ErrExist
	}
	return os.Rename(part, to) // fall back to a rename, because the file system has no hard links
}

// link creates a hard link to a file, or a copy of a symbolic link.
func link(from, to string) error {
	if target, err := os.Readlink(from); err == nil {
		return os.Symlink(target, to)
	}
	return os.Link(from, to)
}

// duplicate links a file to a second name, or copies it if that fails. After an error, no copy remains.
func duplicate(from, to string) error {
	info, err := os.Lstat(from)
	if err != nil {
		return err
	}
	if err := link(from, to); err == nil || !info.Mode().IsRegular() {
		return err
	}

	in, err := os.Open(from)
	if err != nil {
		return err
	}
	defer in.Close()

	out, err := disk.NewUmask(0).OpenFile(disk.Paths{}, to, os.O_WRONLY|os.O_EXCL, info.Mode().Perm())
	if err != nil {
		return err
	}
	err = disk.CopySparse(out, in, info.Size())
	if err = errors.Join(err, disk.Flush(out), out.Close(), os.Chtimes(to, time.Now(), info.ModTime())); err != nil {
		os.Remove(to)
	}
	return err
}

// move renames a file or link to a free name. Between file systems it makes a durable copy first.
func move(from, to string) error {
	if os.Rename(from, to) == nil {
		return nil
	}
	if err := duplicate(from, to); err != nil {
		return err
	}
	if err := disk.SyncTrees(to); err != nil {
		return err
	}
	return os.Remove(from)
}

// exchangeInSteps emulates exchange on file systems that cannot swap two names atomically.
func exchangeInSteps(part, path string) error {
	aside := part + "." + rand.Text()
	if link(path, aside) != nil {
		if err := os.Rename(path, aside); err != nil {
			return err
		}
	}
	if err := os.Rename(part, path); err != nil {
		if exists(path) {
			return errors.Join(err, os.Remove(aside))
		}
		return errors.Join(err, os.Rename(aside, path))
	}
	return os.Rename(aside, part)
}

// equal reports whether two paths are both directories, are links with the same target, or are files with
// the same content and the same execute bit. Unreadable paths are not equal.
func equal(a, b string) bool {
	x, errA := os.Lstat(a)
	y, errB := os.Lstat(b)
	switch {
	case errA != nil || errB != nil || x.Mode().Type() != y.Mode().Type():
		return false
	case x.IsDir() || os.SameFile(x, y):
		return true
	case isLink(x):
		s, errA := os.Readlink(a)
		t, errB := os.Readlink(b)
		return errA == nil && errB == nil && s == t
	}
	return x.Size() == y.Size() && x.Mode()&0o100 == y.Mode()&0o100 && sameBytes(a, b, x.Size())
}

// extends reports whether the regular file a consists of the content of b, which is not empty, and more.
func extends(a, b string) bool {
	x, errA := os.Lstat(a)
	y, errB := os.Lstat(b)
	bothExist := errA == nil && errB == nil
	if !bothExist || !x.Mode().IsRegular() || !y.Mode().IsRegular() {
		return false
	}
	return y.Size() > 0 && x.Size() > y.Size() && sameBytes(a, b, y.Size())
}

// sameBytes reports whether the first size bytes of two files are equal.
func sameBytes(a, b string, size int64) bool {
	var files [2]*os.File
	for i, path := range []string{a, b} {
		f, err := os.Open(path)
		if err != nil {
			return false
		}
		defer f.Close()
		files[i] = f
	}
	return disk.Equal(files[0], files[1], size)
}

// unchanged reports whether the file at path still has the mode, size and modification time in was.
func unchanged(path string, was fs.FileInfo) bool {
	now, err := os.Lstat(path)
	if err != nil || now.Mode() != was.Mode() || now.Size() != was.Size() {
		return false
	}
	return isLink(now) || now.ModTime().Equal(was.ModTime())
}

// head returns up to the first 64 bytes of a regular file, and nil for any other path.
func head(path string) []byte {
	if info, err := os.Stat(path); err != nil || !info.Mode().IsRegular() {
		return nil
	}
	f, err := os.Open(path)
	if err != nil {
		return nil
	}
	defer f.Close()
	b := make([]byte, codefile.HeadSize)
	n, _ := io.ReadFull(f, b)
	return b[:n]
}

func isLink(info fs.FileInfo) bool { return info.Mode()&fs.ModeSymlink != 0 }

// isDir reports whether a path is a directory. It does not follow a symbolic link.
func isDir(path string) bool {
	info, err := os.Lstat(path)
	return err == nil && info.IsDir()
}

func exists(path string) bool {
	_, err := os.Lstat(path)
	return err == nil
}

func sameFile(a, b string) bool {
	x, errA := os.Stat(a)
	y, errB := os.Stat(b)
	return errA == nil && errB == nil && os.SameFile(x, y)
}

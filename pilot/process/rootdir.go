package process

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/filelock"
)

// A supervisor's root directory contains two lock files, and one directory per slot that holds the slot's
// working directories. Cleaning the root removes nothing else, except the directories of [shortMark].
const (
	pilotLock  = ".zorilla-pilot" // held by the pilot and its guards
	useLock    = ".zorilla-use"   // held by the pilot, its guards, and every worker and its descendants
	slotPrefix = "slot-"
)

// openRoot makes or checks the directory of a supervisor and opens it.
func openRoot(path string) (*os.Root, error) {
	if err := os.Mkdir(path, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, fmt.Errorf("open supervisor: %w", err)
	}

	before, err := trusted(path)
	if err != nil {
		return nil, fmt.Errorf("open supervisor: %w", err)
	}

	root, err := os.OpenRoot(path)
	if err != nil {
		return nil, fmt.Errorf("open supervisor: %w", err)
	}
	after, err := root.Stat(".")
	if err == nil && !os.SameFile(before, after) {
		err = fmt.Errorf("%s: %w: it was replaced while being opened", path, ErrUnsafeRoot)
	}
	if err != nil {
		root.Close()
		return nil, fmt.Errorf("open supervisor: %w", err)
	}
	return root, nil
}

// trusted returns the result of Lstat for path, or an error if another user could have put files there.
func trusted(path string) (fs.FileInfo, error) {
	fi, err := os.Lstat(path)
	if err != nil {
		return nil, err
	}
	switch {
	case fi.Mode()&fs.ModeSymlink != 0:
		return nil, fmt.Errorf("%s: %w: it is a symbolic link", path, ErrUnsafeRoot)
	case !fi.IsDir():
		return nil, fmt.Errorf("%s: %w: it is not a directory", path, ErrUnsafeRoot)
	}
	if owner, ours := ownedByUs(fi); !ours {
		return nil, fmt.Errorf("%s: %w: it belongs to %s", path, ErrUnsafeRoot, owner)
	}
	if hasModeBits && fi.Mode().Perm()&0o077 != 0 {
		return nil, fmt.Errorf("%s: %w: its mode is %04o, but must be 0700", path, ErrUnsafeRoot, fi.Mode().Perm())
	}
	return fi, nil
}

// cleanRoot removes the slot directories of a root, and then its lock files.
func cleanRoot(root *os.Root) error {
	names, err := slotDirs(root)
	if err != nil {
		return err
	}
	var errs []error
	for _, n := range names {
		errs = append(errs, removeSlot(root, n))
	}
	if err := errors.Join(errs...); err != nil {
		return err
	}
	return removeLocks(root)
}

// removeLocks removes the lock files of a root that has no working directories left. It also removes the
// root itself, unless that contains other files.
func removeLocks(root *os.Root) error {
	for _, n := range []string{useLock, pilotLock} {
		if err := root.Remove(n); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return err
		}
	}
	os.Remove(root.Name()) // fails if the root contains other files
	return nil
}

func slotDirs(root *os.Root) ([]string, error) {
	d, err := root.Open(".")
	if err != nil {
		return nil, err
	}
	defer d.Close()
	all, err := d.Readdirnames(-1)
	if err != nil {
		return nil, err
	}
	var names []string
	for _, n := range all {
		if strings.HasPrefix(n, slotPrefix) {
			names = append(names, n)
		}
	}
	return names, nil
}

// RemoveStale removes the leftovers of dead pilots from the parent directory of root, including root
// itself. For each supervisor directory there whose pilot and guards are all gone, it kills any remaining
// processes and removes the working directories. It returns the directories that it cleaned.
//
// It skips directories that no supervisor created, that are in use, or that belong to other users. It may
// run concurrently with live pilots and with other calls of RemoveStale.
func RemoveStale(root string) ([]string, error) {
	parent := filepath.Dir(filepath.Clean(root))
	entries, err := os.ReadDir(parent)
	if err != nil {
		return nil, fmt.Errorf("look for leftovers of dead pilots: %w", err)
	}

	var cleaned []string
	var errs []error
	for _, e := range entries {
		if !e.IsDir() {
			continue
		}
		path := filepath.Join(parent, e.Name())
		if _, err := trusted(path); err != nil {
			continue
		}

		ok, err := removeIfStale(path)
		if err != nil {
			errs = append(errs, fmt.Errorf("remove leftovers of a dead pilot in %s: %w", path, err))
		}
		if ok {
			cleaned = append(cleaned, path)
		}
	}
	return cleaned, errors.Join(errs...)
}

// AnyInUse reports whether a pilot or a guard still uses a supervisor directory in parent. Call it after a
// successful [RemoveStale], which has removed the others.
func AnyInUse(parent string) bool {
	entries, _ := os.ReadDir(parent) // a directory that is gone is not in use
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool {
		_, err := os.Lstat(filepath.Join(parent, e.Name(), pilotLock))
		return err == nil && e.IsDir()
	})
}

func removeIfStale(path string) (bool, error) {
	dir, err := os.OpenRoot(path)
	if err != nil {
		return false, nil // removed in the meantime
	}
	defer dir.Close()

	if fi, err := dir.Lstat(pilotLock); err != nil || !fi.Mode().IsRegular() {
		return false, nil // not made by a supervisor
	}

	pilot, err := lockFile(dir, pilotLock, false)
	if errors.Is(err, ErrInUse) || errors.Is(err, fs.ErrNotExist) {
		return false, nil
	}
	if err != nil {
		return false, err
	}
	defer pilot.Close()

	use, err := killOrphansOf(dir) // a free lock proves nothing, because workers do not inherit an emulated one
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return false, err
	}
	if use != nil {
		defer use.Close()
	}

	if err := cleanRoot(dir); err != nil {
		return false, err
	}
	return true, nil
}

// lockFile opens the lock file, creating it if create is set, and takes the lock without waiting. The lock
// is held until every descriptor that was inherited or duplicated from the file is closed.
func lockFile(root *os.Root, name string, create bool) (*os.File, error) {
	flag := os.O_RDWR
	if create {
		flag |= os.O_CREATE
	}

	f, err := root.OpenFile(name, flag, 0o600)
	if err != nil {
		return nil, err
	}

	if err := filelock.Try(f, filelock.Exclusive); err != nil {
		f.Close()
		if errors.Is(err, filelock.ErrLocked) {
			return nil, ErrInUse
		}
		return nil, err
	}

	// Check that the locked file still has this name: RemoveStale may have removed it between opening and
	// locking.
	held, err1 := f.Stat()
	named, err2 := root.Lstat(name)
	if err1 != nil || err2 != nil || !os.SameFile(held, named) {
		f.Close()
		return nil, fs.ErrNotExist
	}
	return f, nil
}

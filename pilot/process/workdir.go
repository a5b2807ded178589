package process

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"

	"github.com/zorilla-grid/zorilla/gat/filelock"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A supervisor's root directory contains two lock files, and one directory per slot that holds the slot's
// working directories. Cleaning the root removes nothing else.
const (
	pilotLock  = ".zorilla-pilot" // held by the pilot and its guards
	useLock    = ".zorilla-use"   // held by the pilot, its guards, and every worker and its descendants
	slotPrefix = "slot-"
)

// WorkDir is the working directory of one worker. It is created before the worker starts, so that inputs
// can be written to it. It remains after the worker has ended, until Remove is called.
type WorkDir struct {
	path       string
	parent     *os.Root // the slot's directory
	dir        *os.Root
	list       *os.File // the same directory as dir, opened for listing; nil until needed
	supervisor *Supervisor
	id         string // name of the directory in parent
	slot       int

	once    sync.Once
	err     error
	tainted bool // a process that could not be killed may still use the directory; guarded by Supervisor.mu
}

// Root returns a handle that gives access only to the files inside the directory. Remove closes it.
func (s *WorkDir) Root() *os.Root { return s.dir }

// Path returns the absolute path of the working directory.
func (s *WorkDir) Path() string { return s.path }

// Renew ensures that Root refers to the directory that is now at Path, and recreates the directory if it
// is missing. Call it after the worker has ended, because a program may remove or replace its working
// directory.
func (s *WorkDir) Renew() error {
	now, err := s.parent.Lstat(s.id)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		err = s.parent.Mkdir(s.id, 0o700)
	case err == nil && !now.IsDir():
		err = errors.New("the program replaced its working directory with a file or link")
	case err == nil:
		if old, err := s.dir.Stat("."); err != nil || os.SameFile(old, now) {
			return nil // a directory without search permission is assumed to be unchanged
		}
	}
	if err != nil {
		return fmt.Errorf("working directory %s: %w", s.path, err)
	}
	dir, err := disk.OpenDir(s.parent, s.id)
	if err != nil {
		return fmt.Errorf("working directory %s: %w", s.path, err)
	}
	s.dir.Close()
	s.dir = dir
	if s.list != nil {
		s.list.Close()
		s.list = nil
	}
	return nil
}

// Remove deletes the working directory and its contents, as [disk.Remove] does. No worker may be running
// in it. Further calls return the result of the first.
func (s *WorkDir) Remove() error {
	s.once.Do(func() {
		if s.recycle() {
			return
		}
		s.dir.Close()
		if s.list != nil {
			s.list.Close()
		}
		if err := disk.RemoveBelow(s.parent, s.id); err != nil {
			s.err = fmt.Errorf("remove working directory %s: %w", s.path, err)
		}
		s.supervisor.forget(s)
	})
	return s.err
}

// MoveTo renames the working directory to path and releases it from the supervisor. path must not exist,
// and must be on the same file system. No worker may be running in the directory. Remove does nothing
// after MoveTo.
func (s *WorkDir) MoveTo(path string) error {
	err := os.ErrClosed
	s.once.Do(func() {
		if err = os.Rename(s.path, path); err != nil {
			err = fmt.Errorf("move working directory: %w", err)
		}
		s.dir.Close()
		if s.list != nil {
			s.list.Close()
		}
		s.supervisor.forget(s)
	})
	return err
}

// recycle empties the working directory and keeps it for the slot's next worker, if it is equivalent to a
// new directory and the slot has not kept one yet. It reports whether it kept the directory.
func (s *WorkDir) recycle() bool {
	sup := s.supervisor
	sup.mu.Lock()
	no := sup.closed || s.tainted
	sup.mu.Unlock()
	if no {
		return false
	}
	if s.list == nil {
		var err error
		if s.list, err = s.dir.Open("."); err != nil {
			return false
		}
	}
	if !empty(s.list) {
		return false
	}
	sup.mu.Lock()
	defer sup.mu.Unlock()
	if sup.closed || !sup.slots[s.slot].spare.keep(s.parent, s.id, s.list) {
		return false
	}
	s.dir.Close()
	delete(sup.workDirs, s.id)
	return true
}

func slotDir(slot int) string { return slotPrefix + strconv.Itoa(slot) }

func validID(id string) error {
	if id == "" || len(id) > maxID || id[0] == '.' || id[0] == '-' {
		return fmt.Errorf("invalid worker ID %q: must have 1 to %d bytes and not begin with '.' or '-'", id, maxID)
	}
	if i := strings.IndexFunc(id, func(r rune) bool {
		return !('a' <= r && r <= 'z' || 'A' <= r && r <= 'Z' || '0' <= r && r <= '9' || r == '.' || r == '_' || r == '-')
	}); i >= 0 {
		return fmt.Errorf("invalid worker ID %q: must contain only letters, digits, '.', '_' and '-'", id)
	}
	return nil
}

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
		errs = append(errs, disk.RemoveBelow(root, n))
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
	use, err := lockFile(dir, useLock, false)
	if errors.Is(err, ErrInUse) {
		use, err = killOrphansOf(dir)
	}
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

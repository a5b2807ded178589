package sessiondir

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/filelock"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Timing of [Remove].
const (
	removeTimeout       = 3 * time.Second // for processes that were killed to exit and close their files
	removeRetryInterval = 20 * time.Millisecond
)

// ErrInUse is returned by [Remove] if a pilot still uses the directory.
var ErrInUse = errors.New("a process of the session is still running")

// Remove removes a session's directory from a base directory on this machine, and the base too if that is then
// empty. It kills the workers that dead pilots have left. It does not stop a pilot, so the caller must do that first.
// A directory with undelivered results remains, for the cleanup of the site whose hub has stored them.
// It is not an error if the directory does not exist, or if another user has taken its path.
func Remove(base string, session wire.SessionID) error {
	if err := session.Validate(); err != nil {
		return err
	}

	for deadline := time.Now().Add(removeTimeout); ; {
		err := removeOnce(base, Name(session))
		if err == nil || time.Now().After(deadline) {
			return err
		}
		time.Sleep(removeRetryInterval) //nolint:forbidigo // this loop polls other processes until the deadline
	}
}

// removeOnce removes the named directory, and those to which [removeLocked] has renamed it.
func removeOnce(base, name string) error {
	err := disk.CheckDir(base)
	if disk.IsTaken(err) {
		return exposed(base, name, err)
	}
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}
	defer os.Remove(base) // succeeds only if the directory is empty

	entries, err := os.ReadDir(base)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return err
	}

	var errs []error
	for _, e := range entries {
		path := filepath.Join(base, e.Name())
		switch {
		case e.Name() == name:
			errs = append(errs, removeUnused(path))
		case strings.HasPrefix(e.Name(), name+"."):
			errs = append(errs, disk.Remove(path))
		}
	}
	return errors.Join(errs...)
}

// exposed returns why if base is the user's own directory and has the named entry, which then remains. The base has
// failed its check for the reason why.
func exposed(base, name string, why error) error {
	info, err := os.Lstat(base)
	if err != nil || !info.IsDir() || !isOwn(info, 0) {
		return nil
	}
	if _, err := os.Lstat(filepath.Join(base, name)); err != nil {
		return nil
	}
	return why
}

// removeUnused removes a session's directory, unless a pilot or the guard of a worker still uses it.
func removeUnused(path string) error {
	if disk.CheckDir(path) != nil {
		return disk.Remove(path) // no pilot enters such a directory, so its files are not trusted
	}

	lockPath := filepath.Join(path, LockName)
	lock, err := filelock.TryPath(lockPath, filelock.Exclusive)
	if errors.Is(err, filelock.ErrLocked) {
		return fmt.Errorf("%s: %w", path, ErrInUse)
	}
	if err != nil { // the disk may be too full for a lock file, and then no pilot has one either
		return disk.Remove(path)
	}
	defer filelock.Release(lock)

	_, err = process.RemoveStale(lockPath)
	if err == nil && process.AnyInUse(path) {
		return fmt.Errorf("%s: %w", path, ErrInUse)
	}
	return removeUnlessHeld(path, lock) // reports the files that RemoveStale could not remove
}

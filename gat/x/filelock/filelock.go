// Package filelock coordinates processes with advisory locks on whole files.
//
// A lock belongs to an open file, not to a process: two files that one process has opened exclude
// each other, and a child that inherits the descriptor holds the lock too. The lock ends when the
// last descriptor is closed, so a process that dies leaves no lock behind.
//
// On Unix the lock is flock(2). On NFS a shared lock needs a file that is open for reading, and
// an exclusive lock one that is open for writing.
//
// Some file systems have no locks, such as Lustre without the option flock. There locks are
// emulated with records in the lock file, so that file must not be used for anything else. An
// emulated lock differs in two ways. A child that inherits the descriptor does not hold it. And if
// the holder dies or is suspended, other hosts see the lock end only after ten minutes.
package filelock

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"runtime"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
)

// A Mode specifies whether other locks may be held at the same time.
type Mode int

const (
	Shared    Mode = iota // allows other shared locks
	Exclusive             // allows no other lock
)

// ErrLocked means that another open file holds a conflicting lock.
var ErrLocked = errors.New("another process has the lock")

// Try locks the lock file f without waiting. If f is locked already, Try changes the mode. That change is not
// atomic: if it fails, f may have lost its lock.
func Try(f *os.File, mode Mode) error {
	if err := lock(f, mode); err != nil {
		return &fs.PathError{Op: "lock", Path: f.Name(), Err: err}
	}
	return nil
}

// TrySystem is like [Try], but never emulates the lock. It is for directories, and for files that have
// content. On a file system without locks it returns an error other than [ErrLocked].
func TrySystem(f *os.File, mode Mode) error {
	if err := systemLock(f, mode); err != nil {
		return &fs.PathError{Op: "lock", Path: f.Name(), Err: err}
	}
	return nil
}

// WaitSystem is like [TrySystem], but waits for the lock. If ctx ends first, it returns the cause of ctx.
func WaitSystem(ctx context.Context, f *os.File, mode Mode) error {
	return poll(ctx, func() error { return TrySystem(f, mode) })
}

// TryPath opens the file at path for reading and writing, and locks it without waiting. It creates
// a missing file and refuses a symbolic link.
//
// The holder of an exclusive lock may remove the file. If that happens between the opening and
// the locking, TryPath returns [ErrLocked], and the next try creates a new file.
func TryPath(path string, mode Mode) (*os.File, error) {
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE|noFollow, 0o600)
	if isBeingRemoved(err) {
		err = &fs.PathError{Op: "lock", Path: path, Err: ErrLocked}
	}
	if err != nil {
		return nil, err
	}
	err = Try(f, mode)
	if err == nil && !IsAt(f, path) {
		err = &fs.PathError{Op: "lock", Path: path, Err: ErrLocked}
	}
	if err != nil {
		f.Close()
		return nil, err
	}
	return f, nil
}

// WaitPath is like [TryPath], but waits for the lock. If ctx ends first, it returns the cause of ctx.
func WaitPath(ctx context.Context, path string, mode Mode) (f *os.File, err error) {
	err = poll(ctx, func() error {
		f, err = TryPath(path, mode)
		return err
	})
	return f, err
}

// IsAt reports whether path still names the open file f.
func IsAt(f *os.File, path string) bool {
	opened, err := f.Stat()
	if err != nil {
		return false
	}
	named, err := os.Lstat(path)
	return err == nil && os.SameFile(opened, named)
}

// Held reports whether the file at path is locked exclusively. To find out, it holds a shared
// lock for a moment.
func Held(path string) (bool, error) {
	f, err := os.Open(path)
	if err != nil {
		return false, err
	}
	defer Release(f)
	err = Try(f, Shared)
	if errors.Is(err, ErrLocked) {
		return true, nil
	}
	return false, err
}

// Release unlocks f and closes it. Closing alone does not end the lock while a child has the
// descriptor, as every child has between fork and exec. Release does nothing if f is nil.
func Release(f *os.File) {
	if f == nil {
		return
	}
	unlock(f)
	f.Close()
}

// Remove removes the lock file f, which the caller has locked exclusively, and releases it.
func Remove(f *os.File) error {
	if runtime.GOOS == "windows" { // Windows removes a file only when no process has it open
		Release(f)
	} else {
		defer Release(f)
	}
	return os.Remove(f.Name())
}

// poll calls try until it returns something other than [ErrLocked]. Most locks are held only for
// a moment, so it tries often during the first second.
func poll(ctx context.Context, try func() error) error {
	began := time.Now()
	for {
		if err := try(); !errors.Is(err, ErrLocked) {
			return err
		}
		interval := 10 * time.Millisecond
		if time.Since(began) > time.Second {
			interval = 100 * time.Millisecond
		}
		if !backoff.Sleep(ctx, interval) {
			return context.Cause(ctx)
		}
	}
}

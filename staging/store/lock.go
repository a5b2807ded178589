package store

import (
	"context"
	"errors"
	"os"
	"runtime"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/filelock"
)

const (
	// The holder of a lock updates the file's modification time every renewInterval. The others stop
	// waiting for a holder that has not done so for lockTimeout.
	renewInterval = 2 * time.Second
	lockTimeout   = 30 * time.Second
)

// doneSuffix is added to the name of a lock file for the file that marks its work as done.
const doneSuffix = ".done"

// lockBackoff paces the attempts to take a lock.
var lockBackoff = backoff.Policy{First: 2 * time.Millisecond, Max: 250 * time.Millisecond, Factor: 1.25}

// awaitLock waits for the lock on a file. It returns nil if the work is marked as done, if the holder has
// timed out, if locking fails, or if ctx ends.
func awaitLock(ctx context.Context, path string, mode filelock.Mode) *os.File {
	if runtime.GOOS == "windows" {
		return nil // on Windows, stores share no files, because open files cannot be removed
	}

	var renewed time.Time // the lock file's last modification time, by the clock of the process that holds the lock
	lastActive := time.Now()
	for pause := lockBackoff.First; time.Since(lastActive) < lockTimeout; pause = lockBackoff.Next(pause) {
		f, err := filelock.TryPath(path, mode)
		info, _ := os.Stat(path)
		_, doneErr := os.Lstat(path + doneSuffix)
		switch {
		case doneErr == nil:
			filelock.Release(f)
			return nil
		case !errors.Is(err, filelock.ErrLocked):
			return f
		case info != nil && !info.ModTime().Equal(renewed):
			renewed = info.ModTime()
			lastActive = time.Now()
		}
		if !backoff.Sleep(ctx, pause) {
			return nil
		}
	}
	return nil
}

// runFirstExclusively runs work in one process at a time until it has succeeded once. All other processes then run it
// concurrently, and find it already done. The lock only avoids duplicate effort, so work must also be
// correct without it.
func runFirstExclusively(ctx context.Context, path string, work func() error) error {
	f := awaitLock(ctx, path, filelock.Exclusive)
	if f == nil {
		return work()
	}
	defer filelock.Release(f)

	var renewing sync.WaitGroup
	defer renewing.Wait()
	over := make(chan struct{})
	defer close(over)
	renewing.Go(func() {
		for {
			select {
			case now := <-time.After(renewInterval):
				os.Chtimes(path, now, now) //nolint:errcheck // on failure other processes only duplicate the work
			case <-over:
				return
			}
		}
	})

	err := work()
	if err == nil {
		os.WriteFile(path+doneSuffix, nil, 0o600) //nolint:errcheck // on failure other processes only take the lock in turn
	}
	return err
}

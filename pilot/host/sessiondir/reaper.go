package sessiondir

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/filelock"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Timing of the reaper, the process that cleans up after a killed pilot or hub.
const (
	reaperTimeout      = 30 * time.Second      // timeout for the workers' guard processes to exit and the directory's lock to become free
	reaperPollInterval = 20 * time.Millisecond // polling interval
)

// reaperDone is the byte that a pilot or hub writes to its cleanup process, the reaper, on a clean exit.
const reaperDone = 'd'

// ReaperMain is the main function of a reaper, the cleanup process of an agent (a pilot or hub). It waits
// until the agent at the other end of pipe has exited. If the agent was killed, the reaper removes the
// files that the agent and its guard processes could not. This matters on hosts that nobody can log in to,
// where no other agent may ever start.
//
// dir is the session's directory. suffix ends the names of the agent's files in it.
func ReaperMain(pipe io.Reader, dir, suffix string) error {
	var message [1]byte
	if n, _ := io.ReadFull(pipe, message[:]); n == 1 && message[0] == reaperDone {
		return nil
	}

	isSessionDir := filepath.IsAbs(dir) && strings.HasPrefix(filepath.Base(dir), sessionPrefix)
	if suffix == "" || !isSessionDir || disk.CheckDir(dir) != nil {
		return errors.New("this internal command can be started only by a pilot or a hub")
	}

	var err error
	for deadline := time.Now().Add(reaperTimeout); time.Now().Before(deadline); time.Sleep(reaperPollInterval) { //nolint:forbidigo // this loop polls other processes until the deadline
		if disk.CheckDir(dir) != nil {
			return nil // another agent has removed the directory, and anyone may have created it again
		}

		// On NFS, the guards leave their directory empty, because they have its lock files open.
		if err = os.Remove(filepath.Join(dir, "workers-"+suffix)); errors.Is(err, os.ErrExist) {
			process.RemoveStale(filepath.Join(dir, LockName)) //nolint:errcheck // the next iteration checks again
			err = errors.New("some worker processes of the killed agent are still running")
			continue
		}
		if err = removeDead(dir, suffix); !errors.Is(err, filelock.ErrLocked) {
			return err
		}
	}
	return err
}

// removeDead removes the files of a dead pilot from a session directory. It removes the directory too, unless that has
// undelivered results or another agent uses it. In the latter case the error matches [filelock.ErrLocked]. That agent
// may be the dead one, whose files the kernel has not closed yet.
func removeDead(dir, suffix string) error {
	f, err := os.OpenFile(filepath.Join(dir, LockName), os.O_RDWR|OpenNoFollow, 0o600)
	if errors.Is(err, os.ErrNotExist) {
		return nil // the directory has already been removed
	}
	if err != nil {
		return err
	}
	defer filelock.Release(f)

	own, _ := filepath.Glob(filepath.Join(dir, "*-"+suffix))
	own = append(own, filepath.Join(dir, temporaryName(suffix)))
	for _, path := range own {
		disk.Remove(path) //nolint:errcheck // a leftover is removed with the directory
	}

	if err := filelock.Try(f, filelock.Exclusive); err != nil {
		return err
	}
	err = removeUnlessHeld(dir, f)
	os.Remove(filepath.Dir(dir)) // succeeds only if the directory is empty
	return err
}

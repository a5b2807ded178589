package sessiondir

import (
	"errors"
	"io"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/filelock"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Timing of a reaper whose agent was killed.
const (
	reaperTime  = 30 * time.Second      // timeout for the agent's guards to exit and the directory's lock to become free
	reaperPause = 20 * time.Millisecond // polling interval
)

// reaperDone is the byte that an agent writes to its reaper on a clean exit.
const reaperDone = 'd'

// ReaperMain is the main function of a reaper. It waits until the agent at the other end of pipe has
// exited. If the agent was killed, the reaper removes the files that the agent and its guards could not.
// This matters on hosts that nobody can log in to, where no other agent may ever start.
//
// dir is the session's directory. me is the suffix of the names of the agent's files in it.
func ReaperMain(pipe io.Reader, dir, me string) error {
	var said [1]byte
	if n, _ := io.ReadFull(pipe, said[:]); n == 1 && said[0] == reaperDone {
		return nil
	}
	if me == "" || !filepath.IsAbs(dir) || !strings.HasPrefix(filepath.Base(dir), sessionPrefix) || disk.CheckDir(dir) != nil {
		return errors.New("this command is run by agents, not by hand")
	}
	var err error
	for deadline := time.Now().Add(reaperTime); time.Now().Before(deadline); time.Sleep(reaperPause) { //nolint:forbidigo // it polls other processes until the deadline
		if _, err = os.Lstat(filepath.Join(dir, "workers-"+me)); err == nil {
			process.RemoveStale(filepath.Join(dir, LockName)) //nolint:errcheck // it is looked at again
			err = errors.New("processes of its workers are still there")
			continue
		}
		if err = removeDead(dir, me); !errors.Is(err, filelock.ErrLocked) {
			return err
		}
	}
	return err
}

// removeDead removes the files of a dead agent from a session directory, and the directory too if
// no other agent uses it. If one does, the error matches [filelock.ErrLocked]. That agent may be the
// dead one, whose files the kernel has not closed yet.
func removeDead(dir, me string) error {
	f, err := os.OpenFile(filepath.Join(dir, LockName), os.O_RDWR|OpenNoFollow, 0o600)
	if errors.Is(err, os.ErrNotExist) {
		return nil // the directory has already been removed
	}
	if err != nil {
		return err
	}
	defer f.Close()
	if err := filelock.Try(f, filelock.Exclusive); err != nil {
		own, _ := filepath.Glob(filepath.Join(dir, "*-"+me))
		own = append(own, filepath.Join(dir, temporaryName(me)))
		for _, path := range own {
			disk.Remove(path) //nolint:errcheck // whoever is there removes the rest
		}
		return err
	}
	err = removeHeld(dir)
	os.Remove(filepath.Dir(dir)) // succeeds only if the directory is empty
	return err
}

package process

import (
	"bytes"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/procstat"
)

// scratchVar is the variable that holds a worker's working directory. Along with the inherited lock, it
// identifies the processes of a dead pilot.
const scratchVar = "ZORILLA_SCRATCH="

// killOrphansOf kills the processes that a dead pilot and its dead guards have left in root, and takes the use
// lock. The caller holds the pilot lock, so no live pilot owns these processes.
func killOrphansOf(root *os.Root) (*os.File, error) {
	mark, err := root.Stat(useLock)
	if err != nil {
		return nil, err
	}

	list := func() ([]procstat.Process, error) {
		all, err := processes()
		if err != nil {
			return nil, err
		}
		self := os.Getpid()
		return descendantsOf(all, func(p procstat.Process) bool {
			return p.PID != self && !p.Zombie && marked(p, mark, root.Name())
		}, true), nil
	}

	(&killer{list: list}).killAll(killTimeout, func() {})
	defer newGroups().removeStale()

	// Retry the lock for a second, because the kernel closes the files of killed processes only a moment
	// later.
	retry := backoff.Policy{First: time.Millisecond, Max: time.Second}
	pause := retry.First
	for end := time.Now().Add(time.Second); ; {
		f, err := lockFile(root, useLock, true)
		if !errors.Is(err, ErrInUse) || time.Now().After(end) {
			return f, err
		}
		time.Sleep(pause) //nolint:forbidigo // it polls a lock until the deadline
		pause = retry.Next(pause)
	}
}

// marked reports whether a process of this user was started from the supervisor directory root. That is so
// if it has the useLock file open, or was started with ZORILLA_SCRATCH set to a working directory in root. It is also so
// if its current directory is there, unless it has a terminal and so may be the user's own shell.
func marked(p procstat.Process, mark fs.FileInfo, root string) bool {
	dir := "/proc/" + strconv.Itoa(p.PID)
	var st unix.Stat_t
	if unix.Stat(dir, &st) != nil || int(st.Uid) != os.Geteuid() {
		return false
	}

	if env, err := os.ReadFile(dir + "/environ"); err == nil &&
		bytes.Contains(append([]byte{0}, env...), []byte("\x00"+scratchVar+root+"/"+slotPrefix)) {
		return true
	}

	if cwd, err := os.Readlink(dir + "/cwd"); err == nil && !p.Terminal && strings.HasPrefix(cwd, root+"/"+slotPrefix) {
		return true
	}

	fds, err := os.ReadDir(dir + "/fd")
	if err != nil {
		return false
	}
	for _, fd := range fds {
		path := dir + "/fd/" + fd.Name()
		if target, err := os.Readlink(path); err != nil || filepath.Base(target) != useLock {
			continue
		}
		if fi, err := os.Stat(path); err == nil && os.SameFile(fi, mark) {
			return true
		}
	}
	return false
}

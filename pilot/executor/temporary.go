package executor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

// MaxTemporary is how long the path of a directory for temporary files may be, in bytes.
// Programs make Unix sockets there, whose paths end at 107: PyTorch's take 32 of them,
// Open MPI's some 40.
const MaxTemporary = 66

// makeTempDir gives the worker an empty directory for temporary files.
func makeTempDir(_ context.Context, l *launch) (func(), error) {
	temps, slot, log := l.x.temps, l.spec.Slot, l.attempt.log
	path, err := temps.take(slot)
	if err != nil {
		return nil, fmt.Errorf("directory for temporary files: %w", err)
	}
	l.tempDir = path
	empty := sync.OnceFunc(func() {
		if err := temps.clear(slot); err != nil {
			log.Warn("temporary files not removed", "error", err)
		}
	})
	l.onExit(func(*outcome) { empty() }) // collecting the results may need the disk space
	return empty, nil
}

// temporaries are the directories for temporary files of a pilot's workers, one for each
// slot. Programs that are killed leave such files, and nobody else would remove them.
type temporaries struct{ dir string }

func (t temporaries) of(slot int) string { return filepath.Join(t.dir, strconv.Itoa(slot)) }

// take makes the directory of a slot, if it is not there, and returns its path. There is
// none where scratch has a path that is too long: the host's own place has to do.
func (t temporaries) take(slot int) (path string, err error) {
	path = t.of(slot)
	if len(path) > MaxTemporary {
		return "", nil
	}
	err = os.Mkdir(path, 0o700)
	if errors.Is(err, fs.ErrNotExist) {
		if err = disk.SafeDir(t.dir); err == nil {
			err = os.Mkdir(path, 0o700)
		}
	}
	if err != nil && !errors.Is(err, fs.ErrExist) {
		return "", err
	}
	return path, nil
}

// tempVariables are those by which programs find a directory for temporary files. Where the
// user has a desktop, on the machine of the terminal, its sockets are in XDG_RUNTIME_DIR;
// elsewhere that is a directory that goes with the user's last login, or there is none.
func tempVariables(path string, desktop bool) []string {
	if path == "" {
		return nil
	}
	list := []string{"TMPDIR=" + path, "TMP=" + path, "TEMP=" + path}
	if !desktop {
		list = append(list, "XDG_RUNTIME_DIR="+path)
	}
	return list
}

// clear removes what a worker has left there. An empty directory waits for the next one.
func (t temporaries) clear(slot int) error {
	path := t.of(slot)
	if info, err := os.Lstat(path); err == nil && info.Mode() == fs.ModeDir|0o700 {
		if left, err := os.ReadDir(path); err == nil && len(left) == 0 {
			return nil
		}
	}
	return disk.Remove(path)
}

// close removes all of them.
func (t temporaries) close() error { return disk.Remove(t.dir) }

// taskTemp is a slot's directory for temporary files, which is empty before each task. Its modification time is
// set to the past, so that one system call tells that a task has not used it.
type taskTemp struct {
	path  string      // "": there is none
	empty os.FileInfo // the directory when it was last found empty; nil: never
}

func (t *taskTemp) clear() error {
	if t.path == "" {
		return nil
	}
	now, err := os.Lstat(t.path)
	if err == nil && t.empty != nil && os.SameFile(t.empty, now) && now.Mode() == t.empty.Mode() && now.ModTime().Equal(t.empty.ModTime()) {
		return nil
	}
	if err := disk.Remove(t.path); err != nil {
		return err
	}
	if err := os.Mkdir(t.path, 0o700); err != nil {
		return err
	}
	t.empty = nil
	if os.Chtimes(t.path, time.Time{}, time.Now().Add(-time.Hour)) != nil {
		return nil // then it is made anew for each task
	}
	t.empty, err = os.Lstat(t.path)
	return err
}

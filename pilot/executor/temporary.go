package executor

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"runtime"
	"strconv"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// MaxTemporary is the maximum length in bytes of the path of a directory for temporary files. Programs
// create Unix sockets there, whose paths are limited to 107 bytes. PyTorch's socket names take 32 of these
// bytes, and Open MPI's about 40.
const MaxTemporary = 66

// isTooLong reports whether path exceeds [MaxTemporary]. The limit does not apply to Windows, whose programs use named
// pipes.
func isTooLong(path string) bool { return len(path) > MaxTemporary && runtime.GOOS != "windows" }

// makeTempDir gives the worker an empty directory for temporary files.
func makeTempDir(_ context.Context, w *workerSettings, l *launch) (func(), error) {
	temps := l.x.temps
	slot := l.spec.Slot
	log := l.attempt.log
	path, err := temps.take(slot, l.plan.Root.IsIsolated())
	if err != nil {
		return nil, fmt.Errorf("create the directory for temporary files: %w", err)
	}
	l.temp = path
	w.tempDir = path
	l.expose(path, readWrite)
	if path != "" {
		w.temporary = staging.Temporary{Dir: path, Aliases: []string{path, realPath(path)}}
	}
	if isTooLong(path) {
		shortenTempDir(w, l)
	}
	if w.dir.HasOverlayfs() && !l.plan.Root.IsIsolated() {
		moveTempDirToOverlayfs(w, l)
	}

	empty := sync.OnceFunc(func() {
		if err := temps.clear(slot); err != nil {
			log.Warn("cannot remove temporary files", "error", err)
		}
	})
	w.temporary.Clear = func() error {
		empty()
		return nil
	}

	// A result may be a link to a temporary file, so the files remain at exit unless the worker's last output needs the space.
	l.onExit(func(*outcome) {
		if free, err := disk.Free(path); err == nil && free < minFreeAtExit {
			empty()
		}
	})
	return empty, nil
}

// minFreeAtExit is the space in bytes below which a disk counts as full when a worker exits.
const minFreeAtExit = 1 << 20

// moveTempDirToOverlayfs lets a worker rename its temporary files into the project. A link keeps their path short.
func moveTempDirToOverlayfs(w *workerSettings, l *launch) {
	link := l.temp + "o"
	if path := filepath.Join(link, staging.TempDir); l.temp != "" && len(path) <= MaxTemporary {
		os.Remove(link)
		if os.Symlink(w.dir.Top(), link) == nil {
			w.tempDir = path
			w.temporary = staging.Temporary{Aliases: []string{path, filepath.Join(realPath(w.dir.Top()), staging.TempDir)}}
		}
	}
}

// shortTempDir is the directory for temporary files in a worker's own root, if the host's path is too long.
const shortTempDir = "/.zorilla/tmp"

// shortenTempDir gives an isolated worker's directory for temporary files a path that leaves room for sockets. If the
// worker has no root directory of its own, it adds a hint to failures instead.
func shortenTempDir(w *workerSettings, l *launch) {
	if l.plan.Root.IsOwn() {
		w.tempDir = shortTempDir
		w.temporary.Aliases = append(w.temporary.Aliases, shortTempDir)
		l.mount(mountns.Bind{Path: shortTempDir, Real: realPath(l.temp)})
		return
	}

	text := hint.Add("the path of $TMPDIR is too long for Unix sockets, which Python's multiprocessing and MPI create there",
		fmt.Sprintf("choose a shorter directory with --set %s.scratch=DIR", l.x.Site))
	w.reviews = append(w.reviews, func(exit wire.Exit, _ *taskStream) []string {
		if exit.OK() {
			return nil
		}
		return []string{text}
	})
}

// tempDirs manages the directories for temporary files of a pilot's workers, one per slot. Programs
// that are killed leave such files behind, and nothing else would remove them.
type tempDirs struct{ dir string }

func (t tempDirs) of(slot int) string { return filepath.Join(t.dir, strconv.Itoa(slot)) }

// homeOf returns the path of a slot's temporary home directory.
func (t tempDirs) homeOf(slot int) string { return t.of(slot) + "h" }

// take creates the directory of a slot if necessary, and returns its path. It returns "" if the path would
// be longer than MaxTemporary. The worker then uses the host's default directory. An isolated worker cannot
// do that, so it gets a path of any length.
func (t tempDirs) take(slot int, isolated bool) (path string, err error) {
	path = t.of(slot)
	if isTooLong(path) && !isolated {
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

// tempNames are the standard variables that name the directory for temporary files.
var tempNames = []string{"TMPDIR", "TMP", "TEMP"}

// tempVariables returns the variables that point programs to path for temporary files. If desktop is set,
// XDG_RUNTIME_DIR is left alone, because it holds the sockets of the user's desktop. On other hosts that
// directory disappears when the user's last login ends, or does not exist.
func tempVariables(path string, desktop bool) []string {
	if path == "" {
		return nil
	}

	var list []string
	for _, name := range tempNames {
		list = append(list, name+"="+path)
	}
	if !desktop {
		list = append(list, "XDG_RUNTIME_DIR="+path)
	}
	return list
}

// clear removes a slot's directory with the files that a worker has left in it. An empty directory is kept
// for the next worker.
func (t tempDirs) clear(slot int) error {
	path := t.of(slot)
	if info, err := os.Lstat(path); err == nil && info.Mode() == fs.ModeDir|0o700 {
		if left, err := os.ReadDir(path); err == nil && len(left) == 0 {
			return nil
		}
	}
	return disk.Remove(path)
}

// close removes the directories of all slots.
func (t tempDirs) close() error { return disk.Remove(t.dir) }

// taskTemp is a slot's directory for temporary files, which is empty before each task. Its modification
// time is set to the past, so that one system call can detect that a task has not used it.
type taskTemp struct {
	path  string      // "" if the slot has no such directory
	empty os.FileInfo // state of the directory when it was last known to be empty, or nil
}

// isUnused reports whether the directory is as clear has left it.
func (t *taskTemp) isUnused() bool {
	now, err := os.Lstat(t.path)
	if err != nil || t.empty == nil {
		return false
	}
	return os.SameFile(t.empty, now) && now.Mode() == t.empty.Mode() && now.ModTime().Equal(t.empty.ModTime())
}

func (t *taskTemp) clear() (err error) {
	if t.path == "" || t.isUnused() {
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
		return nil // without an old modification time, the directory is recreated for each task
	}
	t.empty, err = os.Lstat(t.path)
	return err
}

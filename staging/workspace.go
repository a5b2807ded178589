package staging

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/glob"
)

// A Workspace is a worker's directory in which programs run one after another, each finding the same
// initial contents. After each program, the files that it created or changed are moved away, and the
// inputs that it changed or removed are restored. Unchanged files are not copied again.
type Workspace struct {
	dir        string      // absolute path
	mode       fs.FileMode // original mode of dir
	info       fs.FileInfo
	above      *os.Root // the parent of dir, which is the pilot's
	root       *os.Root
	top        *os.File // the working directory, opened for listing
	set        Name
	store      *Store
	globs      glob.List
	before     *Baseline
	taskInputs map[string]stamp // metadata of the input files that only the next task gets, by path
}

// NewWorkspace creates a workspace from a directory that contains the files of set. Call it before the
// first program starts. After each program, [Workspace.Reset] restores the directory's initial contents.
// This includes directories and links that are not in the file set, but not regular files that are not in the
// set. If there are globs, only the files that match one of them are results, and all other files that a
// program writes are removed.
func NewWorkspace(ctx context.Context, dir string, globs []string, set Name, store *Store) (*Workspace, error) {
	list, err := glob.ParseList(globs)
	if err != nil {
		return nil, err
	}
	w := &Workspace{dir: dir, set: set, store: store, globs: list}
	if w.above, err = disk.OpenRoot(filepath.Dir(dir)); err == nil {
		err = w.open()
	}
	if err == nil {
		w.mode = w.info.Mode()
		w.before, err = TakeBaseline(ctx, w.root)
	}
	if err != nil {
		w.Close()
		return nil, fmt.Errorf("prepare the task directory: %w", err)
	}
	return w, nil
}

// SetUmask records the umask of the programs; see [Baseline.Umask].
func (w *Workspace) SetUmask(umask disk.Umask) { w.before.Umask = umask }

func (w *Workspace) open() (err error) {
	if w.root, err = disk.OpenRoot(w.dir); err == nil {
		w.top, err = w.root.OpenFile(".", disk.ReadFlags, 0)
	}
	if err == nil {
		w.info, err = w.top.Stat()
	}
	return err
}

// Close closes the directory and leaves its contents unchanged.
func (w *Workspace) Close() {
	w.closeTop()
	if w.above != nil {
		w.above.Close()
	}
}

func (w *Workspace) closeTop() {
	if w.top != nil {
		w.top.Close()
	}
	if w.root != nil {
		w.root.Close()
	}
}

// AddTaskInputs moves the contents of the directory from into the workspace, for the next program only. Both
// directories must be on the same file system.
func (w *Workspace) AddTaskInputs(ctx context.Context, from string) error {
	src, err := disk.OpenRoot(from)
	if err != nil {
		return err
	}
	defer src.Close()
	mover := disk.Mover{From: src, To: w.root}
	defer mover.Close()

	w.taskInputs = make(map[string]stamp)
	walk := walker{visit: func(f *walkEntry) error {
		if f.err != nil {
			return f.err
		}
		if f.info.IsDir() {
			if info, err := w.root.Lstat(f.path); err == nil && info.IsDir() { // files must not be moved through a link
				return nil
			}
			w.taskInputs[f.path] = stampOf(f.info)
			return w.root.Mkdir(f.path, 0o700)
		}
		if err := mover.Move(f.path, f.path); err != nil {
			return err
		}
		info, err := w.root.Lstat(f.path)
		if err == nil {
			w.taskInputs[f.path] = stampOf(info)
		}
		return err
	}}
	if err := walk.walk(ctx, src, ""); err != nil {
		return fmt.Errorf("move the task's own input files into its directory: %w", err)
	}
	return nil
}

// Reset moves the files that were made or changed since the last call to another directory on the
// same file system, and restores the workspace. The files keep their paths, but stdout and stderr at
// the top are renamed as [Results.Fetch] renames them. Python's __pycache__ directories and new
// environments are removed, unless a glob names them.
//
// A process that changes the workspace meanwhile can make Reset fail, but cannot make it touch other files.
// After an error the workspace cannot be used.
func (w *Workspace) Reset(ctx context.Context, to string) (ResetResult, error) {
	r := &reset{
		Workspace: w,
		toRestore: make(map[string]bool),
		outputs:   newOutputGlobs(w.globs),
		envs:      newEnvironments(w.globs),
	}
	if err := r.run(ctx, to); err != nil {
		return ResetResult{}, fmt.Errorf("reset the task directory %s: %w", w.dir, disk.Error(err))
	}
	return ResetResult{
		Any:          len(r.toMove)+len(r.createdDirs)+len(r.changes.list) > 0,
		Unmatched:    r.outputs.unmatched(),
		Environments: r.envs.leftOut,
	}, nil
}

// ResetResult describes the files that [Workspace.Reset] has moved.
type ResetResult struct {
	Any          bool     // at least one file or directory was moved or created among the results
	Unmatched    []string // the globs that matched nothing
	Environments []string // the directories that were left out because they hold installed packages
}

// listTop returns the sorted names at the top of the workspace. It first restores the directory's mode, and reopens a
// directory that the program has recreated.
func (w *Workspace) listTop() ([]string, error) {
	now, err := w.above.Lstat(filepath.Base(w.dir))
	if err != nil || !now.IsDir() {
		return nil, errors.Join(err, errors.New("a task removed its working directory"))
	}
	if now.Mode() != w.mode {
		if err := disk.Chmod(w.above, filepath.Base(w.dir), w.mode); err != nil {
			return nil, err
		}
	}
	if !os.SameFile(w.info, now) {
		w.closeTop()
		if err := w.open(); err != nil {
			return nil, err
		}
	}

	if _, err := w.top.Seek(0, io.SeekStart); err != nil {
		return nil, err
	}
	names, err := w.top.Readdirnames(-1)
	slices.Sort(names)
	return names, err
}

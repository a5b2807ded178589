package staging

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path"
	"strings"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/changes"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/glob"
	"github.com/zorilla-grid/zorilla/staging/tree"
)

// ProjectDir is the path of the job's files in a workspace. The directories above it belong to the workspace too, so
// that the files that a program writes to ../results are found.
const ProjectDir = "_/_/zorilla"

// A WorkspaceConfig describes a [Workspace].
type WorkspaceConfig struct {
	// Dir is the directory that receives the programs' writes. It has the inputs below [ProjectDir], unless Lower is set.
	Dir string
	// Lower, if not nil, has the inputs. The programs then run on overlayfs, and Dir is its upper layer.
	Lower *Lower
	// Inputs restores the files that a program has changed. Directories and links are restored even if it lacks them.
	Inputs *Inputs
	// Aliases are the absolute paths under which programs see [ProjectDir]. Links to files below them are made relative.
	Aliases []string
	// Umask is the programs' umask. New files with permissions that it would remove are listed in the file [ChangesName].
	Umask disk.Umask
	// Notifier, if not nil, is used to find the changes without examining all inputs. That pays off only if Reused is set.
	Notifier *changes.Notifier
	// Reused is set if several programs will run.
	Reused bool
	// LeavesSpare prepares for [Workspace.FinishWithSpare].
	LeavesSpare bool
}

// A Workspace is the directory in which a worker's program runs, or the tasks of a sweep one after another. It separates
// the files that a program has created or changed from the inputs, and restores the inputs for the next program.
//
// A process that changes the workspace meanwhile can make its methods fail, but cannot make them touch other files.
// After an error the workspace cannot be used.
type Workspace struct {
	cfg        WorkspaceConfig
	root       *os.Root
	top        fs.FileInfo
	tracker    changes.Tracker
	taskInputs changes.Baseline  // the files that only the current task has
	dirs       map[string]string // the result of [Workspace.recordDirs], if LeavesSpare is set
}

// NewWorkspace records the contents of a workspace. Call it before the first program starts.
func NewWorkspace(ctx context.Context, cfg WorkspaceConfig) (*Workspace, error) {
	root, err := disk.OpenRoot(cfg.Dir)
	if err != nil {
		return nil, fmt.Errorf("open the working directory: %w", err)
	}
	w := &Workspace{cfg: cfg, root: root}
	w.tracker = changes.Tracker{Root: root, Enter: w.enter}

	w.top, err = root.Stat(".")
	switch {
	case err != nil: // the error is handled below
	case cfg.Lower != nil:
		w.tracker.Baseline = cfg.Lower.tracker.Baseline
		w.tracker.Lower = cfg.Lower.tracker.Root
	default:
		w.tracker.Baseline, err = changes.Take(ctx, root, nil)
	}
	if err != nil {
		root.Close()
		return nil, err
	}

	if cfg.LeavesSpare {
		w.dirs = w.recordDirs()
	}

	mayWatch := cfg.Lower == nil && cfg.Notifier != nil
	if mayWatch && (cfg.Reused || changes.MissesMappedWrites(cfg.Dir)) {
		w.tracker.IsOriginal = func(e *changes.Entry) bool { return w.isOriginal(ctx, e) }
		w.tracker.Watch = cfg.Notifier.Watch(cfg.Dir, w.tracker.Baseline, ProjectDir)
	}
	return w, nil
}

// Close closes the directory and leaves its contents unchanged.
func (w *Workspace) Close() {
	w.tracker.Watch.Close()
	w.root.Close()
}

// IsPristine reports whether nothing but temporary files has been written to the upper layer of overlayfs.
func (w *Workspace) IsPristine() bool {
	names, err := changes.List(w.root)
	onlyTemp := len(names) == 1 && names[0] == TempDir
	return err == nil && (len(names) == 0 || onlyTemp)
}

// enter reports whether to descend into a directory. It gives the owner the permissions needed to list the
// directory and move its entries.
func (w *Workspace) enter(e *changes.Entry) bool {
	if w.isMount(e) {
		return false
	}
	if mode := e.Info.Mode().Perm(); mode&0o700 != 0o700 {
		disk.Chmod(e.Dir, e.Base, mode|0o700) //nolint:errcheck // opening the directory reports a lack of permission
	}
	return true
}

func (w *Workspace) isMount(e *changes.Entry) bool {
	return e.Info.IsDir() && disk.DeviceOf(e.Info) != disk.DeviceOf(w.top)
}

// isInputDir reports whether a path is a directory of the job's inputs.
func (w *Workspace) isInputDir(name string) bool {
	dir := w.tracker.Baseline.Lookup(name)
	return dir != nil && dir.Mode.IsDir()
}

// GitMarker is a file in a directory .git that Zorilla has added to the inputs. Nothing in that directory is a result.
const GitMarker = "zorilla"

// isAddedGit reports whether a path is or is in a directory with [GitMarker], or the file .git of one of its submodules.
func (w *Workspace) isAddedGit(name string) bool {
	top, _, ok := strings.Cut(name+"/", "/.git/")
	if !ok {
		return false
	}

	inputs := w.tracker.Baseline
	isMarked := func(dir string) bool { return inputs.Lookup(dir+"/.git/"+GitMarker) != nil }
	if f := inputs.Lookup(top + "/.git"); f != nil && f.Mode.IsRegular() {
		for !isMarked(top) && strings.Contains(top, "/") {
			top = path.Dir(top)
		}
	}
	return isMarked(top)
}

// isOriginal reports whether an input file still has the content that was sent.
func (w *Workspace) isOriginal(ctx context.Context, e *changes.Entry) bool {
	f, err := disk.FS{Dir: e.Dir}.OpenRegular(e.Base)
	if err != nil {
		return false
	}
	defer f.Close()
	name, _ := inProject(e.Path)
	return w.cfg.Inputs.matches(context.WithoutCancel(ctx), name, f)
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

	var added []string
	walker := changes.Walker{Visit: func(e *changes.Entry) error {
		if e.Err != nil {
			return e.Err
		}
		isNew, err := w.prepareTaskInput(e.Path, e.Info.IsDir())
		if !isNew || err != nil {
			return err
		}

		name := join(ProjectDir, e.Path)
		added = append(added, name)
		if e.Info.IsDir() {
			return nil
		}
		return mover.Move(e.Path, name)
	}}

	if err := errors.Join(walker.Walk(ctx, src), w.taskInputs.Update(ctx, w.root, added)); err != nil {
		return fmt.Errorf("move the task's own input files into its directory: %w", err)
	}
	return nil
}

// WriteTaskInputs is like [Workspace.AddTaskInputs] for files that are in memory. RenewedAt is that of [tree.Policy].
func (w *Workspace) WriteTaskInputs(files SmallFiles, renewedAt int64) error {
	policy := tree.Policy{Conflict: tree.Replace, OwnerBits: 0o400, Lenient: true, RenewedAt: renewedAt}
	for _, f := range files {
		if err := w.writeTaskInput(f, policy); err != nil {
			return fmt.Errorf("write the task's own input files into its directory: %w", disk.Error(err))
		}
	}
	return nil
}

func (w *Workspace) writeTaskInput(f SmallFile, policy tree.Policy) error {
	isDir := f.File.Mode&wire.ModeDir != 0
	isNew, err := w.prepareTaskInput(f.File.Path, isDir)
	if !isNew || err != nil {
		return err
	}

	name := join(ProjectDir, f.File.Path)
	dir, err := disk.OpenDir(w.root, parent(name))
	if err != nil {
		return err
	}
	defer dir.Close()

	if !isDir {
		writer := tree.Writer{Root: dir, Policy: policy}
		defer writer.Close()
		f.File.Path = path.Base(name)
		e, err := writer.Add(&f.File, f.Modified)
		if err != nil {
			return err
		}
		if err := writer.WriteBytes(e, f.Data); err != nil {
			return err
		}
	}
	return w.taskInputs.AddWritten(dir, name, f.Data)
}

// prepareTaskInput makes a place for one of a task's own inputs, which has the given path in the project. A directory is
// also created. IsNew is false for a directory that all tasks have.
func (w *Workspace) prepareTaskInput(input string, isDir bool) (isNew bool, err error) {
	name := join(ProjectDir, input)
	old := w.tracker.Baseline.Lookup(name)
	if isDir && old != nil {
		if old.Mode.IsDir() {
			return false, nil
		}
		return false, &fs.PathError{Op: "mkdir", Path: input, Err: fs.ErrExist} // files must not be written through a link
	}

	if err := w.CopyUp(parent(input)); err != nil {
		return true, err
	}
	if path.Base(input) == cacheName { // an earlier program may have left one
		if err := disk.RemoveBelow(w.root, name); err != nil {
			return true, err
		}
	}
	if !isDir {
		return true, nil
	}
	return true, w.root.Mkdir(name, 0o700)
}

// CopyUp creates those directories on a path of the project in the upper layer of overlayfs that are inputs, so that
// files can be put into them. It undoes the removal of an input on that path.
func (w *Workspace) CopyUp(dir string) error {
	if w.cfg.Lower == nil {
		return nil
	}

	name := ""
	for elem := range strings.SplitSeq(path.Join(ProjectDir, dir), "/") {
		name = join(name, elem)
		info, err := w.root.Lstat(name)
		if err == nil && info.Mode()&fs.ModeCharDevice == 0 {
			continue
		}
		w.root.Remove(name) // a device marks a removed input

		old := w.tracker.Baseline.Lookup(name)
		if old == nil || !old.Mode.IsDir() {
			return nil
		}
		if err := makeDir(w.root, name, old.Mode); err != nil {
			return err
		}
	}
	return nil
}

// makeDir creates a directory with exactly the given mode.
func makeDir(root *os.Root, name string, mode fs.FileMode) error {
	if err := root.Mkdir(name, 0o700); err != nil { // Chmod would follow a link that is already there
		return err
	}
	return disk.Chmod(root, name, mode)
}

// RestoreOutside moves the files that an earlier attempt wrote outside the project back to their places. They must be in
// the project under their names as results; see [OutsideName].
func (w *Workspace) RestoreOutside() error {
	mover := disk.Mover{From: w.root, To: w.root}
	defer mover.Close()

	to := ProjectDir
	for level := 1; to != ""; level++ {
		to = parent(to)
		from := join(ProjectDir, OutsideName(level))
		entries, err := fs.ReadDir(disk.FS{Dir: w.root}, from)
		if errors.Is(err, fs.ErrNotExist) {
			continue
		}
		for _, e := range entries {
			err = errors.Join(err, mover.Move(join(from, e.Name()), join(to, e.Name())))
		}
		if err := errors.Join(err, w.root.Remove(from)); err != nil {
			return fmt.Errorf("restore the files outside the project: %w", err)
		}
	}
	return nil
}

// A Selection chooses the results among the files that a program has created or changed in the project. Python's
// __pycache__ directories and new environments are results only if a glob names them.
type Selection struct {
	// Globs select the results. Without globs, every file is one. A selected link also selects what it needs; see
	// [tree.Reach].
	Globs glob.List
	// KeepUnmatched protects against a mistake in a glob. If some glob matches nothing, the files that are not selected
	// are put into the directory [UnmatchedName] of the results.
	KeepUnmatched bool
	// LinkedTaskInputs makes a task's own input file a result if a selected link leads to it. It is for results that go
	// to a machine that lacks the original.
	LinkedTaskInputs bool
	// InPlace is set if the results will join the inputs, so that their links can lead through those of the inputs.
	InPlace bool
	// Temp is the program's directory for temporary files.
	Temp Temporary
	// Unfinished has the paths in the workspace of the files whose writers were killed.
	Unfinished []string
	// IgnoreRemovals is set if something other than the program may have removed inputs.
	IgnoreRemovals bool
}

// Moved describes the results that a workspace has found.
type Moved struct {
	Any          bool     // at least one file or directory was moved or created among the results
	Unmatched    []string // the globs that matched nothing
	Kept         bool     // there are files in [UnmatchedName]
	Environments []string // the directories that were left out because they hold installed packages
	Unfinished   string   // the name of a result that is in [Selection].Unfinished; empty if there is none
}

// Finish reduces the directory [ProjectDir] to the results of the last program, unless there are none. The files keep their
// paths, except those outside the project; see [OutsideName]. Removals are listed in the file [ChangesName].
//
// Finish normally needs no free space. After an error the directory still has all results that were in it.
func (w *Workspace) Finish(ctx context.Context, sel Selection) (Moved, error) {
	return w.finish(ctx, sel, "")
}

// finish is [Workspace.Finish] with a value for resultDir.rest.
func (w *Workspace) finish(ctx context.Context, sel Selection, rest string) (Moved, error) {
	h := newHarvest(w, sel)
	h.results.inPlace = true
	h.results.rest = rest
	if err := h.run(ctx); err != nil {
		return Moved{}, fmt.Errorf("find the output files in %s: %w", w.cfg.Dir, disk.Error(err))
	}
	return h.Moved, nil
}

// Reset is like [Workspace.Finish], but moves the results to the directory to, and then restores the workspace for the next
// program. That directory must be on the same file system. The results get the names of [ResultName]. Of the program's
// other files, only Python's bytecode for the inputs remains.
func (w *Workspace) Reset(ctx context.Context, to string, sel Selection) (Moved, error) {
	h := newHarvest(w, sel)
	h.results.path = to
	err := h.run(ctx)
	if err == nil {
		aside := h.setCachesAside()
		err = errors.Join(w.restore(ctx, h.unwanted, h.changedInputs), w.putCachesBack(aside))
	}
	if err != nil {
		return Moved{}, fmt.Errorf("reset the task directory %s: %w", w.cfg.Dir, disk.Error(err))
	}
	return h.Moved, nil
}

// inProject returns the path in the project of a path of a workspace, and reports whether there is one.
func inProject(name string) (string, bool) { return strings.CutPrefix(name, ProjectDir+"/") }

// containsProject reports whether a path of a workspace is [ProjectDir] or a directory above it.
func containsProject(name string) bool { return name == ProjectDir || isBelow(ProjectDir, name) }

// outsideResult returns the name among the results for a path of a workspace that is not in the project.
func outsideResult(name string) string {
	level := 1
	dir := parent(ProjectDir)
	for dir != "" && !isBelow(name, dir) {
		level = level + 1
		dir = parent(dir)
	}
	return path.Join(OutsideName(level), name[len(dir):])
}

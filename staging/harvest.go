package staging

import (
	"context"
	"errors"
	"io/fs"
	"path/filepath"
	"strings"

	"github.com/zorilla-grid/zorilla/staging/changes"
	"github.com/zorilla-grid/zorilla/staging/codefile"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/tree"
)

// A harvest separates the results of one program from the other files of a workspace. It first lists the changes, because the globs that
// match nothing decide what happens to the other files. All its paths are those of the workspace.
type harvest struct {
	Moved
	space   *Workspace
	sel     Selection
	outputs *outputGlobs
	envs    *environments
	results resultDir

	found         []output        // the new and changed entries, in the order of the walk
	unwanted      []string        // entries that remain in the workspace and are not inputs, in the same order
	changedInputs map[string]bool // the inputs that must be restored
	taskInputs    map[string]bool // the task's own inputs that still exist
	caches        []string        // Python's caches in the directories of the inputs
	list          changeList

	links   map[string]string // the targets of the links that the program has made, by their paths in the project
	reached *tree.Reach       // the paths in the project that the selected links need

	tempLinks  map[string]string // the paths in the directory for temporary files, by the links that lead to them
	hasTempDir bool              // the workspace has the directory [TempDir]
}

// An output is an entry that a program has created or changed.
type output struct {
	path    string
	isDir   bool
	whole   bool // the entry is a file, or a directory that is moved with all its contents
	omitted bool // the entry must not be among the results
}

func newHarvest(w *Workspace, sel Selection) *harvest {
	return &harvest{
		space:         w,
		sel:           sel,
		outputs:       newOutputGlobs(sel.Globs),
		envs:          newEnvironments(sel.Globs),
		results:       resultDir{from: w.root, umask: w.cfg.Umask},
		changedInputs: make(map[string]bool),
		taskInputs:    make(map[string]bool),
		links:         make(map[string]string),
		tempLinks:     make(map[string]string),
		list:          changeList{umask: w.cfg.Umask, inherited: w.top.Mode() & fs.ModeSetgid},
	}
}

func (h *harvest) run(ctx context.Context) error {
	defer h.results.close()
	if err := h.space.tracker.Scan(ctx, h.visit); err != nil {
		return err
	}
	h.findRemovedTaskInputs()
	h.addHardLinks()
	if err := h.addLinkTargets(); err != nil {
		return err
	}
	h.recordLinks()
	h.Unmatched = h.outputs.unmatched()
	h.Environments = h.envs.leftOut

	if err := errors.Join(h.replaceTempLinks(ctx), h.clearTemp()); err != nil {
		return err
	}
	if err := h.moveAll(); err != nil {
		return err
	}
	if err := h.results.finish(ctx, &h.list); err != nil {
		return err
	}
	h.Any = h.results.root != nil
	return nil
}

// homeCacheName is the directory in which programs keep caches. Under zorilla slurm the directory above the project
// often has the path of the user's home, and a program such as Snakemake writes to its cache there in every job.
const homeCacheName = ".cache"

func (h *harvest) visit(c changes.Change) error {
	name, isInProject := inProject(c.Path)
	if c.Old != nil && c.Kind != changes.Unchanged {
		h.changedInputs[c.Path] = true
	}

	switch {
	case c.Path == TempDir && h.space.cfg.Lower != nil:
		h.hasTempDir = true
		return fs.SkipDir
	case c.Kind == changes.Removed:
		if isInProject && !h.space.isAddedGit(c.Path) && !h.sel.IgnoreRemovals {
			h.list.addRemoval(name)
		}
		return nil
	case containsProject(c.Path) && c.Kind == changes.Created:
		return errors.New("the program replaced its working directory with a file or link")
	case containsProject(c.Path):
		return c.Err
	case h.space.isAddedGit(c.Path) && c.Info.IsDir() && c.Old != nil:
		return c.Err
	case h.space.isAddedGit(c.Path), h.space.isMount(c.Entry) && c.Old == nil:
		return h.omit(c)
	case !isInProject && c.Base == homeCacheName && c.Info.IsDir() && c.Old == nil:
		return h.omit(c)
	case !isInProject:
		h.found = append(h.found, output{path: c.Path, isDir: c.Info.IsDir(), whole: true})
		return fs.SkipDir
	}
	return h.visitInProject(c, name)
}

// visitInProject handles an existing entry of the project, whose path there is name.
func (h *harvest) visitInProject(c changes.Change, name string) error {
	old := c.Old // old is the input that the program found, whether of the job or of the task
	isDir := c.Info.IsDir()
	own := h.space.taskInputs.Lookup(c.Path)
	if own != nil && own.Mode.IsDir() == isDir {
		old = own
		h.taskInputs[c.Path] = true
	}

	isNewDir := isDir && old == nil
	isCache := isNewDir && c.Base == cacheName && !namesBytecode(h.sel.Globs)
	if isCache && h.space.isInputDir(parent(c.Path)) && !h.space.isMount(c.Entry) {
		h.caches = append(h.caches, c.Path)
	}
	if h.envs.leavesOut(name, c.Entry, old != nil) || isCache {
		return h.omit(c)
	}
	h.list.addMode(name, c.Info.Mode(), old)

	switch {
	case isDir && c.Old != nil:
		return c.Err
	case h.taskInputs[c.Path] && h.space.taskInputs.Matches(c.Entry):
		h.found = append(h.found, output{path: c.Path, isDir: isDir, omitted: true})
		return c.Err
	case c.Info.Mode()&fs.ModeSymlink != 0:
		return h.addLink(c.Entry, name)
	}

	if !isDir || c.Err != nil { // an empty directory is no sign that a glob is right
		h.outputs.record(name, isDir)
	}
	isNewWithoutGlobs := old == nil && len(h.sel.Globs) == 0
	whole := !isDir || c.Err != nil || isNewWithoutGlobs
	h.found = append(h.found, output{path: c.Path, isDir: isDir, whole: whole})
	return nil
}

// omit leaves an entry and its contents out of the results.
func (h *harvest) omit(c changes.Change) error {
	if !h.space.isInputDir(parent(c.Path)) { // the parent may be moved as a whole
		if err := disk.RemoveBelow(c.Dir, c.Base); err != nil {
			return err
		}
	}
	h.found = append(h.found, output{path: c.Path, omitted: true})
	return fs.SkipDir
}

// findRemovedTaskInputs lists the task's own inputs that no longer exist. The tracker knows only those of the job.
func (h *harvest) findRemovedTaskInputs() {
	for path := range h.space.taskInputs.All() {
		if !h.taskInputs[path] && h.space.tracker.Baseline.Lookup(path) == nil {
			name, _ := inProject(path)
			h.list.addRemoval(name)
		}
	}
}

// addHardLinks treats all hard links of an input as changed if one of them is. Renaming a directory does
// not change the metadata of a file in it, and the next program must not share a file with the previous
// one's results.
func (h *harvest) addHardLinks() {
	baseline := h.space.tracker.Baseline
	linked := make(map[uint64]bool) // inode numbers of the changed inputs that have several hard links
	for path := range h.changedInputs {
		if old := baseline.Lookup(path); old.Links > 1 && old.Inode != 0 {
			linked[old.Inode] = true
		}
	}
	if len(linked) == 0 {
		return
	}

	for path, old := range baseline.All() {
		if old.Links > 1 && linked[old.Inode] && !h.changedInputs[path] {
			h.changedInputs[path] = true
			h.found = append(h.found, output{path: path, whole: true, omitted: len(h.sel.Globs) > 0})
		}
	}
}

// moveAll moves the results out of the workspace, and lists the other entries as unwanted.
func (h *harvest) moveAll() error {
	moved := "" // the last entry that was moved as a whole
	for _, o := range h.found {
		if moved != "" && isBelow(o.path, moved) {
			continue
		}

		var err error
		switch name := h.destination(o); {
		case name == "":
			h.unwanted = append(h.unwanted, o.path)
		case o.whole:
			moved = o.path
			h.noteUnfinished(o.path, name)
			err = h.results.move(o.path, name)
		default:
			h.unwanted = append(h.unwanted, o.path)
			err = h.results.makeDirs(o.path, name)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// noteUnfinished records whether an entry that becomes the result with the given name is, or contains, a file whose
// writer was killed. Daemons keep their locks and caches open, and nobody misses those.
func (h *harvest) noteUnfinished(entry, name string) {
	for _, path := range h.sel.Unfinished {
		isLock := filepath.Ext(path) == ".lock" || filepath.Ext(path) == ".pid"
		matters := !isLock && !codefile.IsByproduct("/"+path)
		if matters && (path == entry || isBelow(path, entry)) {
			h.Unfinished = name + strings.TrimPrefix(path, entry)
		}
	}
}

// destination returns the path of an entry among the results, or "" if it is not one.
func (h *harvest) destination(o output) string {
	name, isInProject := inProject(o.path)
	switch {
	case o.omitted:
		return ""
	case !isInProject:
		return outsideResult(o.path)
	case h.outputs.selects(name, o.isDir), h.reached.Has(name):
		return h.results.nameOf(name)
	case !o.whole || !h.sel.KeepUnmatched || len(h.Unmatched) == 0:
		return ""
	case h.outputs.excludes(name) || filepath.Base(parent(name)) == cacheName:
		return ""
	}

	h.Kept = true
	return join(UnmatchedName, name)
}

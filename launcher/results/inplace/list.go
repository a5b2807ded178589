package inplace

import (
	"errors"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/codefile"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/tree"
)

// A result is a path that one or more tasks have written, removed, or given another mode.
type result struct {
	path  string // destination, with the links in its parent directories resolved
	named string // destination before those links were resolved
	base  string // the directory that contains the destination: the project, or one for a path that the command names
	name  string // the result's path in the directory of a worker
	// stored is the destination with the names that its existing elements have on the disk. It differs from
	// path if the file system treats two names as one.
	stored string

	info     fs.FileInfo // file info of the first task's copy; nil if no task wrote the path
	copies   []source
	removers []string      // directories of the tasks that removed the existing file
	modes    []fs.FileMode // modes that tasks set explicitly

	old       fs.FileInfo // the existing file at path; nil if there is none
	equal     bool        // the existing file has the same content as the result
	edited    bool        // the existing file was changed since the run started, and must not be replaced
	unsent    bool        // the existing file was not sent to the worker, and must not be replaced
	mode      fs.FileMode // the permissions to apply
	code      bool        // applying the result changes code on this machine
	isJournal bool        // the path is a database's journal, which is removed before the database is replaced
	respelled string      // for a path that is removed: the destination of a result whose name the file system treats as the same
	hidden    bool        // the result was stored beside the existing file; the tasks' copies remain for a later Put
	skipped   bool        // the result is not applied; the reason is reported to the user

	content []byte // caches [result.digest]
}

// A source is one task's copy of a result.
type source struct {
	dir  string // the task's directory in the output directory, such as "task-17"
	path string
}

// A listedChange is one entry of a task's list of removed files and changed modes ([staging.ChangesName]),
// with the result that it belongs to.
type listedChange struct {
	staging.Change
	result *result
}

// removes reports whether the existing file or directory is to be removed. That is so if a task has removed it and
// written nothing in its place, or has replaced a file by a directory or the reverse.
func (r *result) removes() bool {
	if len(r.removers) == 0 || r.old == nil {
		return false
	}
	return r.info == nil || r.info.IsDir() != r.old.IsDir()
}

// hasOtherSpelling reports whether the file system has the path, or a directory above it, under a different name.
func (r *result) hasOtherSpelling() bool { return r.stored != r.path }

// isFile reports whether the result is a regular file or a symbolic link.
func (r *result) isFile() bool { return r.info != nil && !r.info.IsDir() }

// conflicts reports whether the result must not replace the existing file.
func (r *result) conflicts() bool { return !r.equal && (r.edited || r.unsent) }

// isHeldBack reports whether the existing file remains as it is, because the result is skipped or stored beside it.
func (r *result) isHeldBack() bool { return r.skipped || r.conflicts() }

// digest returns the [project.FileDigest] of a result that is a regular file, and otherwise nil.
func (r *result) digest() []byte {
	if r.content == nil && r.info.Mode().IsRegular() {
		r.content = project.FileDigest(r.copies[0].path)
	}
	return r.content
}

// dirs returns the directories of the tasks that wrote or removed the path.
func (r *result) dirs() []string {
	dirs := slices.Clone(r.removers)
	for _, c := range r.copies {
		dirs = append(dirs, c.dir)
	}
	return dirs
}

var (
	sourceName = lazyregexp.New(`^(task|worker)-\d+$`)
	streamName = lazyregexp.New(`^std(out|err)(\.start-\d+)?$`)
)

// isIgnored reports whether a name in a worker's directory is a cache, a file of Zorilla's own, or a file
// that stays in the output directory; see [staging.IsSetAside].
func isIgnored(name string) bool {
	isCache := strings.Contains("/"+name+"/", "/__pycache__/")
	isOwn := name == staging.ChangesName || path.Base(name) == tree.ListName
	return isCache || isOwn || staging.IsSetAside(name)
}

// list returns the results that may be applied, each directory before its contents. It records the reasons for the
// others in the summary, and changes no file.
func (p *putter) list() ([]*result, error) {
	if err := p.findResults(); err != nil {
		return nil, err
	}

	var list []*result
	for _, path := range slices.Sorted(maps.Keys(p.found)) {
		f := p.found[path]

		// If a task has renamed IMG.JPG to img.jpg, the old name must be removed first. Otherwise a file system that
		// ignores case would remove the new file. See cmd/zorilla/testdata/filesystems/names.txt.
		other := p.found[f.stored]
		sharesName := other != nil && other != f
		if sharesName && f.info != nil {
			other.respelled = f.path
		}

		f.skipped = !p.compare(f)
		list = append(list, f)
	}

	p.checkCode(list)
	p.checkDatabases(list)
	for _, f := range list {
		f.skipped = f.skipped || p.parentSkipped(f)
	}
	return slices.DeleteFunc(list, func(f *result) bool { return f.skipped }), nil
}

// findResults walks the directories of all tasks, and replaces p.found, p.walked and p.changeLists.
func (p *putter) findResults() error {
	dirs, err := os.ReadDir(p.Out)
	if err != nil {
		return err
	}

	p.found = make(map[string]*result)
	p.walked = make(map[string][]string)
	p.changeLists = make(map[string][]listedChange)
	p.guard.speller = speller{} // makeRoom may have removed names
	p.realDirs = make(map[string]string)

	for _, d := range dirs {
		if !d.IsDir() || !sourceName.MatchString(d.Name()) {
			continue
		}
		if err := p.walk(d.Name()); err != nil {
			return err
		}
	}
	return nil
}

// parentSkipped reports whether the directory of a result is itself a result that is not applied.
func (p *putter) parentSkipped(f *result) bool {
	parent := p.found[filepath.Dir(f.path)]
	return parent != nil && parent.skipped
}

// locate returns an empty result for a name in a task's directory, or nil if the name has no destination
// on this machine.
func (p *putter) locate(dir, name string) *result {
	base, named := p.Layout.LocalPath(name, p.Own[dir])
	if named == "" {
		return nil
	}
	path := filepath.Join(p.realDir(filepath.Dir(named)), filepath.Base(named))
	return &result{
		path:   path,
		named:  named,
		base:   base,
		name:   name,
		stored: p.guard.stored(base, path),
	}
}

// realDir is [project.Real] for a directory that may receive the results of many tasks. Each listing resolves it once.
// A link that appears later is found by [isRelinked].
func (p *putter) realDir(dir string) string {
	resolved, ok := p.realDirs[dir]
	if !ok {
		resolved = project.Real(dir)
		p.realDirs[dir] = resolved
	}
	return resolved
}

// restoreName returns the name under which a file in a task's directory is put in place. That is usually stored, the
// name that it has there.
//
// If a task writes X.npy and x.npy, and the output directory ignores case, one of them is stored as x.npy~2. If the
// project has a file that is spelled exactly x.npy, the result belongs there.
func (p *putter) restoreName(dir, stored string, s tree.Substitute) string {
	if !tree.IsNumbered(s.Name, s.Path) {
		return stored
	}

	original := path.Join(path.Dir(stored), s.Path)
	f := p.locate(dir, staging.OriginalName(original))
	if f == nil || isIgnored(original) {
		return stored
	}

	hasExactName := exists(f.path) && filepath.Base(f.stored) == filepath.Base(f.path)
	if !hasExactName {
		return stored
	}
	if isDir(f.path) || p.isWanted(f) {
		return original
	}
	return stored
}

// isPartialCopy reports whether a directory stands for a link to a directory of the project. Such a copy has only
// the files that the program changed.
func isPartialCopy(f *result, s tree.Substitute) bool {
	if s.Reason != tree.LinkCopied || !f.info.IsDir() {
		return false
	}
	target := filepath.Join(filepath.Dir(f.path), filepath.FromSlash(s.Link))
	return isDir(target)
}

// add returns the result already recorded for the path of f. If there is none, it records and returns f.
func (p *putter) add(f *result) *result {
	if p.found[f.path] == nil {
		p.found[f.path] = f
	}
	return p.found[f.path]
}

// findLogs returns the log files in the directory top of a task that has not succeeded, and the directories that lead
// to them. If the task has other files, it adds the directory to the summary.
func (p *putter) findLogs(top string) map[string]bool {
	logs := make(map[string]bool)
	hasOthers := false
	filepath.WalkDir(top, func(file string, d fs.DirEntry, err error) error { //nolint:errcheck // an unreadable file is no log
		if err != nil || d.IsDir() {
			return nil
		}

		name := filepath.ToSlash(file[len(top)+1:])
		if p.logs.Match(name) {
			for ; file != top; file = filepath.Dir(file) {
				logs[file] = true
			}
		} else if !streamName.MatchString(name) && !isIgnored(name) {
			hasOthers = true
		}
		return nil
	})

	if hasOthers {
		p.summary.unsuccessful.add(top)
	}
	return logs
}

// A taskWalker adds the files in the directory of one task to the results of a putter.
type taskWalker struct {
	p   *putter
	dir string // the name of the task's directory, such as "task-17"
	top string // the path of that directory

	onlyLogs bool            // the task has not succeeded
	logs     map[string]bool // if onlyLogs is set, the result of [putter.findLogs]
	removed  map[string]bool // otherwise, the result of [putter.readChanges]

	substitutes tree.Lists
	dirNames    map[string]string // the result of [putter.restoreName] for each directory that was visited, by its path
}

// walk adds the results of one task.
//
// A task that has not succeeded has only its log files, and removes nothing. Otherwise a file that it had written
// halfway would pass for a result. See cmd/zorilla/testdata/rerun_own_results.txt.
func (p *putter) walk(dir string) (err error) {
	w := &taskWalker{
		p:        p,
		dir:      dir,
		top:      filepath.Join(p.Out, dir),
		onlyLogs: p.Unsuccessful[dir],
		dirNames: make(map[string]string),
	}
	if w.onlyLogs {
		w.logs = p.findLogs(w.top)
	} else {
		w.removed, err = p.readChanges(dir)
		if err != nil {
			return err
		}
	}

	root, err := os.OpenRoot(w.top)
	if err != nil {
		return err
	}
	defer root.Close()
	w.substitutes = tree.Lists{Root: root}

	return filepath.WalkDir(w.top, w.visit)
}

// visit is the [fs.WalkDirFunc] for the task's directory. It finds the name of an entry, and adds the entry if it is a
// result.
func (w *taskWalker) visit(file string, d fs.DirEntry, err error) error {
	if disk.IsBadName(err) {
		w.p.omit(file, "", reasonTooLong)
		return nil
	}
	if err != nil || file == w.top {
		return err
	}
	if w.onlyLogs && !w.logs[file] {
		return skipEntry(d)
	}

	substitute, _ := w.substitutes.Lookup(filepath.ToSlash(file[len(w.top)+1:]))
	stored := path.Join(w.dirNames[filepath.Dir(file)], d.Name())
	name := w.p.restoreName(w.dir, stored, substitute)
	if d.IsDir() {
		w.p.walked[w.dir] = append(w.p.walked[w.dir], file)
		w.dirNames[file] = name
	}

	if _, isOutside := staging.OutsidePath(name); isOutside && d.IsDir() {
		w.p.omitOutside(file, name)
	}
	isCache := codefile.PlainName(d.Name()) == "__pycache__" // in any spelling
	if isCache || isIgnored(name) || streamName.MatchString(name) {
		return skipEntry(d)
	}
	return w.addCopy(file, d, name, substitute)
}

// addCopy adds the task's file or directory to the result with the given name, or records why it is refused. It returns
// [fs.SkipDir] for a directory whose contents must not be added.
func (w *taskWalker) addCopy(file string, d fs.DirEntry, name string, substitute tree.Substitute) error {
	p := w.p
	f := p.locate(w.dir, staging.OriginalName(name))
	if f == nil {
		if !d.IsDir() { // a directory may still contain a path that has a destination
			p.omit(file, "", "the command names no destination for them")
		}
		return nil
	}

	// The task has changed only the spelling of the name, and makeRoom has yet to remove the old one.
	isRenamed := f.hasOtherSpelling() && w.removed[f.stored] && !p.cleared[f.stored]

	// If a local link has the name of a directory, the results belong in its target, unless the task has replaced the
	// link. See TestEqualResultsMergeAndConflictsAreSkipped, and "types change" in TestPutChanges.
	replacesLocal := isRenamed || w.removed[f.path]
	if d.IsDir() && !replacesLocal {
		f.path = p.realDir(f.path)
		f.stored = p.guard.stored(f.base, f.path)
	}

	info, err := d.Info()
	if disk.IsBadName(err) {
		p.omit(file, "", reasonTooLong)
		return skipEntry(d)
	}
	if err != nil {
		return err
	}
	f.info = info

	if isPartialCopy(f, substitute) {
		p.omit(file, f.path, ReasonPartialCopy)
		return skipEntry(d)
	}
	if why := p.refusal(f, file); why != "" { // see TestHostileResults
		p.omit(file, f.path, why)
		return skipEntry(d)
	}

	if substitute.Reason == tree.LinkAsText {
		p.removeReplaced(w.dir, path.Join(path.Dir(name), substitute.Path), w.removed)
	}

	f = p.add(f)
	if f.info == nil { // so far the path had only a removal or a mode
		f.info = info
	}
	f.copies = append(f.copies, source{w.dir, file})
	if !d.IsDir() {
		return nil
	}

	// The contents of a directory are listed again when makeRoom has removed the local entry in its place. Until then,
	// their paths could lead through a link to other files. See "types change" in TestPutChanges.
	replacesFile := w.removed[f.path] && !isDir(f.path)
	if isRenamed || replacesFile {
		return fs.SkipDir
	}
	return nil
}

// skipEntry returns the error with which [filepath.WalkDir] omits an entry.
func skipEntry(d fs.DirEntry) error {
	if d.IsDir() {
		return fs.SkipDir
	}
	return nil
}

// removeReplaced adds the removal of the file that a task has replaced by a link, unless the task's list has it. The
// link's text has another name, so the old file would otherwise pass for the link's target.
// See TestLinkAsTextRemovesTheOldFile.
func (p *putter) removeReplaced(dir, link string, removed map[string]bool) {
	f := p.locate(dir, staging.OriginalName(link))
	if f == nil || isIgnored(link) || removed[f.path] {
		return
	}
	if exists(f.path) && p.checkRemoval(dir, f) {
		f = p.add(f)
		f.removers = append(f.removers, dir)
	}
}

// checkRemoval reports whether a task may remove an existing file. If not, it records the reason.
//
// A task may remove only its inputs. Otherwise a site could remove any file of the project by listing its name.
// See TestTaskChangesOnlyItsOwnInput.
func (p *putter) checkRemoval(dir string, f *result) bool {
	whyForbidden := p.guard.path(f.base, f.path)
	switch {
	case !p.received(dir, f.path):
		p.summary.notRemoved(f.path, "the worker did not receive them as inputs")
		return false
	case !p.isWanted(f):
		p.summary.notRemoved(f.path, "--return does not match them")
		return false
	case whyForbidden != "":
		p.omitRemoval(f.path, whyForbidden)
		return false
	}
	return true
}

// readChanges adds the removed files and changed modes that one task has listed, and returns the removed
// paths. The list comes from a site and is not trusted, so it can add no more entries than the task had
// inputs and has results.
func (p *putter) readChanges(dir string) (removed map[string]bool, err error) {
	file := filepath.Join(p.Out, dir, staging.ChangesName)
	if info, err := os.Lstat(file); err != nil || !info.Mode().IsRegular() {
		return nil, nil
	}

	in, err := os.Open(file)
	if err != nil {
		return nil, err
	}
	defer in.Close()

	removed = make(map[string]bool)
	hasMode := make(map[string]bool)
	p.changeLists[file] = nil
	for c, err := range staging.ReadChanges(in) {
		if _, isReadError := errors.AsType[*fs.PathError](err); isReadError {
			return nil, err
		}
		if err != nil {
			p.summary.refuse(file, "the list of changed files is invalid")
			return removed, nil
		}

		f := p.locate(dir, c.Path)
		if f == nil || isIgnored(c.Path) {
			continue
		}
		hasCopy := exists(filepath.Join(p.Out, dir, filepath.FromSlash(staging.ResultName(c.Path))))
		if !hasCopy && !exists(f.path) {
			continue
		}

		if c.Removed {
			if removed[f.path] || !p.acceptsRemoval(dir, f, hasCopy) {
				continue
			}
			removed[f.path] = true
			f = p.add(f)
			f.removers = append(f.removers, dir)
		} else {
			if !p.acceptsMode(dir, f, hasCopy) || hasMode[f.path] {
				continue
			}
			hasMode[f.path] = true
			f = p.add(f)
			f.modes = append(f.modes, c.Mode)
		}
		p.changeLists[file] = append(p.changeLists[file], listedChange{c, f})
	}
	return removed, nil
}

// acceptsRemoval reports whether a removal in a task's list is to be applied. HasCopy reports whether the task's
// directory has an entry of that name. An earlier Put may have been killed after it applied a part of the list.
func (p *putter) acceptsRemoval(dir string, f *result, hasCopy bool) bool {
	if !exists(f.path) {
		return false
	}

	// An earlier Put has given the file the new spelling of its name, so the old name now leads to the result.
	if f.hasOtherSpelling() && hasCopy {
		return false
	}

	// The task has removed d/x and made d a link, and an earlier Put has created that link. The path d/x now leads to
	// another file of the same name. See TestRemovalIsNotRepeatedThroughALink.
	passesLink := f.path != f.named
	if passesLink && p.isBelowFile(dir, f.name) {
		return false
	}

	return p.checkRemoval(dir, f)
}

// acceptsMode reports whether a mode in a task's list is to be applied. A task may set the mode of its own results, for
// which hasCopy is set, and of the directories that it received.
func (p *putter) acceptsMode(dir string, f *result, hasCopy bool) bool {
	isInputDir := isDir(f.path) && p.received(dir, f.path) && p.isWanted(f)
	if p.guard.path(f.base, f.path) != "" {
		return false
	}
	return hasCopy || isInputDir
}

// isBelowFile reports whether a task has put a file or link in the place of a directory above name.
func (p *putter) isBelowFile(dir, name string) bool {
	for name = path.Dir(name); name != "."; name = path.Dir(name) {
		info, err := os.Lstat(filepath.Join(p.Out, dir, filepath.FromSlash(staging.ResultName(name))))
		if err == nil && !info.IsDir() {
			return true
		}
	}
	return false
}

// isWanted reports whether --return is absent or covers a result. It covers the journal of a
// database together with the database. See "--return limits removals" in TestPutChanges.
func (p *putter) isWanted(f *result) bool {
	if len(p.outputs) == 0 || p.outputs.MatchEntry(f.name, isDir(f.path)) {
		return true
	}
	return slices.ContainsFunc(journalSuffixes, func(ending string) bool {
		return p.outputs.Match(strings.TrimSuffix(f.name, ending))
	})
}

// compare compares the tasks' versions of a path with each other and with the existing file, and reports
// whether the result may be applied. A result that [result.conflicts] counts as such, because it is stored beside the
// existing file. Compare sets the fields of f that describe that file, and the mode.
func (p *putter) compare(f *result) bool {
	if p.parentSkipped(f) || !p.agree(f) {
		return false
	}

	f.old, _ = os.Lstat(f.path) // treat an error as a missing file; a real problem is reported when the result is written
	if f.old != nil && !f.old.IsDir() {
		f.edited = p.isEditedByUser(f)
	}

	if f.removes() {
		return p.mayRemoveExisting(f)
	}

	if f.info == nil { // no task has a copy, so only the mode of an existing directory can change
		p.chooseMode(f)
		isExistingDir := f.old != nil && f.old.IsDir()
		return isExistingDir && len(f.modes) > 0
	}

	if f.old != nil {
		p.compareWithExisting(f)
		if !f.equal && !p.mayWriteOver(f) {
			return false
		}
	}
	p.chooseMode(f)
	return true
}

// isEditedByUser reports whether the existing file has changed since the run started. A change that only makeRoom has
// caused does not count; see [putter.unedited].
func (p *putter) isEditedByUser(f *result) bool {
	if !p.edited(f.path, f.old) && !p.conflictsWithInherited(f) {
		return false
	}
	before := p.unedited[f.path]
	return before == nil || !unchanged(f.path, before)
}

// isOwnedByOtherTask reports whether an earlier run of the sweep has placed the existing file for a task that is done.
// That task does not run again, so [putter.agree] does not see its version.
func (p *putter) isOwnedByOtherTask(f *result) bool {
	owner := p.Placed[f.path].Done
	return owner != "" && !slices.Contains(f.dirs(), owner)
}

// mayRemoveExisting reports whether a removal may be applied to the file as it is now. If not, it records the reason.
func (p *putter) mayRemoveExisting(f *result) bool {
	// The task has removed an older version than the user now has. See TestRerunPreservesEditsSinceTheFirstRun.
	if f.edited {
		p.summary.notRemoved(f.path, ReasonEdited)
		return false
	}

	// Without this, a task of a rerun could remove the result of a task that has succeeded, although the two would
	// disagree in a single run. See TestRerunPreservesFilesAndDistrust.
	if p.isOwnedByOtherTask(f) {
		p.summary.disagree(f)
		return false
	}
	return true
}

// compareWithExisting sets f.equal, f.edited and f.unsent for a result that has a copy and an existing file.
func (p *putter) compareWithExisting(f *result) {
	f.equal = equal(f.copies[0].path, f.path) || p.isCorrectedCopy(f)
	if f.old.IsDir() {
		f.edited = true // no file replaces a directory that the task has not removed
	}
	f.unsent = !f.edited && !p.mayReplace(f)
	if f.unsent && p.isAppendedTo(f) { // a local run would have added the same text once more
		f.equal = false
	}

	// A task copies notes to NOTES, and then changes notes. If case is ignored, the copy equals the existing file. It
	// must be stored all the same, because that file is about to be replaced under its own name.
	// See cmd/zorilla/testdata/filesystems/names.txt.
	isOtherFile := f.hasOtherSpelling() && !f.old.IsDir()
	if isOtherFile && !p.mayReplace(f) {
		f.equal = false
	}
}

// mayWriteOver reports whether a result that differs from the existing file may replace it, or be stored beside it. If
// not, it records the reason.
func (p *putter) mayWriteOver(f *result) bool {
	from := f.copies[0].path

	// See TestDirectoryDoesNotReplaceAFile.
	if f.info.IsDir() {
		p.summary.refuse(from, ReasonFileInTheWay)
		p.summary.hidden.add(f.path)
		return false
	}

	// Without this, a site could replace any file that it was sent, whatever --return says, by returning a link to it.
	// See TestLinkDoesNotWidenReturn.
	if p.isOnlyLinked(f) && !p.isEarlierResult(f) && !p.isTrusted(f) {
		p.summary.refuse(from, reasonOnlyLinked)
		p.summary.hidden.add(f.path)
		return false
	}

	// Without this, a task of a rerun would replace the result of a task that has succeeded, although the two would
	// disagree in a single run. See TestRerunReplacesOnlyFilesOfFailedTasks.
	if p.isOwnedByOtherTask(f) {
		p.summary.differ(f)
		return false
	}

	// Two tasks append the same line to their copies of a log. The copies agree, but a local run would have added two
	// lines. See "tasks write the same line" in TestPutChanges.
	replacesForSeveral := len(f.copies) > 1 && !f.conflicts()
	if replacesForSeveral && extends(from, f.path) {
		p.refuseAppended(f)
		return false
	}
	return true
}

// isOnlyLinked reports whether a result matches no pattern, and so has come only because a link needs it.
func (p *putter) isOnlyLinked(f *result) bool {
	return len(p.outputs) > 0 && !p.outputs.Match(f.name) && !p.live.Match(f.name)
}

// agree reports whether all tasks that changed a path changed it in the same way. If not, it records the reason. Without
// this, the order of the tasks would decide whose work is lost. See TestEqualResultsMergeAndConflictsAreSkipped, and
// "one task removes what another writes" in TestPutChanges.
func (p *putter) agree(f *result) bool {
	if f.isRemovedAndWritten() {
		p.summary.disagree(f)
		return false
	}
	if f.copiesDiffer() || f.modesDiffer() {
		p.summary.differ(f)
		return false
	}
	if p.isCreatedByAppending(f) {
		p.refuseAppended(f)
		return false
	}
	return true
}

// isCreatedByAppending reports whether several tasks have created a file to which the program appends. Their copies agree,
// but a local run would have the lines of all of them.
func (p *putter) isCreatedByAppending(f *result) bool {
	isCreatedBySeveral := len(f.copies) > 1 && f.old == nil
	return isCreatedBySeveral && p.isAppendedTo(f)
}

// isAppendedTo reports whether a result has content, and the program's text shows that it appends to that file.
func (p *putter) isAppendedTo(f *result) bool {
	hasContent := f.info != nil && f.info.Mode().IsRegular() && f.info.Size() > 0
	return hasContent && slices.ContainsFunc(p.Appended, func(pattern string) bool {
		matches, _ := filepath.Match(pattern, filepath.Base(f.path)) // a malformed pattern matches nothing
		return matches
	})
}

func (p *putter) refuseAppended(f *result) {
	p.summary.refuse(f.copies[0].path, "several "+kindOf(f)+"s "+ReasonAppended)
	p.summary.contest(f)
}

// isRemovedAndWritten reports whether one task has removed the path, and another has written it without removing it.
func (r *result) isRemovedAndWritten() bool {
	if len(r.removers) == 0 {
		return false
	}

	removers := make(map[string]bool)
	for _, dir := range r.removers {
		removers[dir] = true
	}
	return slices.ContainsFunc(r.copies, func(c source) bool { return !removers[c.dir] })
}

// copiesDiffer reports whether two tasks have written different content.
func (r *result) copiesDiffer() bool {
	if len(r.copies) < 2 {
		return false
	}
	return slices.ContainsFunc(r.copies[1:], func(c source) bool { return !equal(r.copies[0].path, c.path) })
}

// modesDiffer reports whether two tasks have set different modes.
func (r *result) modesDiffer() bool {
	return slices.ContainsFunc(r.modes, func(mode fs.FileMode) bool { return mode != r.modes[0] })
}

// chooseMode sets the permissions that a result gets. An existing file retains its mode unless the program
// changed it, because the mode of a task's copy also depends on the umask at the site. No file gains a permission that
// the user's umask forbids. See TestModes.
func (p *putter) chooseMode(f *result) {
	isExplicit := len(f.modes) > 0
	hasOldMode := f.old != nil && !isLink(f.old)
	keepsType := hasOldMode && (f.info == nil || f.old.Mode().Type() == f.info.Mode().Type())

	switch {
	case isExplicit && keepsType:
		f.mode = f.modes[0] & (f.old.Mode().Perm() | p.grantable(f))
	case isExplicit:
		f.mode = f.modes[0] & p.mask
	case keepsType:
		f.mode = f.old.Mode().Perm()
	case f.info != nil:
		f.mode = f.info.Mode().Perm() & p.mask
	}
}

// grantable returns the permissions that a result may add to the existing file. A result from another machine cannot let
// more users read or write a file, or enter a directory. See TestSiteCannotPublishPrivateFiles.
func (p *putter) grantable(f *result) fs.FileMode {
	switch {
	case p.isTrusted(f):
		return p.mask
	case f.old.IsDir():
		return p.mask &^ 0o077
	default:
		return p.mask &^ 0o066
	}
}

// isTrusted reports whether a result was made on this machine.
func (p *putter) isTrusted(f *result) bool {
	return slices.ContainsFunc(f.dirs(), func(dir string) bool { return p.Local[dir] || (p.AllLocal && !p.Untraced[dir]) })
}

// checkCode finds the results that change code, and withholds those from other machines. Otherwise a site could run
// commands on this machine, by returning a file that a local program later loads. See TestRemoteCodeIsWithheld.
func (p *putter) checkCode(list []*result) {
	inParallel(list, func(f *result) {
		if !f.skipped && f.isFile() {
			f.code = p.isCode(f)
		}
	})

	// Content that is code under one name is code under each of its hard links.
	linked := make(map[disk.FileID]bool)
	for _, f := range list {
		if !f.code {
			continue
		}
		if id, names := disk.HardLinks(f.info); names > 1 {
			linked[id] = true
		}
	}

	accepted := p.outputs.Anchored() // "build" must not let a site write code to src/build
	for _, f := range list {
		if f.skipped {
			continue
		}

		if f.isFile() {
			id, _ := disk.HardLinks(f.info)
			isCode := f.code || linked[id]
			f.code = isCode && p.changesBehavior(f)
		} else if f.removes() && !f.old.IsDir() {
			f.code = p.affectsTools(f.path)
		}
		if !f.code {
			continue
		}

		isAcceptedNow := p.acceptsCode && !isByproduct(f.path, p.Layout.Root) // the user has not been shown byproducts
		isAccepted := isAcceptedNow || accepted.Match(f.name)
		mayChangeCode := p.Watched || p.isTrusted(f) || isAccepted
		if isEnvFile(f) {
			mayChangeCode = isAcceptedNow || (p.isTrusted(f) && !p.Sandboxed)
		}
		if !mayChangeCode {
			p.withholdCode(f)
		}
	}
}

// changesBehavior reports whether a result file or link has new content, or makes the existing file executable.
func (p *putter) changesBehavior(f *result) bool {
	if !f.equal {
		return true
	}
	if isLink(f.info) {
		return false
	}
	addedPermissions := f.mode &^ f.old.Mode()
	return p.isExecutable(addedPermissions)
}

// withholdCode skips a result that would change code, and records the reason unless nobody would miss it.
func (p *putter) withholdCode(f *result) {
	f.skipped = true
	if isByproduct(f.path, p.Layout.Root) {
		return
	}

	p.summary.unaccepted.add(f.path)
	if f.conflicts() {
		p.summary.hidden.add(f.path)
	}
	if f.isFile() {
		p.summary.withheld.add(f.copies[0].path)
	} else {
		p.summary.notRemoved(f.path, ReasonRemovesSettings)
	}
}

// journalSuffixes are added to the name of an SQLite or DuckDB database for its journal.
var journalSuffixes = []string{"-wal", "-shm", "-journal", ".wal"}

// isDatabase reports whether a file starts like a database of SQLite or DuckDB.
func isDatabase(file string) bool {
	start := string(head(file))
	return strings.HasPrefix(start, "SQLite format 3") || strings.Contains(start, "DUCK")
}

// checkDatabases makes sure that a database and its journals change together or not at all. A
// journal that is replayed over another version of its database undoes changes, or damages it. See the cases about
// databases in TestPutChanges.
func (p *putter) checkDatabases(list []*result) {
	for _, f := range list {
		p.checkDatabase(f)
	}
	for _, f := range list {
		p.checkJournal(f)
	}
}

// checkDatabase skips a result if it is a new version of a database, and a journal of the old version would remain.
func (p *putter) checkDatabase(db *result) {
	isChanged := db.isFile() && !db.equal
	if !isChanged || db.isHeldBack() {
		return
	}

	for _, ending := range journalSuffixes {
		if ending == "-shm" {
			continue // this file is only an index of the -wal file, and SQLite rebuilds it
		}
		journal := db.path + ending
		if j := p.found[journal]; j != nil && !j.isHeldBack() {
			continue // the journal is replaced or removed too
		}

		info, err := os.Lstat(journal)
		hasOldJournal := err == nil && info.Size() > 0
		if hasOldJournal && isDatabase(db.copies[0].path) {
			db.skipped = true
			p.summary.fail(db.path, errors.New("the old journal "+p.summary.name(journal)+" would corrupt the new database"))
			return
		}
	}
}

// checkJournal sets j.isJournal if a result writes or removes the journal of an existing database. It skips that result
// if the database will differ from the one that the task had.
func (p *putter) checkJournal(j *result) {
	i := slices.IndexFunc(journalSuffixes, func(ending string) bool { return strings.HasSuffix(j.path, ending) })
	if i < 0 || j.skipped {
		return
	}
	if !j.isFile() && !j.removes() {
		return
	}

	dbPath := strings.TrimSuffix(j.path, journalSuffixes[i])
	info, err := os.Lstat(dbPath)
	if err != nil || !isDatabase(dbPath) {
		return
	}
	j.isJournal = true

	if db := p.found[dbPath]; db != nil {
		j.skipped = db.isHeldBack()
	} else { // no task has changed the database, so the journal fits only the version that was sent
		j.skipped = p.edited(dbPath, info) || !p.received(j.dirs()[0], dbPath)
	}
	if !j.skipped {
		return
	}

	const reason = "their database is not replaced"
	if j.isFile() {
		p.summary.refuse(j.copies[0].path, reason)
	} else {
		p.summary.notRemoved(j.path, reason)
	}
}

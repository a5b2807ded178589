package inplace

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync/atomic"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/staging/codefile"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/glob"
)

// replacedName is the subdirectory of the output directory that holds replaced and removed files.
const replacedName = "replaced"

// A putter holds the state of one call of [Run.Put].
type putter struct {
	*Run
	guard   *guard
	summary *summary
	mask    fs.FileMode // the permissions that the user's umask allows
	outputs glob.List
	live    glob.List
	logs    glob.List
	earlier map[string]project.PlacedFile // the results of earlier runs, by local path

	// The list method sets the following fields.
	found       map[string]*result        // the results of all tasks, by destination path
	walked      map[string][]string       // the subdirectories of each task's directory, in the order of a walk
	realDirs    map[string]string         // caches [putter.realDir]
	changeLists map[string][]listedChange // the removals and mode changes of each task, by the path of its file [staging.ChangesName]

	cleared map[string]bool // paths that makeRoom has removed
	// unedited holds the existing files that had no local edits before makeRoom ran. They must be
	// remembered, because removing one hard link of a file updates the change time of its other names,
	// which looks like an edit.
	unedited map[string]fs.FileInfo
	anchors  map[disk.FileID]string // for a result with hard links: one of its names that is already in place
	dirty    []string               // paths that were changed and not synced
	written  []*result              // results that are at their destinations, rather than beside them
	applied  []*result              // results that were put in place, so that the tasks' copies can be removed
	removed  []string               // paths that were removed

	skipRetries bool // see retryHeld
}

func newPutter(r *Run, report func(Line)) (*putter, error) {
	out, err := os.Stat(r.Out)
	if err != nil {
		return nil, err
	}

	p := &putter{
		Run:     r,
		guard:   newGuard(r),
		summary: &summary{out: r.Out, from: r.startDir(), report: report},
		mask:    out.Mode().Perm(),
		earlier: r.PlacedList.Files(),
	}
	maps.DeleteFunc(p.earlier, func(_ string, f project.PlacedFile) bool { return f.Lapsed })
	if r.Watched {
		p.summary.from = r.Layout.Root
	}
	return p, nil
}

// Put applies the results, and calls report with each message for the user. The map failed holds the
// directories of the tasks that may run again. When Put returns, its changes are on disk. After an error,
// the files that are not in place remain in the tasks' directories, and Put can be called again. That includes
// [ErrConflict].
func (r *Run) Put(failed map[string]bool, report func(Line)) error {
	p, err := newPutter(r, report)
	if err != nil {
		return err
	}

	list, err := p.prepare(failed)
	if err != nil {
		return fmt.Errorf("cannot put the results in place: %w", err)
	}

	p.putAll(list)
	if len(failed)+len(r.Unsuccessful) == 0 { // a failed task may have stopped before a removal
		p.omitUnsentRemovals()
	}
	if err := p.remember(p.written, true); err != nil {
		p.summary.fail(r.PlacedList.Store, err)
	}
	if err := p.cleanUp(failed); err != nil {
		p.summary.fail(r.Out, err)
	}
	if err := p.summary.end(!r.Watched); err != nil {
		return err
	}

	if r.Watched {
		return p.summary.lossesOfWatched()
	}

	if err := p.summary.conflict(filepath.Base(r.state)); err != nil {
		return errors.Join(err, r.save()) // the next Put needs r.Local and r.Placed
	}
	if len(failed) > 0 {
		return nil
	}
	return os.Remove(filepath.Join(r.state, recordName))
}

// ErrConflict is the error of [Run.Put] if a local file hides a result, if tasks disagree about a path, or if a result is
// withheld. All other results have been applied.
var ErrConflict = errors.New("some results are not in place")

// prepare lists the results, makes room for those that change the type of a path, and syncs the new files.
// A file's content must reach the disk before its new name does.
func (p *putter) prepare(failed map[string]bool) (list []*result, err error) {
	if p.outputs, err = glob.ParseList(p.Outputs); err != nil {
		return nil, err
	}
	if p.live, err = glob.ParseList(p.Live); err != nil {
		return nil, err
	}
	if p.logs, err = glob.ParseList(p.Logs); err != nil {
		return nil, err
	}
	if err := p.takeBackStale(); err != nil {
		return nil, err
	}

	if list, err = p.list(); err != nil {
		return nil, err
	}
	if p.makeRoom(list) {
		p.summary.problems = problems{} // forget the problems found so far, because listing the results again finds them again
		if list, err = p.list(); err != nil {
			return nil, err
		}
	}

	var files []string
	for _, f := range list {
		if f.removes() && f.info != nil { // makeRoom could not remove the existing file
			f.removers = nil
			f.edited = true
			p.chooseMode(f)
		}
		if f.isFile() && !f.equal {
			files = append(files, f.copies[0].path)
		}
	}

	p.linkAnchors(list)
	shareModes(list)
	if err := p.savePlan(list); err != nil {
		return nil, err
	}

	if len(failed) > 0 {
		p.notePlaced(list, failed, p.earlier)
		if err := p.save(); err != nil {
			return nil, err
		}
	}
	if err := p.remember(list, false); err != nil {
		return nil, err
	}
	return list, disk.SyncTrees(files...)
}

// remember adds results to the project's list of placed files. It is called before they are put in place, because the
// process may be killed. It is called again afterwards, because the file system may have stored other times.
//
// A file of the user does not become a result if a task merely writes the content that it already has. Otherwise a
// site could claim a file by guessing its content, and get the later versions.
func (p *putter) remember(list []*result, arePlaced bool) error {
	accepted := p.outputs.Anchored()
	files := make(map[string]project.PlacedFile)
	for _, f := range list {
		was, known := p.earlier[f.path]
		isUsers := f.edited || f.unsent || (f.isFile() && f.equal && !known)
		if f.info == nil || isUsers {
			continue
		}

		info := f.info
		err := error(nil)
		if arePlaced {
			info, err = os.Lstat(f.path)
		}
		if err == nil {
			file := project.NewPlacedFile(info)
			file.Sandboxed = (p.Sandboxed && f.code && !accepted.Match(f.name)) || (f.equal && was.Sandboxed)
			files[f.path] = file
		}
	}
	return p.PlacedList.Add(files)
}

// makeRoom removes the paths whose type a task has changed, the old journals of databases, and the paths that
// this file system cannot tell from the name of a result. It reports whether there was anything to remove.
func (p *putter) makeRoom(list []*result) bool {
	var inTheWay []*result
	p.cleared = make(map[string]bool)
	p.unedited = make(map[string]fs.FileInfo)
	for _, f := range list {
		if f.old != nil && !f.edited {
			p.unedited[f.path] = f.old
		}
		if !f.removes() {
			continue
		}
		isInTheWay := f.info != nil || f.isJournal || f.respelled != ""
		if isInTheWay || p.cleared[filepath.Dir(f.path)] {
			p.cleared[f.path] = true
			inTheWay = append(inTheWay, f)
		}
	}

	for _, f := range slices.Backward(inTheWay) {
		err := p.retryHeld(p.remove, f) // the next listing finds the paths that remain
		if errors.Is(err, errNotEmpty) && f.respelled != "" && p.found[f.respelled].info.IsDir() {
			// The directory also has files that were not sent, and a local rename would take them along.
			syscall.Rename(f.path, f.respelled) //nolint:errcheck // otherwise the results are added under the old name
		}
	}

	awaitNameCache(inTheWay)
	return len(inTheWay) > 0
}

// retryHeld calls apply, and repeats it while another program briefly has the file open. It does not wait after
// the first failure, because Windows reports a missing permission in the same way, perhaps for every file.
func (p *putter) retryHeld(apply func(*result) error, f *result) error {
	if p.skipRetries {
		return apply(f)
	}
	err := disk.RetryInUse(func() error { return apply(f) })
	p.skipRetries = disk.IsInUse(err)
	return err
}

// linkAnchors prepares for results that are hard links to each other. An existing file with the right
// content is retained (the anchor), and the other names become links to it. If the existing names are
// linked differently than at the worker, they are replaced even though their content is equal.
func (p *putter) linkAnchors(list []*result) {
	p.anchors = make(map[disk.FileID]string)
	becomes := make(map[disk.FileID]disk.FileID) // the result that each existing file corresponds to
	changedNames := make(map[disk.FileID]uint64)
	splits := make(map[disk.FileID]bool) // existing files of which one name is removed or gets other content
	for _, f := range list {
		if f.old != nil && !f.equal {
			id, names := disk.HardLinks(f.old)
			splits[id] = names > 1
		}
	}

	for _, f := range list {
		if f.old == nil || !f.old.Mode().IsRegular() {
			continue
		}
		oldID, oldNames := disk.HardLinks(f.old)
		changedNames[oldID]++
		if !f.equal || f.edited || f.unsent {
			continue
		}

		id, names := disk.HardLinks(f.info)
		other, isTaken := becomes[oldID]
		anchor := p.anchors[id]
		becomesOther := isTaken && other != id
		if splits[oldID] || becomesOther || (anchor != "" && !sameFile(anchor, f.path)) {
			f.equal = false
			continue
		}

		if oldNames > 1 {
			becomes[oldID] = id
		}
		if names > 1 && anchor == "" {
			p.anchors[id] = f.path
		}
	}

	for _, f := range list {
		replacesFile := f.isFile() && f.old != nil && f.old.Mode().IsRegular()
		if !replacesFile || f.equal || f.conflicts() {
			continue
		}
		if id, names := disk.HardLinks(f.old); names > changedNames[id] {
			p.summary.unlinked.add(f.path)
		}
	}
}

// shareModes gives one mode to results that are hard links to each other: the permissions that all of
// their names may have. [putter.applyMode] reports a name that loses a permission in this way.
func shareModes(list []*result) {
	names := make(map[disk.FileID][]*result)
	for _, f := range list {
		if !f.isFile() || isLink(f.info) {
			continue
		}
		if id, n := disk.HardLinks(f.info); n > 1 {
			names[id] = append(names[id], f)
		}
	}

	for _, group := range names {
		// Ignore names that are stored beside a conflicting local file. They get the mode of the other
		// hard links.
		placed := slices.DeleteFunc(slices.Clone(group), (*result).conflicts)
		if len(placed) == 0 {
			continue
		}

		mode := fs.ModePerm
		for _, f := range placed {
			mode &= f.mode
		}
		for _, f := range group {
			if f.mode != mode && len(f.modes) == 0 {
				f.modes = []fs.FileMode{f.mode}
			}
			f.mode = mode
		}
	}
}

// putAll applies a list of results. It warns of scripts and programs before it changes them, because the
// process may be killed. It applies removals last, because a local program may be waiting for a marker
// file to disappear.
func (p *putter) putAll(list []*result) {
	var code names
	var files, links, removals []*result

	for _, f := range list {
		if f.code && !f.conflicts() {
			code.add(f.path)
		}
		switch {
		case f.removes():
			removals = append(removals, f)
		case f.info == nil: // there is no file to write
		case isLink(f.info):
			links = append(links, f)
		default:
			files = append(files, f)
		}
	}

	p.summary.warnAll("the run changes scripts, programs or settings on this machine", code)
	files = append(files, links...)
	if p.Watched {
		slices.SortStableFunc(files, compareWriteOrder)
	}

	for _, f := range files {
		err := p.retryHeld(p.put, f)
		if err == nil {
			p.applied = append(p.applied, f)
			continue
		}
		p.summary.fail(f.path, err)
		if p.Watched {
			return // stop, because a local program may take the last file as the sign that all files have arrived
		}
	}

	if len(p.applied) < len(files) {
		return // skip the removals: a file to be removed may be the source of one that could not be written
	}

	for _, f := range slices.Backward(removals) {
		switch err := p.retryHeld(p.remove, f); {
		case errors.Is(err, errEdited):
			p.summary.notRemoved(f.path, ReasonEdited)
		case errors.Is(err, errNotEmpty):
			p.noteNotEmpty(f)
		case err != nil:
			p.summary.fail(f.path, err)
		}
	}

	for _, f := range slices.Backward(list) {
		p.applyMode(f)
	}
}

// noteNotEmpty records a directory that could not be removed. With --return, its remaining files may be excluded.
func (p *putter) noteNotEmpty(f *result) {
	if len(p.outputs) > 0 {
		p.summary.notRemoved(f.path, ReasonNotEmpty)
	} else {
		p.omitRemoval(f.path, ReasonNotEmpty)
	}
}

// applyMode gives a directory the mode that a task has set, and reports any mode that was limited.
func (p *putter) applyMode(f *result) {
	keepsLocalFile := f.isFile() && (f.edited || f.unsent)
	if f.removes() || keepsLocalFile {
		return
	}
	if len(f.modes) == 0 {
		return
	}
	mode := f.mode
	info, err := os.Lstat(f.path)
	if err == nil && info.IsDir() && project.Real(f.path) == f.path {
		mode |= info.Mode() & (fs.ModeSetgid | fs.ModeSticky)
		os.Chmod(f.path, mode) //nolint:errcheck // some file systems have no modes
	}
	if f.modes[0]&^mode != 0 {
		p.summary.limited.add(f.path)
	}
}

// cleanUp syncs the changes in one batch, and then removes the applied results from the tasks' directories.
func (p *putter) cleanUp(failed map[string]bool) error {
	p.dirty = slices.DeleteFunc(p.dirty, func(path string) bool { return !isDir(filepath.Dir(path)) }) // skip paths whose directory was removed
	if len(p.dirty) > 0 {
		if err := disk.SyncTrees(append(p.dirty, filepath.Join(p.Out, replacedName))...); err != nil {
			return err
		}
	}

	if p.IsSweep {
		if err := p.saveHistory(failed); err != nil {
			return err
		}
	}
	if p.summary.err != nil {
		return nil // keep the tasks' copies, so that the next Put starts from the same results
	}
	// Remove the applied entries from the tasks' lists of changes before removing their copies. Otherwise,
	// after a crash, a list would make the next Put remove a file that has replaced a removed directory.
	if err := p.trimChangeLists(); err != nil {
		return err
	}

	return p.removeCopies()
}

// removeCopies removes the applied results from the tasks' directories, and then the subdirectories that are empty.
func (p *putter) removeCopies() error {
	var failure atomic.Pointer[error]
	inParallel(p.applied, func(f *result) {
		isKept := f.info.IsDir() || (f.hidden && !p.Watched)
		for _, c := range f.copies {
			if isKept || failure.Load() != nil {
				return
			}
			if err := disk.RetryInUse(func() error { return os.Remove(c.path) }); err != nil {
				failure.Store(&err)
			}
		}
	})
	if err := failure.Load(); err != nil {
		return *err
	}

	inParallel(slices.Collect(maps.Values(p.walked)), func(dirs []string) {
		for _, dir := range slices.Backward(dirs) {
			syscall.Rmdir(dir) //nolint:errcheck // a directory that still has files remains
		}
	})
	return nil
}

// trimChangeLists removes the applied changes from the tasks' lists. The withheld changes remain, so that
// the next run of a sweep finds the same conflicts.
func (p *putter) trimChangeLists() error {
	for file, changes := range p.changeLists {
		var text []byte
		for _, c := range changes {
			if c.result.skipped {
				text = fmt.Appendln(text, c.Change)
			}
		}
		var err error
		if len(text) == 0 {
			err = os.Remove(file)
		} else {
			os.Remove(file + ".part") // clear the temporary name first, because a site may have put a link there
			err = disk.WriteFile(file, text, p.mask&0o666)
		}
		if err != nil {
			return err
		}
	}
	return disk.SyncTrees(slices.Collect(maps.Keys(p.changeLists))...)
}

// compareWriteOrder orders results as they were written: directories, then links, whose times are unknown, then
// files by modification time. Among files with the same time the smallest comes last, because it is likely
// to be a marker file.
func compareWriteOrder(a, b *result) int {
	if !a.info.Mode().IsRegular() || !b.info.Mode().IsRegular() {
		return cmp.Compare(b.info.Mode().Type(), a.info.Mode().Type())
	}
	return cmp.Or(a.info.ModTime().Compare(b.info.ModTime()), cmp.Compare(b.info.Size(), a.info.Size()))
}

var (
	errEdited   = errors.New("the file was edited on this machine") // an edit made after the results were listed
	errNotEmpty = errors.New("the directory is not empty")
	errRelinked = errors.New("a parent directory was replaced by a symbolic link")
)

// isRelinked reports whether a directory above a path has become a link since it was listed. On a
// case-insensitive file system, a link in the results can take the name of a directory in the results.
func isRelinked(path string) bool {
	dir := filepath.Dir(path)
	now, err := filepath.EvalSymlinks(dir)
	if runtime.GOOS == "windows" { // EvalSymlinks returns the names as they are stored
		now = codefile.Fold(now)
		dir = codefile.Fold(dir)
	}
	return err == nil && now != dir
}

// remove moves a file or an empty directory to replaced/.
func (p *putter) remove(f *result) error {
	if isRelinked(f.path) {
		return errRelinked
	}

	var err error
	switch {
	case f.old.IsDir():
		err = p.removeDir(f)
	case unchanged(f.path, f.old):
		err = p.backUp(f, f.path)
	case exists(f.path):
		err = errEdited
	default:
		return nil // another job has removed it
	}

	if err == nil {
		p.summary.removed.add(f.path)
		p.removed = append(p.removed, f.path)
		p.dirty = append(p.dirty, f.path)
	}
	return err
}

func (p *putter) removeDir(f *result) error {
	err := syscall.Rmdir(f.path) // os.Remove would remove a file that has taken its place
	if err != nil && exists(f.path) {
		if entries, _ := os.ReadDir(f.path); len(entries) > 0 {
			return errNotEmpty
		}
		return err
	}
	_, err = mkdirBelow(p.Out, filepath.Join(replacedName, f.name))
	return err
}

// put puts one file, link or directory in place.
func (p *putter) put(f *result) error {
	if isRelinked(f.path) {
		return errRelinked
	}
	if f.info.IsDir() {
		if f.old == nil {
			p.dirty = append(p.dirty, f.path)
		}
		p.written = append(p.written, f)
		if exists(f.named) { // resolving the path of each new directory would list its ancestors again and again
			if stored := p.guard.stored(f.base, f.named); filepath.Base(stored) != filepath.Base(f.named) {
				p.summary.substitute(f.named, stored)
			}
		}
		return p.Umask.MkdirAll(disk.Paths{}, f.path, f.info.Mode().Perm()|0o700)
	}

	part := p.partOf(f.path)
	if exists(part) { // left by a killed Put: a copy of the result, or the file that the result replaced
		from := f.copies[0].path
		isCopy := !f.equal && (equal(from, part) || extends(from, part))
		if !isCopy {
			if err := p.backUp(f, part); err != nil {
				return err
			}
		}
		os.Remove(part)
	}
	return p.write(f, part)
}

// partOf returns the temporary name, in the same directory, that is used while a file is created or
// replaced.
func (r *Run) partOf(path string) string {
	return filepath.Join(filepath.Dir(path), fmt.Sprintf(".%s.%016x.part", labelOf(r.Out), hashPath(path)))
}

// write puts a file in place, or beside its destination if there is a conflict. The name part must be an
// unused temporary name in the same directory.
func (p *putter) write(f *result, part string) (err error) {
	id, names := disk.HardLinks(f.info)
	from := f.copies[0].path
	anchor := p.anchors[id]
	if anchor != "" && !f.conflicts() {
		from = anchor
	} else if !isLink(f.info) && !f.equal {
		os.Chmod(from, f.mode) //nolint:errcheck // some file systems have no modes
	}

	switch {
	case f.equal:
		p.touch(f)
	case f.conflicts():
		err = errEdited
	case f.old == nil:
		err = create(from, f.path, part)
	default:
		err = p.replace(f, from, part)
	}
	if errors.Is(err, errEdited) || errors.Is(err, fs.ErrExist) {
		return p.writeBeside(f, part)
	}
	if err != nil {
		return err
	}

	if beside, present := p.besideName(f); present {
		os.Remove(beside) // an earlier Put found a conflict, which is now resolved
	}

	needsAnchor := names > 1 && anchor == ""
	if needsAnchor && !f.equal && !isLink(f.info) {
		p.anchors[id] = f.path
	}
	p.dirty = append(p.dirty, f.path)
	p.written = append(p.written, f)
	p.summary.placed.add(f.path)
	p.noteAmbiguities(f)
	return nil
}

// touch updates the modification time and mode of a file that already has the right content.
func (p *putter) touch(f *result) {
	if f.edited || isLink(f.info) {
		return
	}
	os.Chtimes(f.path, time.Now(), f.info.ModTime()) //nolint:errcheck // the time matters only to tools such as make
	if !f.unsent && f.mode != f.old.Mode().Perm() {
		os.Chmod(f.path, f.mode) //nolint:errcheck // some file systems have no modes
	}
}

// noteAmbiguities records a warning for a file that is in place but might have had different content after a
// local run.
func (p *putter) noteAmbiguities(f *result) {
	hasContent := f.info.Mode().IsRegular() && f.info.Size() > 0
	switch {
	case f.old == nil && !p.cleared[f.path] && p.wasSent(f.path):
		p.summary.recreated.add(f.path)
	case hasContent && f.unsent:
		p.summary.unsentEqual.add(f.path)
	case hasContent && len(f.copies) > 1 && !f.equal:
		p.summary.repeated.add(f.path)
		p.summary.kind = kindOf(f)
	}
	if f.old != nil && !f.unsent && !f.edited && !p.knew(f) {
		p.summary.unseen.add(f.path)
	}
}

// besideName returns the path for a result that conflicts with a local file, and whether the result is there already.
func (p *putter) besideName(f *result) (path string, present bool) {
	return nameFor(f.copies[0].path, f.path+"."+labelOf(p.Out))
}

func (p *putter) writeBeside(f *result, part string) error {
	beside, present := p.besideName(f)
	if !present {
		if err := create(f.copies[0].path, beside, part); err != nil {
			return err
		}
	}
	p.dirty = append(p.dirty, beside)
	if p.guard.stored(f.base, f.path) != f.path && !p.mayReplace(f) {
		p.summary.substitute(f.path, beside)
	} else {
		p.summary.beside(f, beside)
		f.hidden = true
		if p.differsFromSlurm(f) {
			p.summary.outdated.add(f.path)
		}
	}
	return nil
}

// differsFromSlurm reports whether no order of the jobs would leave the existing file as it is, although a result
// conflicts with it. If two jobs only replace a file, Slurm too keeps either version. Logs do not count.
func (p *putter) differsFromSlurm(f *result) bool {
	isLog := filepath.Ext(f.path) == ".log" || p.logs.Match(f.name)
	return !isLog && (f.unsent || p.isAppendedTo(f))
}

// replace exchanges the old file with the new one, and then checks that the old file is still unchanged.
// If it was edited, replace undoes the exchange. No edit is therefore lost, whenever it is made.
func (p *putter) replace(f *result, from, part string) error {
	if !unchanged(f.path, f.old) {
		return errEdited
	}

	if err := duplicate(from, part); err != nil {
		return err
	}
	if err := exchange(part, f.path); err != nil {
		return errors.Join(err, os.Remove(part))
	}

	err := errEdited
	if unchanged(part, f.old) {
		err = p.backUp(f, part)
	}
	if err == nil {
		p.summary.replaced++
		return nil
	}

	if back := exchange(part, f.path); back != nil {
		return errors.Join(back, os.Rename(part, f.path))
	}
	return errors.Join(err, os.Remove(part))
}

// backUp moves the old version of a result to replaced/. The file has a name at every moment.
func (p *putter) backUp(f *result, old string) error {
	return moveBelow(old, p.Out, replacedName+"/"+f.name)
}

// moveBelow moves a file to a slash-separated name in the directory top. If that name is taken, it gets a number.
func moveBelow(file, top, name string) error {
	to, present, err := pathBelow(file, top, name)
	switch {
	case err != nil:
		return err
	case present:
		return os.Remove(file)
	}
	return move(file, to)
}

// pathBelow returns the path to which [moveBelow] moves a file, and whether an equal file is there already.
func pathBelow(file, top, name string) (path string, present bool, err error) {
	name = filepath.FromSlash(name)
	dir, err := mkdirBelow(top, filepath.Dir(name))
	if err != nil {
		return "", false, err
	}
	path, present = nameFor(file, filepath.Join(dir, filepath.Base(name)))
	return path, present, nil
}

// mkdirBelow makes a directory below dir and returns its path. If an earlier run of the sweep
// has put a file or link in the way, the directory gets a number.
func mkdirBelow(dir, name string) (string, error) {
	for elem := range strings.SplitSeq(name, string(filepath.Separator)) {
		next := filepath.Join(dir, elem)
		for n := 2; exists(next) && !isDir(next); n++ {
			next = filepath.Join(dir, elem+"-"+strconv.Itoa(n))
		}
		dir = next
	}
	return dir, os.MkdirAll(dir, 0o700)
}

// nameFor returns a name for file: path, or path with a numeric suffix if a different file has that name.
// It also reports whether an equal file already exists under the returned name.
func nameFor(file, path string) (name string, present bool) {
	name = path
	for n := 2; exists(name); n++ {
		if equal(file, name) {
			return name, true
		}
		name = path + "-" + strconv.Itoa(n)
	}
	return name, false
}

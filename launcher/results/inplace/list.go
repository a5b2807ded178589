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

// removes reports whether the existing file or directory is to be removed.
func (r *result) removes() bool {
	if len(r.removers) == 0 || r.old == nil {
		return false
	}
	return r.info == nil || r.info.IsDir() != r.old.IsDir()
}

// isFile reports whether the result is a regular file or a symbolic link.
func (r *result) isFile() bool { return r.info != nil && !r.info.IsDir() }

// conflicts reports whether the result must not replace the existing file.
func (r *result) conflicts() bool { return !r.equal && (r.edited || r.unsent) }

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
	return staging.IsSetAside(name) || strings.Contains("/"+name+"/", "/__pycache__/") || name == staging.ChangesName ||
		path.Base(name) == tree.ListName
}

// list returns the results that may be applied, each directory before its contents.
func (p *putter) list() ([]*result, error) {
	dirs, err := os.ReadDir(p.Out)
	if err != nil {
		return nil, err
	}

	p.found = make(map[string]*result)
	p.walked = nil
	p.changeLists = make(map[string][]listedChange)
	p.guard.speller = speller{} // makeRoom may have removed names
	for _, d := range dirs {
		if !d.IsDir() || !sourceName.MatchString(d.Name()) {
			continue
		}
		if err := p.walk(d.Name()); err != nil {
			return nil, err
		}
	}

	var list []*result
	for _, path := range slices.Sorted(maps.Keys(p.found)) {
		f := p.found[path]
		if other := p.found[f.stored]; f.info != nil && other != nil && other != f {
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
	path := filepath.Join(project.Real(filepath.Dir(named)), filepath.Base(named))
	return &result{
		path:   path,
		named:  named,
		base:   base,
		name:   name,
		stored: p.guard.stored(base, path),
	}
}

// restoreName returns the name of a file in a task's directory, which is called numbered there. The output directory
// has given the number to one of two files whose names it treats as equal. If the project has that file under its
// original name, the result belongs there.
func (p *putter) restoreName(dir, numbered string, s tree.Substitute) string {
	if !tree.IsNumbered(s.Name, s.Path) {
		return numbered
	}
	name := path.Join(path.Dir(numbered), s.Path)
	f := p.locate(dir, staging.OriginalName(name))
	if f == nil || isIgnored(name) || !exists(f.path) {
		return numbered
	}
	if filepath.Base(f.stored) != filepath.Base(f.path) || (!isDir(f.path) && !p.isWanted(f)) {
		return numbered
	}
	return name
}

// isPartialCopy reports whether a directory stands for a link to a directory of the project. Such a copy has only
// the files that the program changed.
func isPartialCopy(f *result, s tree.Substitute) bool {
	return s.Reason == tree.LinkCopied && f.info.IsDir() && isDir(filepath.Join(filepath.Dir(f.path), filepath.FromSlash(s.Link)))
}

// add returns the result already recorded for the path of f. If there is none, it records and returns f.
func (p *putter) add(f *result) *result {
	if p.found[f.path] == nil {
		p.found[f.path] = f
	}
	return p.found[f.path]
}

// selectResults returns a function that reports whether a path in a task's directory is put in place, and the result of
// [putter.readChanges]. A task that has not succeeded has only its log files, and removes nothing.
func (p *putter) selectResults(dir string) (isWanted func(file string) bool, removed map[string]bool, err error) {
	if !p.Unsuccessful[dir] {
		removed, err = p.readChanges(dir)
		return func(string) bool { return true }, removed, err
	}

	top := filepath.Join(p.Out, dir)
	wanted := make(map[string]bool)
	hasOthers := false
	filepath.WalkDir(top, func(file string, d fs.DirEntry, err error) error { //nolint:errcheck // an unreadable file is no log
		if err != nil || d.IsDir() {
			return nil
		}

		name := filepath.ToSlash(file[len(top)+1:])
		if !p.logs.Match(name) {
			hasOthers = hasOthers || (!streamName.MatchString(name) && !isIgnored(name))
			return nil
		}
		for ; file != top; file = filepath.Dir(file) {
			wanted[file] = true
		}
		return nil
	})
	if hasOthers {
		p.summary.unsuccessful.add(top)
	}
	return func(file string) bool { return wanted[file] }, nil, nil
}

// walk adds the results of one task.
func (p *putter) walk(dir string) error {
	top := filepath.Join(p.Out, dir)
	isWanted, removed, err := p.selectResults(dir)
	if err != nil {
		return err
	}

	root, err := os.OpenRoot(top)
	if err != nil {
		return err
	}
	defer root.Close()
	substitutes := tree.Lists{Root: root}
	parents := make(map[string]string) // the name of each directory among the results, by its path

	return filepath.WalkDir(top, func(file string, d fs.DirEntry, err error) error {
		if disk.IsBadName(err) {
			p.summary.refuse(file, reasonTooLong)
			return nil
		}
		if err != nil || file == top {
			return err
		}

		var skip error
		if d.IsDir() {
			skip = fs.SkipDir
		}
		if !isWanted(file) {
			return skip
		}
		if d.IsDir() {
			p.walked = append(p.walked, file)
		}
		substitute, _ := substitutes.Lookup(filepath.ToSlash(file[len(top)+1:]))
		name := p.restoreName(dir, path.Join(parents[filepath.Dir(file)], d.Name()), substitute)
		if d.IsDir() {
			parents[file] = name
		}
		if streamName.MatchString(name) || isIgnored(name) || codefile.PlainName(d.Name()) == "__pycache__" {
			return skip
		}

		f := p.locate(dir, staging.OriginalName(name))
		if f == nil {
			if !d.IsDir() {
				p.summary.refuse(file, "the command names no destination for them")
			}
			return nil
		}
		isRenamed := f.stored != f.path && removed[f.stored] && !p.cleared[f.stored]
		if d.IsDir() && !removed[f.path] && !isRenamed {
			f.path = project.Real(f.path)
			f.stored = p.guard.stored(f.base, f.path)
		}
		f.info, err = d.Info()
		switch {
		case disk.IsBadName(err):
			p.summary.refuse(file, reasonTooLong)
			return skip
		case err != nil:
			return err
		case isPartialCopy(f, substitute):
			p.summary.refuse(file, ReasonPartialCopy)
			return skip
		}

		if why := p.guard.refuses(f, f.named, file); why != "" {
			p.summary.refuse(file, why)
			return skip
		}

		if substitute.Reason == tree.LinkAsText {
			p.removeReplaced(dir, path.Join(path.Dir(name), substitute.Path), removed)
		}

		info := f.info
		f = p.add(f)
		if f.info == nil {
			f.info = info
		}
		f.copies = append(f.copies, source{dir, file})
		if d.IsDir() && (isRenamed || (removed[f.path] && !isDir(f.path))) {
			return skip // skip the directory's contents; they are listed once the local file or link in its place is removed
		}
		return nil
	})
}

// removeReplaced adds the removal of the file that a task has replaced by a link, unless the task's list has it. The
// link's text has another name, so the old file would otherwise pass for the link's target.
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
func (p *putter) checkRemoval(dir string, f *result) bool {
	switch why := p.guard.path(f.base, f.path); {
	case !p.received(dir, f.path):
		p.summary.notRemoved(f.path, "the worker did not receive them as inputs")
	case why != "":
		p.summary.notRemoved(f.path, why)
	case !p.isWanted(f):
		p.summary.notRemoved(f.path, "--return does not match them")
	default:
		return true
	}
	return false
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
		if _, ok := errors.AsType[*fs.PathError](err); ok {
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
		isResult := exists(filepath.Join(p.Out, dir, filepath.FromSlash(staging.ResultName(c.Path))))
		if !isResult && !exists(f.path) {
			continue
		}

		switch {
		case !c.Removed:
			isInput := isDir(f.path) && p.received(dir, f.path) && p.isWanted(f)
			counts := isResult || isInput
			if p.guard.path(f.base, f.path) == "" && !hasMode[f.path] && counts {
				hasMode[f.path] = true
				f = p.add(f)
				f.modes = append(f.modes, c.Mode)
				p.changeLists[file] = append(p.changeLists[file], listedChange{c, f})
			}
		case removed[f.path] || !exists(f.path):
		case f.stored != f.path && isResult:
			// Do not remove the file: an earlier Put has given it the new spelling of its name.
		case f.path != f.named && p.isBelowFile(dir, c.Path):
			// Do not remove the file: a link has already replaced its directory, so the path now leads to
			// another file of the same name.
		case p.checkRemoval(dir, f):
			removed[f.path] = true
			f = p.add(f)
			f.removers = append(f.removers, dir)
			p.changeLists[file] = append(p.changeLists[file], listedChange{c, f})
		}
	}
	return removed, nil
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
// database together with the database.
func (p *putter) isWanted(f *result) bool {
	return len(p.outputs) == 0 || p.outputs.MatchEntry(f.name, isDir(f.path)) || slices.ContainsFunc(journalSuffixes, func(ending string) bool {
		return p.outputs.Match(strings.TrimSuffix(f.name, ending))
	})
}

// compare compares the tasks' versions of a path with each other and with the existing file, and reports
// whether the result may be applied.
func (p *putter) compare(f *result) bool {
	if p.parentSkipped(f) {
		return false
	}
	if !p.agree(f) {
		return false
	}

	f.old, _ = os.Lstat(f.path) // treat an error as a missing file; a real problem is reported when the result is written
	if f.old != nil && !f.old.IsDir() {
		was := p.unedited[f.path]
		f.edited = p.edited(f.path, f.old) && (was == nil || !unchanged(f.path, was))
	}

	done := p.Placed[f.path].Done
	// An earlier run created the file for a task that is done.
	ownedByOtherTask := done != "" && !slices.Contains(f.dirs(), done)
	switch {
	case f.removes() && f.edited:
		p.summary.notRemoved(f.path, ReasonEdited)
		return false
	case f.removes() && ownedByOtherTask:
		p.summary.disagree(f)
		return false
	case f.removes():
		return true
	case f.info == nil:
		p.chooseMode(f)
		return f.old != nil && f.old.IsDir() && len(f.modes) > 0
	}

	if f.old != nil {
		f.equal = equal(f.copies[0].path, f.path) || p.isCorrectedCopy(f)
		f.edited = f.edited || f.old.IsDir()
		f.unsent = !f.edited && !p.mayReplace(f)
		if f.stored != f.path && !f.old.IsDir() && !p.mayReplace(f) {
			f.equal = false // the existing file has another name, and may be replaced or removed under that name
		}
	}

	switch {
	case f.equal || f.old == nil:
	case f.info.IsDir():
		p.summary.refuse(f.copies[0].path, ReasonFileInTheWay)
		p.summary.hidden.add(f.path)
		return false
	case ownedByOtherTask:
		p.summary.differ(f)
		return false
	case len(f.copies) > 1 && !f.conflicts() && extends(f.copies[0].path, f.path):
		p.summary.refuse(f.copies[0].path, "several "+kindOf(f)+"s "+ReasonAppended)
		p.summary.contest(f)
		return false
	}

	p.chooseMode(f)
	return true
}

// agree reports whether all tasks that changed a path changed it in the same way.
func (p *putter) agree(f *result) bool {
	if len(f.removers) > 0 {
		removers := make(map[string]bool)
		for _, dir := range f.removers {
			removers[dir] = true
		}
		if slices.ContainsFunc(f.copies, func(c source) bool { return !removers[c.dir] }) {
			p.summary.disagree(f)
			return false
		}
	}
	differs := len(f.copies) > 1 && slices.ContainsFunc(f.copies[1:], func(c source) bool { return !equal(f.copies[0].path, c.path) })
	if differs || slices.ContainsFunc(f.modes, func(mode fs.FileMode) bool { return mode != f.modes[0] }) {
		p.summary.differ(f)
		return false
	}
	return true
}

// chooseMode sets the permissions that a result gets. An existing file retains its mode unless the program
// changed it. No file gains a permission that the umask forbids. A result from another machine cannot let
// more users read or write an existing file.
func (p *putter) chooseMode(f *result) {
	hasOld := f.old != nil && !isLink(f.old)
	exists := hasOld && (f.info == nil || f.old.Mode().Type() == f.info.Mode().Type())
	switch {
	case len(f.modes) > 0 && exists:
		allowed := p.mask
		if !p.isTrusted(f) {
			allowed &^= 0o066
			if f.old.IsDir() {
				allowed &^= 0o077
			}
		}
		f.mode = f.modes[0] & (allowed | f.old.Mode().Perm())
	case len(f.modes) > 0:
		f.mode = f.modes[0] & p.mask
	case exists:
		f.mode = f.old.Mode().Perm()
	case f.info != nil:
		f.mode = f.info.Mode().Perm() & p.mask
	}
}

// isTrusted reports whether a result was made on this machine.
func (p *putter) isTrusted(f *result) bool {
	return p.AllLocal || slices.ContainsFunc(f.dirs(), func(dir string) bool { return p.Local[dir] })
}

// checkCode finds the results that change code, and withholds those from other machines.
func (p *putter) checkCode(list []*result) {
	linked := make(map[disk.FileID]bool) // files with several hard links, one of which counts as code
	for _, f := range list {
		if f.isFile() && !f.skipped {
			f.code = p.isCode(f)
			if id, names := disk.HardLinks(f.info); f.code && names > 1 {
				linked[id] = true
			}
		}
	}

	accepted := p.outputs.Anchored() // "build" must not let a site write code to src/build
	for _, f := range list {
		switch {
		case f.skipped:
			continue
		case f.isFile():
			id, _ := disk.HardLinks(f.info)
			unchanged := f.equal && (isLink(f.info) || !p.isExecutable(f.mode&^f.old.Mode()))
			f.code = (f.code || linked[id]) && !unchanged
		case f.removes() && !f.old.IsDir():
			f.code = p.affectsTools(f.path)
		}

		if !f.code {
			continue
		}
		if p.Watched || p.isTrusted(f) || accepted.Match(f.name) {
			continue
		}
		f.skipped = true
		if f.conflicts() {
			p.summary.hidden.add(f.path)
		}
		if f.isFile() {
			p.summary.withheld.add(f.copies[0].path)
		} else {
			p.summary.notRemoved(f.path, ReasonRemovesSettings)
		}
	}
}

// journalSuffixes are added to the name of an SQLite or DuckDB database for its journal.
var journalSuffixes = []string{"-wal", "-shm", "-journal", ".wal"}

func isDatabase(file string) bool {
	start := string(head(file))
	return strings.HasPrefix(start, "SQLite format 3") || strings.Contains(start, "DUCK")
}

// checkDatabases makes sure that a database and its journals change together or not at all. A
// journal that is replayed over another version of its database undoes changes, or damages it.
func (p *putter) checkDatabases(list []*result) {
	for _, db := range list {
		isChanged := db.isFile() && !db.equal
		if !isChanged || db.skipped || db.conflicts() {
			continue
		}
		for _, ending := range journalSuffixes {
			journal := db.path + ending
			j := p.found[journal]
			replaced := j != nil && !j.skipped && !j.conflicts()
			if ending == "-shm" || replaced {
				continue
			}
			info, err := os.Lstat(journal)
			if err == nil && info.Size() > 0 && isDatabase(db.copies[0].path) {
				db.skipped = true
				p.summary.fail(db.path, errors.New("the old journal "+p.summary.name(journal)+" would corrupt the new database"))
				break
			}
		}
	}

	for _, j := range list {
		i := slices.IndexFunc(journalSuffixes, func(ending string) bool { return strings.HasSuffix(j.path, ending) })
		if i < 0 || j.skipped {
			continue
		}
		if !j.isFile() && !j.removes() {
			continue
		}
		path := strings.TrimSuffix(j.path, journalSuffixes[i])
		info, err := os.Lstat(path)
		if err != nil || !isDatabase(path) {
			continue
		}
		j.isJournal = true

		if db := p.found[path]; db != nil {
			j.skipped = db.skipped || db.conflicts()
		} else {
			j.skipped = p.edited(path, info) || !p.received(j.dirs()[0], path)
		}

		if j.skipped && j.isFile() {
			p.summary.refuse(j.copies[0].path, "their database is not replaced")
		} else if j.skipped {
			p.summary.notRemoved(j.path, "their database is not replaced")
		}
	}
}

package project

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/envdir"
)

// A rule selects which entries of a directory are sent.
type rule int

const (
	sendUnignored rule = iota // send everything that is not ignored
	sendAll                   // the directory is ignored but named: send everything that is not private
	sendNamed                 // send only named and placed entries
	sendResults               // the directory holds results: git's rules do not apply, and its own files have no effect on the scan
)

// A walker makes one pass over the selected directories, and decides for each entry whether it is sent.
type walker struct {
	loc        *Location
	files      *Selection
	git        *gitRunner
	ownDirs    []string // see [Options.Own]
	noPackages bool     // see [Options]
	out        string   // see [Options]
	placed     *placedTree
	results    *SweepHistory // see [Project.Omit]

	outputs  amount // total size of the directories that [walker.admitOutput] has admitted
	examined int    // number of entries that it has examined

	found *Contents // receives the result
}

// run walks Root, and then the paths outside it.
func (w *walker) run() error {
	if w.files.sendsRoot() {
		in := sendUnignored
		if !w.files.SendsAll() {
			in = sendNamed
		} else if !w.files.all {
			w.files.forceAll("", w.git.trackedIgnored(w.loc.Root))
			w.files.requireDir(w.loc.Dir)
		}
		w.excludeOwnDirs()

		list, err := os.ReadDir(w.loc.Root)
		if err != nil {
			return err
		}
		if ok, _ := isOutput(w.loc.Root, list); ok && in != sendNamed {
			in = sendResults
		}
		w.found.rules = w.git.rootRules(w.loc.Root, w.files.all)
		if err := w.walk(w.loc.Root, "", list, in, w.found.rules); err != nil {
			return err
		}
	}

	for _, o := range w.files.distinctPlaces() {
		if err := w.scanPlace(o); err != nil {
			return err
		}
	}
	return nil
}

// walk scans the entries of dir, whose path below Root is at.
func (w *walker) walk(dir, at string, list []fs.DirEntry, in rule, r *rules) error {
	if in != sendResults {
		in, r = w.readRules(dir, at, list, in, r)
	}

	w.found.sparse[at] = in == sendNamed
	for _, d := range list {
		if err := w.entry(dir, join(at, d.Name()), d, in, r); err != nil {
			return err
		}
	}
	return nil
}

// readRules reads the ignore files of a directory, and returns the rule and the rules for its entries.
func (w *walker) readRules(dir, at string, list []fs.DirEntry, in rule, r *rules) (rule, *rules) {
	// Even if only some entries of this directory are sent, one of its subdirectories may be sent
	// completely.
	sendsAll := in != sendNamed
	isNested := at != "" && has(list, ".git")
	if isNested && !w.isResult(join(at, ".git")) {
		w.found.nested = append(w.found.nested, at)
	}

	switch {
	case w.files.all:
	case isNested:
		r = r.restart(at, w.git.excludes(dir))
		if sendsAll {
			in = sendUnignored
			w.files.forceAll(at, w.git.trackedIgnored(dir))
		}
	case (sendsAll || w.files.SendsAll()) && r.isUnversioned(dir, at, w.loc.start):
		r = r.restart(at, nil)
		in = sendUnignored
		if at == "" {
			r.enter(dir, at)
		}
	}

	followsRules := at != "" && in != sendAll
	if followsRules && (has(list, gitRules) || has(list, ownRules)) {
		r.enter(dir, at)
	}
	if has(list, ownRules) {
		for _, name := range r.reincluded(dir, at) {
			w.files.forceUnlessSecret(name)
		}
	}
	return in, r
}

// entry decides how much of a directory entry is sent, and scans its content.
func (w *walker) entry(dir, at string, d fs.DirEntry, in rule, r *rules) error {
	if _, own := w.found.excluded[at]; own {
		return nil
	}
	isPerTask := w.files.perTask[at] != "" && !w.found.shared[at]
	if w.files.inputs[at] || isPerTask { // the entry is sent separately
		w.found.excluded[at] = staging.Empty
		return nil
	}

	if d.Name() == ".git" { // even if the command names it, because it has credentials and hooks
		w.found.excluded[at] = staging.None
		return nil
	}

	path := filepath.Join(dir, d.Name())
	if w.results.IsResult(path) {
		w.found.excluded[at] = staging.None
		return nil
	}

	var list []fs.DirEntry
	if d.IsDir() {
		var err error
		list, err = os.ReadDir(path)
		if errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		if err != nil {
			w.recordUnreadable(at, staging.Empty)
			return nil
		}

		ok, ended := isOutput(path, list)
		if d.Name() == RunsDir || (ok && in != sendResults) {
			return w.output(path, at, list, ended, in, r)
		}
	}

	// A link among the results does not cause its target to be sent, because a site has chosen that target.
	defaultPart := w.defaultPart(dir, at, d, list, in, r)
	isPlaced := w.placed.has(at, d.IsDir())
	isUsers := defaultPart == staging.Whole && in != sendResults && !isPlaced
	if d.Type()&fs.ModeSymlink != 0 && (isUsers || w.files.forced[at]) {
		w.found.links = append(w.found.links, link{path: path, at: at, partial: defaultPart != staging.Whole && w.files.onlyPassed(at)})
	}

	if w.files.withJars && in == sendUnignored && defaultPart == staging.Empty {
		w.forceBuilt(path, d, r)
	}

	switch {
	case w.files.forced[at]:
		if in == sendNamed {
			in = sendUnignored
		}
		isIgnored := defaultPart != staging.Whole && in == sendUnignored && r.ignored(at, d.IsDir())
		if isIgnored || (in != sendResults && slices.Contains(w.files.unfiltered, at)) {
			in = sendAll
		}
	case defaultPart == staging.Whole:
	case d.IsDir() && w.files.requiredDirs[at]: // the directory contains an entry that is sent
		in = sendNamed
	case isPlaced && w.sendsPlaced(dir, at, d, list, r):
		in = sendNamed
		w.found.placed[at] = true
	default:
		w.found.excluded[at] = defaultPart
		w.recordOmitted(dir, at, d, list, r)
		return nil
	}

	if d.IsDir() {
		return w.walk(path, at, list, in, r)
	}
	return w.file(path, at, d, in)
}

// sendsPlaced reports whether a placed entry is sent, although it is ignored or its directory is not sent.
func (w *walker) sendsPlaced(dir, at string, d fs.DirEntry, list []fs.DirEntry, r *rules) bool {
	leavesSandbox := w.placed.files[at].Sandboxed && !r.untrusted.IsSet()
	return !leavesSandbox && !w.isWithheld(dir, at, d, list) && !r.excluded(at, d.IsDir())
}

// isWithheld reports whether an entry is sent only if the command names it, whatever the ignore rules say.
func (w *walker) isWithheld(dir, at string, d fs.DirEntry, list []fs.DirEntry) bool {
	return isPrivate(dir, d) || w.isEnvironment(at, list) || d.Name() == "__pycache__" || IsRuns(at)
}

// defaultPart returns how much of an entry is sent if the command does not name it.
func (w *walker) defaultPart(dir, at string, d fs.DirEntry, list []fs.DirEntry, in rule, r *rules) staging.Part {
	switch {
	case in == sendNamed, at == w.files.thin, w.files.all && isTemporaryResult(at):
		return staging.None
	case w.isWithheld(dir, at, d, list):
		return staging.None
	case in == sendUnignored && r.ignored(at, d.IsDir()), in == sendResults && r.excluded(at, d.IsDir()):
		return staging.Empty
	}
	return staging.Whole
}

// recordUnreadable records an entry that cannot be read.
func (w *walker) recordUnreadable(at string, part staging.Part) {
	w.found.excluded[at] = part
	w.found.unreadable = append(w.found.unreadable, at)
}

// file counts a file that is to be sent. It excludes special and unreadable files.
func (w *walker) file(path, at string, d fs.DirEntry, in rule) error {
	info, err := d.Info()
	if err != nil {
		return nil // the file was removed meanwhile
	}

	switch {
	case info.Mode()&fs.ModeIrregular != 0: // on Windows, a file that only its own driver can read
		w.recordUnreadable(at, staging.None)
		return nil
	case info.Mode()&(fs.ModeSocket|fs.ModeNamedPipe|fs.ModeDevice) != 0:
		w.found.excluded[at] = staging.None // special files have no content to send
		return nil
	case info.Mode().IsRegular() && info.Mode().Perm()&0o444 != 0o444:
		f, err := os.Open(path)
		if err != nil {
			w.recordUnreadable(at, staging.None)
			return nil
		}
		f.Close()
	}

	if info.Mode().IsRegular() {
		w.found.Sources.add(path, at)
		w.found.recordExecutable(path, info)
	}

	// The size limits do not apply to results, so that one run cannot make the next one fail.
	isPlaced := w.placed.has(at, false)
	if isPlaced && !w.files.named[at] && w.files.commonAbove(at) == "" {
		w.found.countPlaced(at, info.Size())
	}
	return w.found.tally.file(at, info, w.files.named[at] || w.files.all || isPlaced || in == sendResults)
}

// excludeOwnDirs excludes zorilla's own directories, which describe all of the user's runs and sites. It also
// excludes parent directories that contain nothing else. A directory in which the command names a file is
// not excluded.
func (w *walker) excludeOwnDirs() {
	for _, dir := range w.ownDirs {
		for dir = Real(dir); dir != w.loc.Root && in(w.loc.Root, dir); dir = filepath.Dir(dir) {
			at := slashed(w.loc.Root, dir)
			if w.files.requires(at) {
				break
			}
			w.found.excluded[at] = staging.None
			list, err := os.ReadDir(filepath.Dir(dir))
			if err == nil && (len(list) != 1 || list[0].Name() != filepath.Base(dir)) {
				break
			}
		}
	}
}

// isEnvironment reports whether the directory at, with the given entries, holds installed packages. Workers
// get those from package software instead. The environments that still work as a copy are sent if
// workers install no packages, and for a job of sbatch, which may run any program.
func (w *walker) isEnvironment(at string, list []fs.DirEntry) bool {
	contains := func(name string) bool { return has(list, name) }
	if w.files.all || w.noPackages {
		return envdir.IsPrefix(contains)
	}
	return len(list) > 0 && envdir.Is(at, contains)
}

// scanPlace counts the files that are sent from a path outside Root, and collects its symbolic links.
func (w *walker) scanPlace(o place) error {
	if o.kind != named && !o.kind.isFiltered() {
		return nil
	}
	src, err := filepath.EvalSymlinks(o.src)
	if err != nil {
		return err
	}

	name := Shown(w.loc.start, o.src)
	return filepath.WalkDir(src, func(file string, d fs.DirEntry, err error) error {
		if o.kind.isFiltered() && file != src && !isSendable(file) {
			return skipEntry(d)
		}
		if err != nil || d.IsDir() {
			return err
		}
		info, err := d.Info()
		if err != nil {
			return nil // the file was removed meanwhile
		}

		w.found.recordExecutable(file, info)
		if file == src {
			w.found.Sources.add(file, o.at)
			return w.found.tally.file(name, info, o.kind == named)
		}
		if d.Type()&fs.ModeSymlink != 0 {
			w.found.links = append(w.found.links, link{path: file})
		}
		return w.found.tally.file(join(name, slashed(src, file)), info, false)
	})
}

// skipEntry returns the error with which [filepath.WalkDir] omits an entry.
func skipEntry(d fs.DirEntry) error {
	if d != nil && d.IsDir() {
		return fs.SkipDir
	}
	return nil
}

package project

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"github.com/zorilla-grid/zorilla/launcher/internal/secret"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/envdir"
)

// A sendMode selects which entries of a directory are sent.
type sendMode int

const (
	sendUnignored sendMode = iota // send everything that is not ignored
	sendAll                       // the directory is ignored but named: send everything that is not private
	sendNamed                     // send only named and placed entries
	sendResults                   // the directory holds results: git's rules do not apply, and its own files have no effect on the scan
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

	isInOutput bool // some files of an output directory are being chosen; its ignore files must not choose others

	found *Contents // receives the result
}

// run walks Root, and then the paths outside it.
func (w *walker) run() error {
	if w.files.sendsRoot() {
		if err := w.walkRoot(); err != nil {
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

// walkRoot scans the project directory.
func (w *walker) walkRoot() error {
	mode := sendNamed
	if w.files.SendsAll() {
		mode = sendUnignored
	}
	if mode == sendUnignored && !w.files.all {
		// Git's rules must hide neither a tracked file nor the directory in which workers start.
		w.files.forceAll("", w.git.trackedIgnored(w.loc.Root))
		w.files.requireDir(w.loc.Dir)
	}
	w.excludeOwnDirs()

	list, err := os.ReadDir(w.loc.Root)
	if err != nil {
		return err
	}
	if mode == sendUnignored && isOutput(w.loc.Root, list) {
		mode = sendResults // its .gitignore would leave out every file
	}

	w.found.rules = w.git.rootRules(w.loc.Root, w.files.all)
	return w.walk(w.loc.Root, "", list, mode, w.found.rules)
}

// walk scans the entries of dir, whose path below Root is at.
func (w *walker) walk(dir, at string, list []fs.DirEntry, mode sendMode, r *rules) error {
	// Ignore files among results do not apply. The .gitignore of an output directory would leave out every file, and
	// a site has written the others. See TestOutputDirectories.
	if mode != sendResults {
		mode, r = w.readRules(dir, at, list, mode, r)
	}

	w.found.sparse[at] = mode == sendNamed
	for _, d := range list {
		if err := w.entry(dir, join(at, d.Name()), d, mode, r); err != nil {
			return err
		}
	}
	return nil
}

// readRules reads the ignore files of a directory, and returns the mode and the rules for its entries. It does so even
// if only some entries are sent, because one of them may be a directory that is sent completely. TestRepositories has
// examples.
func (w *walker) readRules(dir, at string, list []fs.DirEntry, mode sendMode, r *rules) (sendMode, *rules) {
	// A site could return a .git that leads to another repository of the user, whose changes the run would then record.
	// See cmd/zorilla/testdata/provenance.txt.
	isNested := at != "" && has(list, ".git")
	if isNested && !w.isResult(join(at, ".git")) {
		w.found.nested = append(w.found.nested, at)
	}

	// Git's rules from above end at a nested repository, and at a project that the enclosing repository ignores.
	sendsUnnamed := mode != sendNamed
	isInSentTree := sendsUnnamed || w.files.SendsAll()
	switch {
	case w.files.all:
		// Git's rules apply nowhere, so there are none to end.
	case isNested:
		r = r.restart(at, w.git.excludes(dir))
		if sendsUnnamed {
			mode = sendUnignored
			w.files.forceAll(at, w.git.trackedIgnored(dir))
		}
	case isInSentTree && r.isUnversioned(dir, at, w.loc.start):
		r = r.restart(at, nil)
		mode = sendUnignored
		if at == "" {
			r.enter(dir, at) // restart has dropped the .gitignore of Root, which the step below does not read
		}
	}

	followsRules := at != "" && mode != sendAll
	hasRules := has(list, gitRules) || has(list, ownRules)
	if followsRules && hasRules {
		r.enter(dir, at)
	}

	if has(list, ownRules) && !w.isInOutput {
		for _, name := range r.reincluded(dir, at) {
			w.files.forceUnlessPrivate(name)
		}
	}
	return mode, r
}

// entry decides how much of a directory entry is sent, and scans its content.
func (w *walker) entry(dir, at string, d fs.DirEntry, mode sendMode, r *rules) error {
	if _, own := w.found.excluded[at]; own { // see excludeOwnDirs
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

	// A repeated task must not get its own old output, or a program that appends would give a wrong result.
	// See cmd/zorilla/testdata/rerun_own_results.txt.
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
			return nil // the directory was removed meanwhile
		}
		if err != nil {
			w.recordUnreadable(at, staging.Empty)
			return nil
		}

		startsResults := mode != sendResults && isOutput(path, list)
		if startsResults || d.Name() == RunsDir {
			return w.output(path, at, list, mode, r)
		}
	}

	defaultPart := w.defaultPart(dir, at, d, list, mode, r)
	if d.Type()&fs.ModeSymlink != 0 {
		w.recordLink(path, at, mode, defaultPart, w.isForced(path, at, d))
	}
	isIgnored := mode == sendUnignored && defaultPart == staging.Empty
	if isIgnored && w.files.withJars {
		w.forceBuilt(path, d, r)
	}

	switch {
	case w.isForced(path, at, d):
		mode = w.forcedMode(at, d, defaultPart, mode, r)
	case defaultPart == staging.Whole:
		// The entry is sent in the mode of its directory.
	case d.IsDir() && w.files.requiredDirs[at]: // the directory contains an entry that is sent
		mode = sendNamed
	case w.placed.has(at, d.IsDir()) && w.sendsPlaced(dir, at, d, list, r):
		mode = sendNamed
		w.found.placed[at] = true
	default:
		w.found.excluded[at] = defaultPart
		w.recordOmitted(dir, at, d, list, r)
		isOnlySecret := mode != sendNamed && hasSecretName(path, d) && !r.ignored(at, d.IsDir())
		if isOnlySecret && !w.isNeverListed(at, d, list) {
			w.found.secrets = append(w.found.secrets, path)
		}
		return nil
	}

	if d.IsDir() {
		return w.walk(path, at, list, mode, r)
	}
	return w.file(path, at, d, mode)
}

// isForced reports whether an entry is sent regardless of the ignore rules. Git's index may force a secret, but only the
// user's command line chooses one.
func (w *walker) isForced(path, at string, d fs.DirEntry) bool {
	if !w.files.forced[at] {
		return false
	}
	return d.IsDir() || !secret.IsAtOrBelowName(at) || !w.keepsSecret(path)
}

// keepsSecret reports whether a file that is a secret stays behind.
func (w *walker) keepsSecret(path string) bool {
	secrets := w.files.local.secrets
	return !secrets.Local && secrets.find(path) != ""
}

// recordLink records a symbolic link whose target may have to be sent too.
//
// A link among the results counts only if it is forced. Otherwise a site could return a link to an ignored file, and
// get that file with the next run. See TestPlacedFilesRevealNoSecret.
func (w *walker) recordLink(path, at string, mode sendMode, defaultPart staging.Part, isForced bool) {
	isSentByDefault := defaultPart == staging.Whole
	isResult := mode == sendResults || w.placed.has(at, false)
	isUsers := isSentByDefault && !isResult
	isChosen := isUsers || isForced
	if !isChosen || w.files.resultLinks[at] {
		return
	}

	partial := !isSentByDefault && w.files.onlyPassed(at)
	w.found.links = append(w.found.links, link{path: path, at: at, partial: partial})
}

// forcedMode returns the mode for the content of an entry that is sent regardless of the ignore rules. Mode is that of
// the entry's directory.
func (w *walker) forcedMode(at string, d fs.DirEntry, defaultPart staging.Part, mode sendMode, r *rules) sendMode {
	if mode == sendResults || mode == sendAll {
		return mode
	}

	// The rule that ignores a directory would also leave out all of its files. See TestIgnoredFilesAreNotSent.
	isIgnored := defaultPart != staging.Whole && r.ignored(at, d.IsDir())
	if isIgnored || slices.Contains(w.files.unfiltered, at) {
		return sendAll
	}
	return sendUnignored
}

// sendsPlaced reports whether a placed entry is sent, although it is ignored or its directory is not sent. Code that a
// sandboxed run has written is sent only to another sandbox. See TestPlacedFilesRevealNoSecret.
func (w *walker) sendsPlaced(dir, at string, d fs.DirEntry, list []fs.DirEntry, r *rules) bool {
	leavesSandbox := w.placed.files[at].Sandboxed && !r.untrusted.IsSet()
	if leavesSandbox || w.isWithheld(dir, at, d, list) {
		return false
	}
	return !r.excluded(at, d.IsDir())
}

// isWithheld reports whether an entry is sent only if the command names it, whatever the ignore rules say. It reads no
// file; [walker.file] examines the content of those that would be sent.
func (w *walker) isWithheld(dir, at string, d fs.DirEntry, list []fs.DirEntry) bool {
	name := d.Name()
	isOfZorilla := name == sitesFile || IsRuns(at)
	isOfTools := isVCS(name) || w.isEnvironment(at, list) || name == "__pycache__"
	isSecret := !w.files.local.secrets.Local && hasSecretName(filepath.Join(dir, name), d)
	return isOfZorilla || isOfTools || isSecret
}

// defaultPart returns how much of an entry is sent if the command does not name it.
func (w *walker) defaultPart(dir, at string, d fs.DirEntry, list []fs.DirEntry, mode sendMode, r *rules) staging.Part {
	switch {
	case mode == sendNamed, at == w.files.thin:
		return staging.None
	case w.files.all && isTemporaryResult(at): // another job is putting its results in place
		return staging.None
	case w.isWithheld(dir, at, d, list):
		return staging.None
	case mode == sendUnignored && r.ignored(at, d.IsDir()):
		// Git ignores most files such as .env, and libraries read them without being told to. Only a local job gets here.
		if hasSecretName(filepath.Join(dir, d.Name()), d) && !r.excluded(at, d.IsDir()) {
			return staging.Whole
		}
		return staging.Empty
	case mode == sendResults && r.excluded(at, d.IsDir()):
		return staging.Empty
	}
	return staging.Whole
}

// recordUnreadable records an entry that cannot be read.
func (w *walker) recordUnreadable(at string, part staging.Part) {
	w.found.excluded[at] = part
	w.found.unreadable = append(w.found.unreadable, at)
}

// file counts a file that is to be sent. It excludes special and unreadable files, and secrets.
func (w *walker) file(path, at string, d fs.DirEntry, mode sendMode) error {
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
	case info.Mode().IsRegular() && info.Mode().Perm()&0o444 != 0o444: // some users cannot read the file; try this one
		f, err := os.Open(path)
		if err != nil {
			w.recordUnreadable(at, staging.None)
			return nil
		}
		f.Close()
	}

	if w.files.local.holdsSecret(path, info) && w.keepsSecret(path) {
		w.found.excluded[at] = staging.None
		w.found.secrets = append(w.found.secrets, path)
		return nil
	}

	if info.Mode().IsRegular() {
		w.found.Sources.add(path, at)
		w.found.searched.add(path, w.files.named[at])
		w.found.recordExecutable(path, info)
	}

	isPlaced := w.placed.has(at, false)
	isNamed := w.files.named[at]
	if isPlaced && !isNamed && w.files.commonAbove(at) == "" {
		w.found.countPlaced(at, info.Size())
	}

	// The size limits do not apply to results, so that one run cannot make the next one fail.
	// See TestPlacedFilesAreSent.
	isResult := isPlaced || mode == sendResults
	isLoaded := w.isOfJavaBuild(at) && (w.files.withJars || w.files.commonAbove(at) != "") // as if the classes were in a jar
	isRequested := isNamed || w.files.all || w.files.needed[at]                            // the last have a limit of their own
	isExempt := isResult || isLoaded || isRequested
	return w.found.tally.file(at, info, isExempt)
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

			// A parent that cannot be listed is excluded too, because it may be created with the directory.
			list, err := os.ReadDir(filepath.Dir(dir))
			isOnlyEntry := len(list) == 1 && list[0].Name() == filepath.Base(dir)
			if err == nil && !isOnlyEntry {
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

	var secrets []string
	if o.kind == named {
		secrets = w.files.local.secrets.LeftIn(o.src)
		w.found.secretsIn[o.src] = secrets
	}

	name := Shown(w.loc.start, o.src)
	return filepath.WalkDir(src, func(file string, d fs.DirEntry, err error) error {
		isFiltered := o.kind.isFiltered() && file != src
		if isFiltered && !isSendable(file) {
			return skipEntry(d)
		}
		if err != nil || d.IsDir() || slices.Contains(secrets, slashed(src, file)) {
			return err
		}
		info, err := d.Info()
		if err != nil {
			return nil // the file was removed meanwhile
		}

		w.found.recordExecutable(file, info)
		w.found.searched.add(file, file == src)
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

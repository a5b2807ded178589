package project

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/format"
)

// A Selection records the files that the command, its script and its links have chosen, and gives each a path in a
// worker's directory. It does not list the content of directories; a scan does that.
type Selection struct {
	loc   *Location
	local *inspector

	readsDir   bool   // the command may need any file in Root; see [Options.ReadsDir]
	namedOnly  bool   // send only named files, because Root holds more than one project
	all        bool   // send files that git ignores too, with no size limit; see [Whole]
	withPlaced bool   // send the files that earlier runs have placed, even if the command needs no other file of Root
	withJars   bool   // see [Selection.SendBuiltJars]
	thin       string // directory of which only selected paths are sent; see [Selection.Thin]

	// The keys of these maps are paths below Root.
	named        map[string]bool // paths that the command names
	forced       map[string]bool // named paths, and other paths that are sent even if ignored
	requiredDirs map[string]bool // directories that must exist on a worker, such as the parents of forced paths
	inputs       map[string]bool // paths that --input sends
	needed       map[string]bool // forced files that are sent only because the program reads them
	resultLinks  map[string]bool // the links among those that are results, and whose targets are therefore not followed

	places  []place        // files and directories outside Root
	placeOf map[string]int // for each local path outside Root, a bit set of its placeKind values

	withheld []string        // local files that are not sent, because only an untrusted project names them
	secrets  map[string]bool // local paths that are not sent, because they lead to secrets and were read from a file
	refused  string          // see [Selection.Strictly]

	sources  []string          // local paths of the inputs; see [Options.Inputs]
	aliases  map[string]string // local paths of the inputs that [Selection.Unify] has moved, by their former places
	leftOut  map[string]bool   // see [Selection.leaveOut]
	warnings []string          // about other paths that do not lead to the same file on a worker
	examined map[string]bool   // the files that [Selection.sendJavaFiles] has read
	typed    bool              // the user has typed the paths that are being selected

	// These hold paths in a worker's directory, so they also cover files from outside Root.
	perTask map[string]string // local paths of the files that only some tasks of a sweep get
	common  map[string]bool   // files and directories that every task needs
	via     map[string]bool   // links that a path in the command passes through

	// unfiltered lists the directories that are sent with their ignored files: those that binds show, and applications.
	unfiltered []string
}

func newSelection(loc *Location, local *inspector, readsDir bool) *Selection {
	return &Selection{
		loc:          loc,
		local:        local,
		readsDir:     readsDir,
		named:        make(map[string]bool),
		forced:       make(map[string]bool),
		requiredDirs: make(map[string]bool),
		inputs:       make(map[string]bool),
		needed:       make(map[string]bool),
		resultLinks:  make(map[string]bool),
		placeOf:      make(map[string]int),
		perTask:      make(map[string]string),
		secrets:      make(map[string]bool),
		common:       make(map[string]bool),
		via:          make(map[string]bool),
		aliases:      make(map[string]string),
		leftOut:      make(map[string]bool),
		examined:     make(map[string]bool),
	}
}

// needsRoot reports whether the command needs the project directory.
func (s *Selection) needsRoot() bool { return (s.readsDir && !s.namedOnly) || len(s.named) > 0 }

// sendsRoot reports whether the project directory, or a part of it, is sent.
func (s *Selection) sendsRoot() bool { return s.needsRoot() || s.withPlaced }

// SendsAll reports whether the whole directory Root is sent, except for the files that are ignored.
func (s *Selection) SendsAll() bool { return s.needsRoot() && !s.namedOnly }

// Require makes the project send files below Root even if they are ignored. It sends no secret.
func (s *Selection) Require(files []string) {
	for _, file := range files {
		file = Real(file)
		if in(s.loc.Root, file) {
			s.forceUnlessPrivate(slashed(s.loc.Root, file))
		}
	}
}

// Input returns the path in a worker's directory for an additional input src. A non-empty dst is relative
// to the directory that workers start in. Without dst, a file inside Root keeps its relative path, and any
// other file is placed in the start directory under its base name.
func (s *Selection) Input(src, dst string) string {
	if strings.HasPrefix(dst, "/") || filepath.IsAbs(dst) {
		return dst // an absolute destination is rejected later
	}
	if dst != "" {
		if top, _, _ := strings.Cut(dst, "/"); top == lastResults {
			s.inputs[join(s.loc.Dir, top)] = true
		}
		at := path.Join(s.loc.Dir, dst)
		if strings.HasSuffix(dst, "/") {
			at += "/"
		}
		return at
	}

	abs, err := located(format.PathIn(s.loc.workDir, src))
	if err != nil {
		return dst
	}
	if in(s.loc.Root, abs) {
		at := slashed(s.loc.Root, abs)
		s.inputs[at] = at != ""
		return path.Join(".", at)
	}
	return path.Join(s.loc.Dir, filepath.Base(abs))
}

// isInput reports whether a local file is at or below the source of an input.
func (s *Selection) isInput(file string) bool {
	return slices.ContainsFunc(s.sources, func(src string) bool { return in(src, file) || in(Real(src), Real(file)) })
}

// admit reports whether a file may be selected in the given way, and records it otherwise. It is the one place where the
// [Boundary] and the [Secrets] limit the paths in a command, whichever text they came from.
func (s *Selection) admit(file string, kind placeKind) bool {
	return s.isWithinBoundary(file) && s.passesSecrets(file, kind)
}

// passesSecrets is the part of [Selection.admit] that applies the [Secrets].
func (s *Selection) passesSecrets(file string, kind placeKind) bool {
	secrets := s.local.secrets
	isInside := in(s.loc.Root, file)
	switch {
	case kind == passed, kind == receiving: // no content is sent
		return true
	case isInside && slices.Contains(strings.Split(s.at(file), "/"), ".git"): // the walk never enters that directory
		return true
	case s.typed && kind != listed: // a part of a typed argument may be a path only by chance
		if kind == named {
			secrets.Type(file)
		}
		delete(s.secrets, file)
		return true
	case s.placeOf[file]&(1<<named|1<<kind) != 0, isInside && s.common[s.at(file)]: // admitted before
		return true
	}

	// The scan leaves out the private files of the project's directories, and those below the target of a link.
	find := secrets.findWithin
	if isInside || kind == linked || s.typed {
		find = secrets.find
	}

	// The command creates such a file, and only its directory is sent.
	examined := file
	if kind == created && isInside && !s.namedOnly {
		examined = filepath.Dir(file)
	}
	found := find(examined)

	switch {
	case found == "":
		return true
	case s.typed:
		s.leaveOut(file, isInside)
	default:
		s.secrets[file] = true
		s.refused = found
	}
	return false
}

// isWithinBoundary is the part of [Selection.admit] that applies the [Boundary].
func (s *Selection) isWithinBoundary(file string) bool {
	b := s.local.untrusted
	if s.typed {
		b.Type(file)
	}

	// The scan decides whether to follow a link in the project.
	isInProject := in(s.loc.Root, file) && in(b.Dir, file) && b.Allows(b.Dir)
	if !b.IsSet() || isInProject || b.Admits(file) {
		return true
	}
	s.refused = Real(file)
	if !slices.Contains(s.withheld, s.refused) {
		s.withheld = append(s.withheld, s.refused)
	}
	return false
}

// Strictly calls add, which adds arguments, and returns an error if one of their files is withheld. Otherwise such a file
// only causes a warning.
func (s *Selection) Strictly(add func()) error {
	s.refused = ""
	add()
	if s.refused == "" {
		return nil
	}
	if slices.Contains(s.withheld, s.refused) {
		return s.local.untrusted.Check(s.refused)
	}
	return s.local.secrets.refusal(s.refused)
}

// send sends a file or directory that the command names to every worker and task, and reports whether that is allowed.
// Kind is named or listed.
func (s *Selection) send(file string, kind placeKind) bool {
	if !s.admit(file, kind) {
		return false
	}

	at := s.at(file)
	s.common[at] = true
	switch {
	case in(s.loc.Root, file):
		s.name(at)
	case kind == listed && isRegular(file):
		s.addPlace(file, named)
	default:
		s.addPlace(file, kind)
	}
	s.sendJavaFiles(file)
	return true
}

// sendTyped sends a file or directory that the user has typed, and returns its path in a worker's directory.
func (s *Selection) sendTyped(file string) string {
	s.local.untrusted.Type(file)
	s.local.secrets.Type(file)
	delete(s.secrets, file)
	s.send(file, named)
	return s.at(file)
}

// leaveOut records a file that the command may need, but that is not selected, for [Contents.Omitted]. Portable reports
// whether the command finds the file if it is sent for another reason.
func (s *Selection) leaveOut(file string, portable bool) {
	if wasPortable, ok := s.leftOut[file]; !ok || wasPortable {
		s.leftOut[file] = portable
	}
}

// maxWarnings limits the warnings of a Selection. Each task of a sweep may cause another one.
const maxWarnings = 3

// warn adds a warning to the result of [Contents.Warnings].
func (s *Selection) warn(text string) {
	if len(s.warnings) < maxWarnings && !slices.Contains(s.warnings, text) {
		s.warnings = append(s.warnings, text)
	}
}

// name records a path below Root that the command names.
func (s *Selection) name(at string) {
	s.named[at] = true
	s.force(at)
}

// nameEmptyDir records a directory below Root in which the command creates files. Its ignored files are not sent.
func (s *Selection) nameEmptyDir(at string) {
	if at != s.loc.Dir {
		s.named[at] = true
		s.requireDir(at)
	}
}

// force records a path below Root that is sent regardless of the ignore rules.
func (s *Selection) force(at string) {
	s.forced[at] = true
	s.requireDir(parent(at))
}

// forceUnlessPrivate is like force for a path that was read from a file, and so must select none of the [Secrets].
func (s *Selection) forceUnlessPrivate(at string) {
	if s.local.secrets.find(s.loc.localPath(at)) == "" {
		s.force(at)
	}
}

// forceAll calls force for each of the names in the directory at.
func (s *Selection) forceAll(at string, names []string) {
	for _, name := range names {
		s.force(join(at, name))
	}
}

// requireDir records a directory below Root that must exist on a worker, even if it is empty there.
func (s *Selection) requireDir(dir string) {
	for ; dir != "" && !s.requiredDirs[dir]; dir = parent(dir) {
		s.requiredDirs[dir] = true
	}
}

// requires reports whether a path below Root, or an entry in it, is sent regardless of the ignore rules.
func (s *Selection) requires(at string) bool { return s.forced[at] || s.requiredDirs[at] }

// route returns the file that has to be sent for an absolute path in the command. It also marks for
// sending the project's symbolic links that the path passes through. Direct reports whether the path, as
// typed, also leads to the file at a worker.
//
// Links outside the project are not resolved, so that the path keeps the names that the user typed.
func (s *Selection) route(typed string) (file string, direct bool) {
	file = typed
	direct = in(s.loc.Root, typed)
	if !direct {
		if real, _ := located(typed); in(s.loc.Root, real) {
			file = real
		}
	}

	for in(s.loc.Root, file) {
		at := s.firstLink(file)
		if at == "" {
			break
		}

		from := s.loc.localPath(at)
		target, err := filepath.EvalSymlinks(from)
		if err != nil {
			break
		}
		if !s.local.mayFollow(target) {
			s.name(at) // workers get only the link
			break
		}

		file = filepath.Join(target, slashed(from, file))
		// Do not send the link zorilla-last, which will point to the results of the new run.
		if filepath.Base(from) == lastResults {
			direct = false
			continue
		}

		s.via[at] = true
		s.name(at)
		switch {
		case in(s.loc.Root, target):
			s.requireDir(slashed(s.loc.Root, target))
		case !isSystem(target) && target != filepath.Dir(target):
			s.place(target, passed)
		}
	}
	return file, direct
}

// firstLink returns the first link among the directories of a file below Root, or "".
func (s *Selection) firstLink(file string) string {
	elems := strings.Split(slashed(s.loc.Root, file), "/")
	at := ""
	for i, elem := range elems {
		if i == len(elems)-1 && elem != lastResults {
			break
		}
		at = join(at, elem)
		info, err := os.Lstat(s.loc.localPath(at))
		if err == nil && info.Mode()&fs.ModeSymlink != 0 {
			return at
		}
	}
	return ""
}

// onlyPassed reports whether a path in the command passes through the link, but no argument names the link
// itself.
func (s *Selection) onlyPassed(at string) bool { return s.via[at] && !s.common[at] }

// commonAbove returns the nearest directory above a path that every task needs, or "".
func (s *Selection) commonAbove(at string) string {
	at = parent(at)
	for at != "" && !s.common[at] {
		at = parent(at)
	}
	return at
}

// hasPerTaskIn reports whether a directory contains a file that only some tasks get.
func (s *Selection) hasPerTaskIn(dir string) bool {
	for at := range s.perTask {
		if strings.HasPrefix(at, dir+"/") {
			return true
		}
	}
	return false
}

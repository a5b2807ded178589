package inplace

import (
	"cmp"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/staging/codefile"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Patterns for the names of files and directories that results must not be written to. They match names as
// [codefile.PlainName] normalizes them. Names with ~ are Windows short names.
var (
	homeName     = lazyregexp.New(`^(\..*|bin|library|appdata)$`)
	reservedName = lazyregexp.New(`^(\.zorilla-.*|zorilla-last|zorilla-runs)$`)
)

// A guard decides which paths must not receive files from a site.
type guard struct {
	home      string
	forbidden map[string][]string // directories that must not receive results, keyed by the reason shown to the user
	known     map[string]string   // cached results of guard.entry, by path
	inRecords map[string]bool     // cached results of guard.isInRecords
	speller
}

func newGuard(r *Run) *guard {
	g := &guard{known: make(map[string]string), inRecords: make(map[string]bool), forbidden: map[string][]string{
		ReasonReserved: {r.Out, filepath.Dir(r.state)},
		ReasonSettings: append(filepath.SplitList(os.Getenv("PATH")), "/etc", "/usr", "/var/spool"),
	}}
	g.home, _ = os.UserHomeDir()
	for _, find := range []func() (string, error){os.UserConfigDir, os.UserCacheDir} {
		if dir, err := find(); err == nil {
			g.forbidden[ReasonSettings] = append(g.forbidden[ReasonSettings], dir)
		}
	}
	// Allow the directory in which the user ran the command, since the results belong there.
	g.forbidden[ReasonSettings] = slices.DeleteFunc(g.forbidden[ReasonSettings], func(dir string) bool {
		return !filepath.IsAbs(dir) || disk.IsInside(project.Real(dir), project.Real(r.startDir()))
	})
	return g
}

// Refusal returns the reason why a site must not write to a path in the project root, or "" if it may. Neither path
// may contain symbolic links.
func Refusal(root, path string) string {
	return newGuard(&Run{Dir: root}).path(root, path)
}

// refuses returns the reason why a result must not be put in place, or "" if it may be. The path named is
// its destination before local links were followed, and from is its current location.
func (g *guard) refuses(f *result, named, from string) string {
	if why := cmp.Or(forbiddenName(filepath.Base(named)), g.path(f.base, f.path)); why != "" {
		return why
	}
	if wouldBeRecord(f.path, from) {
		return ReasonReserved
	}
	if codefile.PlainName(filepath.Base(named)) == "head" && (isLink(f.info) || codefile.IsGitHead(head(from))) {
		return ReasonVersionControl
	}
	if isLink(f.info) {
		target, err := os.Readlink(from)
		// A ".." after a name can lead anywhere, because the name may be a link.
		if err != nil || filepath.IsAbs(target) || hasDotDotAfterName(target) {
			return ReasonOutside
		}
		return g.path(f.base, project.Real(filepath.Join(filepath.Dir(f.path), target)))
	}
	if !f.info.IsDir() && !f.info.Mode().IsRegular() {
		return "it is not a regular file, directory or link"
	}
	return ""
}

// hasDotDotAfterName reports whether a path has ".." after a name.
func hasDotDotAfterName(path string) bool {
	elems := strings.Split(filepath.ToSlash(path), "/")
	first := slices.IndexFunc(elems, func(e string) bool { return e != ".." && e != "." })
	return first >= 0 && slices.Contains(elems[first:], "..")
}

// path returns the reason why results must not be written to a path or to one of its parent directories
// below base. It returns "" if they may be.
func (g *guard) path(base, path string) string {
	if !disk.IsInside(base, path) {
		return ReasonOutside
	}
	for elem := range strings.SplitSeq(base, string(filepath.Separator)) {
		if why := forbiddenName(elem); why != "" {
			return why
		}
	}
	if g.isInRecords(base) {
		return ReasonReserved
	}
	return cmp.Or(g.entries(base, path), g.entries(base, g.stored(base, path)))
}

// isInRecords reports whether a directory is among the records of an output directory.
func (g *guard) isInRecords(dir string) bool {
	is, ok := g.inRecords[dir]
	if !ok {
		is = isRecords(dir) || (dir != filepath.Dir(dir) && g.isInRecords(filepath.Dir(dir)))
		g.inRecords[dir] = is
	}
	return is
}

// isRecords reports whether a directory is the one that has the records of an output directory, in any spelling.
func isRecords(dir string) bool {
	out := filepath.Dir(dir)
	return sameFile(dir, filepath.Join(out, record.RecordsDir)) && record.HasRecords(out)
}

// wouldBeRecord reports whether the file at from would make a directory look like the record of a run, if it had the
// given path.
func wouldBeRecord(path, from string) bool {
	if !strings.EqualFold(filepath.Base(path), record.ProvenanceName) {
		return false
	}
	info, err := os.Lstat(from)
	if err != nil || !strings.EqualFold(filepath.Base(filepath.Dir(filepath.Dir(path))), record.RecordsDir) {
		return false
	}
	return isLink(info) || record.IsProvenance(from)
}

// entries calls entry with path and with its parent directories below base, and returns the first reason.
func (g *guard) entries(base, path string) string {
	for ; len(path) > len(base); path = filepath.Dir(path) {
		why, ok := g.known[path]
		if !ok {
			why = g.entry(path)
			g.known[path] = why
		}
		if why != "" {
			return why
		}
	}
	return ""
}

// entry returns the reason why one directory entry is forbidden, or "". It checks the name, and the
// existing file of that name.
func (g *guard) entry(path string) string {
	name := filepath.Base(path)
	if why := forbiddenName(name); why != "" {
		return why
	}
	if homeName.MatchString(codefile.PlainName(name)) && sameFile(filepath.Dir(path), g.home) {
		return ReasonSettings
	}

	if info, err := os.Stat(path); err != nil || !info.IsDir() {
		return ""
	}
	has := func(name string) bool { return exists(filepath.Join(path, name)) }
	switch {
	case codefile.IsGitHead(head(filepath.Join(path, "HEAD"))):
		return ReasonVersionControl
	case has("pyvenv.cfg"), has("conda-meta"):
		return ReasonSettings
	case project.IsResults(path), record.HasRecords(path), isRecords(path):
		return ReasonReserved
	}

	for why, dirs := range g.forbidden {
		if slices.ContainsFunc(dirs, func(dir string) bool { return sameFile(dir, path) }) {
			return why
		}
	}
	return ""
}

// forbiddenName returns the reason why a name is forbidden in every directory, or "" if it is allowed.
func forbiddenName(name string) string {
	for part := range strings.SplitSeq(name, `\`) {
		part = codefile.PlainName(part)
		switch {
		case codefile.IsVersionControl(part):
			return ReasonVersionControl
		case codefile.IsProtected(part):
			return ReasonSettings
		case reservedName.MatchString(part):
			return ReasonReserved
		}
	}
	return ""
}

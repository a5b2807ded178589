package project

import (
	"path/filepath"
	"strings"

	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/glob"
)

// Contents is the result of a scan: the entries that are sent, and the ones that are left out.
type Contents struct {
	Sources *Sources

	loc   *Location
	files *Selection
	rules *rules // those of Root; nil if Root is not sent

	tally       *tally
	excluded    map[string]staging.Part // entries that are not sent, or are sent without content
	sparse      map[string]bool         // directories of which only named entries are sent
	links       []link                  // symbolic links that are sent
	nested      []string                // the git repositories below Root
	executables []string                // see [Project.Executables]
	searched    searchedFiles

	shared         map[string]bool     // per-task files that are sent to every task; see [Contents.Shared]
	companionFiles map[string][]string // extra files for each per-task file; see [Contents.Companions]

	placed      map[string]bool  // entries that are sent only because they are results of earlier runs
	outputs     map[string]bool  // output directories of which only the results are sent
	placedTotal amount           // placed files that are sent although the command does not name them
	placedBytes map[string]int64 // their sizes, by the file or ignored directory that could be left out

	secrets   []string            // local paths of the entries of Root that stay behind only because they are secrets
	secretsIn map[string][]string // the results of [Secrets.LeftIn] for the directories outside Root

	needs []need // see [Contents.Added] and [Project.CheckInputs]
	unmet []need // those of a job that gets nothing added

	omitted    []omittedEntry // unsent entries that the program may need
	unreadable []string       // entries that cannot be read
	notes      []string       // warnings about other ways in which workers see different files than a local run
}

func newContents(loc *Location, files *Selection, command []string) *Contents {
	return &Contents{
		Sources:        &Sources{loc: loc, files: files, command: command},
		loc:            loc,
		files:          files,
		tally:          newTally(),
		excluded:       make(map[string]staging.Part),
		sparse:         make(map[string]bool),
		shared:         make(map[string]bool),
		companionFiles: make(map[string][]string),
		secretsIn:      make(map[string][]string),
		placed:         make(map[string]bool),
		outputs:        make(map[string]bool),
		placedBytes:    make(map[string]int64),
	}
}

// Bytes returns the total size of the files that are sent to every worker.
func (c *Contents) Bytes() int64 { return c.tally.bytes }

// part returns how much of an entry is sent. An entry created after [Project.Scan] is sent with its
// directory.
func (c *Contents) part(at string) staging.Part {
	if part, ok := c.excluded[at]; ok {
		return part
	}

	isUnnamed := c.sparse[parent(at)] && !c.files.requires(at) && !c.placed[at]
	if isUnnamed || (c.files.all && isTemporaryResult(at)) {
		return staging.None
	}
	return staging.Whole
}

// sent reports whether a local file is sent to every worker, as far as the last walk knows.
func (c *Contents) sent(file string) bool {
	if !in(c.loc.Root, file) {
		return c.files.placed(file) != ""
	}
	return c.files.placeOf[file]&withContent != 0 || c.Sends(slashed(c.loc.Root, file))
}

// Sends reports whether the slash-separated path at below Root is sent to every worker, or would be if it existed.
func (c *Contents) Sends(at string) bool {
	sent := c.files.sendsRoot() && !c.wouldExclude(at)
	for ; at != ""; at = parent(at) {
		if c.files.inputs[at] {
			return true
		}
		sent = sent && c.part(at) == staging.Whole
	}
	return sent
}

// wouldExclude reports whether a file does not exist, and a .zorillaignore file matches it. The walk has not seen such
// a file, but git may have its content.
func (c *Contents) wouldExclude(at string) bool {
	return c.rules != nil && c.rules.excluded(at, false) && !exists(filepath.Join(c.loc.Root, filepath.FromSlash(at)))
}

// WasOmitted reports whether an existing file in the project was not sent. Name is relative to the directory
// that the command runs in.
func (c *Contents) WasOmitted(name string) bool {
	file, err := located(filepath.Join(c.loc.start, name))
	if err != nil || !in(c.loc.Root, file) || !exists(file) {
		return false
	}

	at := slashed(c.loc.Root, file)
	for up := at; up != ""; up = parent(up) {
		if c.files.perTask[up] != "" {
			return false
		}
	}
	return at != "" && !c.sent(file)
}

// Shared reports whether a file that was given to [Args.AddPerTask] is sent to every task nevertheless,
// because the command also names it or a link leads to it.
func (c *Contents) Shared(at string) bool { return c.shared[at] }

// Companions returns the extra files that a task needs with one of its own files, whose path at is a result of
// [Args.AddPerTask]. They are index files that are not sent to all tasks anyway and, if at is a
// directory, the links that lead out of it, which are sent as copies. The paths have slashes and are
// relative to the parent of at. Companions may be called concurrently.
func (c *Contents) Companions(at string) []string { return c.companionFiles[at] }

// companionSet returns the paths of the companions of all tasks.
func (c *Contents) companionSet() map[string]bool {
	set := make(map[string]bool)
	for at, names := range c.companionFiles {
		for _, name := range names {
			set[join(parent(at), name)] = true
		}
	}
	return set
}

// ThroughLinks extends a pattern of output files that begins with a link, so that it also matches the
// files under the link's target. This is needed because results are collected without following links.
func (c *Contents) ThroughLinks(pattern string) string {
	for _, l := range c.links {
		if l.at == "" {
			continue
		}
		for _, name := range []string{l.at, strings.TrimPrefix(l.at, c.loc.Dir+"/")} {
			extended, ok := glob.ThroughLink(pattern, name, c.files.at(Real(l.path)))
			if ok && Real(l.path) != c.loc.Root {
				return extended
			}
		}
	}
	return pattern
}

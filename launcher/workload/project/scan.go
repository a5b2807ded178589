package project

import (
	"errors"
	"fmt"
	"maps"
	"path"
	"path/filepath"
	"slices"

	"github.com/zorilla-grid/zorilla/launcher/format"
)

// A scanner lists the files of a [Selection]. It extends the selection by the files that those need: the targets of
// links, the per-task files that every task must get, and the files that the program reads.
type scanner struct {
	loc     *Location
	files   *Selection
	local   *inspector
	git     *gitRunner
	options Options
	results *SweepHistory // see [Project.Omit]

	placed   *placedTree // cache of [scanner.placedFiles]
	followed amount      // total size of the link targets that are sent only because of a link
}

func newScanner(loc *Location, files *Selection, local *inspector, o Options) *scanner {
	return &scanner{loc: loc, files: files, local: local, git: newGitRunner(o.Untrusted, o.Waiting), options: o}
}

// scan determines which files are sent. With an error it returns the files that it has found so far.
func (s *scanner) scan() (*Contents, error) {
	found, err := s.scanWithLinks()
	readsNothing := len(s.options.Read.Inputs)+len(s.options.Read.Guesses) == 0
	if err != nil || s.files.all || readsNothing {
		return found, err
	}

	needs, secrets := s.findNeeds(found)
	if s.options.Read.AddsNothing {
		found.unmet = needs
		found.needs = s.refuseCertain(needs)
		return found, nil
	}

	if s.selectNeeds(needs) {
		found, err = s.scanWithLinks()
	}
	found.needs = needs
	for _, file := range secrets {
		if !slices.Contains(found.secrets, file) {
			found.secrets = append(found.secrets, file)
		}
	}
	return found, err
}

// refuseCertain returns the needs without which a job that gets nothing added must not start, each with its problem.
func (s *scanner) refuseCertain(needs []need) (refused []need) {
	for _, n := range needs {
		if !n.isCertain || !n.hasContent() {
			continue
		}

		switch {
		case n.problem == isOutside, n.problem == isLastResults: // any other job is refused for the same reason
		case s.options.Read.IsForStranger:
			n.problem = isForStranger
		default:
			n.problem = isInSharedDir
		}
		refused = append(refused, n)
	}
	return refused
}

// selectNeeds selects the files of the needs that have no problem. It reports whether another scan is needed.
func (s *scanner) selectNeeds(needs []need) (again bool) {
	for _, n := range needs {
		if n.problem != noProblem {
			continue
		}
		again = true
		for _, at := range n.dirs {
			s.files.requireDir(at)
		}
		for _, at := range n.files {
			s.files.needed[at] = true
			s.selectNeeded(at)
		}
		for _, o := range n.outside {
			s.files.place(o.src, o.kind)
		}
	}

	// This comes last, because another need may be all of a link's target.
	for _, n := range needs {
		for _, at := range n.links {
			if n.problem == noProblem && !s.files.needed[at] {
				s.files.via[at] = true
				s.selectNeeded(at)
			}
		}
	}
	return again
}

// selectNeeded selects a path below Root, even for a command that would get no project.
func (s *scanner) selectNeeded(at string) {
	s.files.force(at)
	if !s.files.needsRoot() {
		s.files.name(at)
	}
}

// scanWithLinks is like scan, but adds nothing for the program.
func (s *scanner) scanWithLinks() (*Contents, error) {
	// Scan again until no link adds a file: the target of a link may be anywhere, and may contain more
	// links.
	tried := make(map[string]bool)
	found, err := s.scanOnce()
	for err == nil && !s.files.all && s.followLinks(found, tried) {
		found, err = s.scanOnce()
	}

	if err == nil {
		s.findCompanions(found)
	}
	return found, err
}

// scanOnce is like scan, but walks the files only once, without following links.
func (s *scanner) scanOnce() (*Contents, error) {
	found := newContents(s.loc, s.files, s.options.Command)
	s.share(found)

	w := walker{
		loc:        s.loc,
		files:      s.files,
		git:        s.git,
		ownDirs:    s.options.Own,
		noPackages: s.options.NoPackages,
		out:        s.options.Out,
		placed:     s.placedFiles(),
		results:    s.results,
		found:      found,
	}
	err := w.run()
	if unanswered := s.git.watch.Err(); unanswered != nil {
		return found, fmt.Errorf("find the project's files: %w", unanswered)
	}
	if !s.files.all && (err == nil || errors.Is(err, errTooManyFiles)) {
		err = found.tally.check(describeDir(s.loc.start, s.loc.Root), s.followed)
	}
	return found, err
}

// placedFiles returns the results that earlier runs have put in Root.
func (s *scanner) placedFiles() *placedTree {
	if s.placed == nil || s.placed.root != s.loc.Root {
		s.placed = newPlacedTree(s.loc.Root, s.options.PlacedList.Files())
	}
	return s.placed
}

// share decides which of the per-task files must be sent to every task.
func (s *scanner) share(found *Contents) {
	if len(s.files.perTask) == 0 {
		return
	}

	holdsCommon := make(map[string]bool)
	for at := range s.files.common {
		for ; at != "" && !holdsCommon[at]; at = parent(at) {
			holdsCommon[at] = true
		}
	}

	byDir := make(map[string][]string)
	for _, at := range slices.Sorted(maps.Keys(s.files.perTask)) {
		dir := s.files.commonAbove(at)
		switch {
		case holdsCommon[at], dir != "" && !in(s.loc.Root, s.files.perTask[at]):
			found.shared[at] = true
			s.files.send(s.files.perTask[at], named)
		case dir != "":
			byDir[dir] = append(byDir[dir], at)
		}
	}

	// Send a directory's per-task files to every task only if they are within the size limits. They may be
	// huge, and the command may name the directory only to write there.
	for _, dir := range slices.Sorted(maps.Keys(byDir)) {
		var total amount
		if slices.ContainsFunc(byDir[dir], func(at string) bool { return !measure(s.files.perTask[at], &total) }) {
			found.notes = append(found.notes, fmt.Sprintf("each task gets only its own files from %s, because the files are too large to send to every task", s.loc.shown(dir)))
			continue
		}
		for _, at := range byDir[dir] {
			found.shared[at] = true
			s.files.name(at)
		}
	}
}

// findCompanions computes the results of [Contents.Companions] after the walk.
func (s *scanner) findCompanions(found *Contents) {
	image := s.options.Image
	var broken []string
	for at, file := range s.files.perTask {
		isImage := image != nil && image.Path != "" && Real(file) == Real(image.Path) // no task gets it as a file
		if found.shared[at] || isImage {
			continue
		}

		copied, others := s.local.linksOutOf(file)
		for _, name := range copied {
			found.companionFiles[at] = append(found.companionFiles[at], path.Join(path.Base(at), name))
		}
		for _, name := range others {
			broken = append(broken, Shown(s.loc.workDir, filepath.Join(file, name)))
		}

		for _, other := range s.local.companions(file) {
			to := s.files.at(other)
			if !found.sent(other) && s.files.perTask[to] == "" {
				found.companionFiles[at] = append(found.companionFiles[at], path.Base(to))
			}
		}
	}

	if n := len(broken); n > 0 {
		problem := "will work only at sites that have the target at the same path"
		if s.local.untrusted.IsSet() {
			problem = "will not work in a sandbox, unless --bind or --input names the target"
		}
		found.notes = append(found.notes, fmt.Sprintf("%d symbolic %s in the tasks' own directories, such as %s, %s", n, format.Plural(n, "link"), slices.Min(broken), problem))
	}
}

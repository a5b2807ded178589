package project

import (
	"cmp"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record/migrate"
	"github.com/zorilla-grid/zorilla/staging"
)

// Limits for the results of earlier runs that are sent although the command does not name them.
const (
	maxEarlierBytes = 50_000_000
	maxOutputFiles  = 2000   // output directories are left out above this total, or above maxEarlierBytes
	maxOutputDepth  = 100    // a deeper output directory is left out, because it might fail a run that does not need it
	maxPlacedFiles  = 10_000 // placed files cause a warning above this total, or above maxEarlierBytes
)

// A placedTree holds the entries of a [PlacedList] that are inside Root, by their paths below Root.
type placedTree struct {
	root  string
	files map[string]PlacedFile
	dirs  map[string]bool // placed directories, and the parents of all entries
}

func newPlacedTree(root string, placed map[string]PlacedFile) *placedTree {
	t := &placedTree{root: root, files: make(map[string]PlacedFile, len(placed)), dirs: make(map[string]bool)}
	prefix := root + string(filepath.Separator)
	for file, f := range placed {
		at, ok := strings.CutPrefix(file, prefix)
		if !ok || f.Lapsed {
			continue
		}

		at = filepath.ToSlash(at)
		if !f.Type.IsDir() {
			t.files[at] = f
			at = parent(at)
		}
		for ; at != "" && !t.dirs[at]; at = parent(at) {
			t.dirs[at] = true
		}
	}
	return t
}

// has reports whether an entry was placed, or is a directory that contains such an entry.
func (t *placedTree) has(at string, isDir bool) bool {
	if isDir {
		return t.dirs[at]
	}
	_, ok := t.files[at]
	return ok
}

// countPlaced adds a placed file that is sent to the totals for [Contents.LargeResults].
func (c *Contents) countPlaced(at string, size int64) {
	for parent(at) != "" && c.sparse[parent(at)] {
		at = parent(at)
	}
	c.placedTotal.add(size)
	c.placedBytes[at] += size
}

// LargeResults returns a warning if the files that earlier runs have put in place are a lot of data, and otherwise "".
func (c *Contents) LargeResults() string {
	if c.placedTotal.bytes <= maxEarlierBytes && c.placedTotal.files <= maxPlacedFiles {
		return ""
	}

	largest := slices.MaxFunc(slices.Sorted(maps.Keys(c.placedBytes)), func(a, b string) int {
		return cmp.Compare(c.placedBytes[a], c.placedBytes[b])
	})
	return hint.Add(fmt.Sprintf("the results of earlier runs are sent with the project: %s", c.placedTotal),
		fmt.Sprintf("if the program does not read them, list them in %s, such as /%s", c.loc.shown(ownRules), format.Shown(largest)))
}

// isOutput reports whether dir, which has the given entries, is the output directory of a run.
//
// Git's rules do not apply in such a directory. It must therefore have zorilla's ignore file. Otherwise a site could
// return a report.json and a receipt.json in any directory of the project, and the next run would send the ignored
// files there. See TestOutputDirectories.
func isOutput(dir string, list []fs.DirEntry) bool {
	if !has(list, gitRules) {
		return false
	}
	isSweep := exists(filepath.Join(dir, recordsDir, "tasks.jsonl")) || migrate.HasTasks(dir)
	hasResults := hasEnded(list) || isSweep || has(list, "worker-0")
	return hasResults && string(readIn(dir, gitRules)) == "*\n"
}

// hasEnded reports whether the entries of an output directory show that its run has ended.
func hasEnded(list []fs.DirEntry) bool {
	return has(list, "report.json") && has(list, "receipt.json")
}

// isResult reports whether a run has placed an entry, or whether it is in an output directory.
func (w *walker) isResult(at string) bool {
	if w.placed.has(at, false) || w.placed.has(at, true) {
		return true
	}
	for at != "" {
		at = parent(at)
		if IsResults(w.loc.localPath(at)) {
			return true
		}
	}
	return false
}

// resultName matches the entries of an output directory that hold results. The others describe the user's sites and
// runs.
var resultName = lazyregexp.New(`^((task|worker)-\d+|tasks\.csv)$`)

// recordsDir is the directory in an output directory that has the records of its runs.
const recordsDir = "runs"

// output scans the directory zorilla-runs, or the output directory of a run. It sends all of the directory, only its
// results, only the files that the command names, or nothing. TestOutputDirectories has examples.
func (w *walker) output(dir, at string, list []fs.DirEntry, mode sendMode, r *rules) error {
	isOfThisRun := dir == w.out
	isDefault := path.Base(at) == RunsDir || path.Base(parent(at)) == RunsDir
	isChosen := !isDefault && !isOfThisRun // an earlier run had this directory as its --out
	isExcluded := r.excluded(at, true)

	// A candidate may be sent although the command does not name it.
	isInScope := mode != sendNamed || w.placed.dirs[at]
	isCandidate := isChosen && isInScope && !isExcluded

	isNamed := !isOfThisRun && (w.files.forced[at] || at == w.loc.Dir)
	isInNamedDir := isChosen && w.files.commonAbove(at) != ""
	comesWithNamedDir := isInNamedDir && (mode == sendAll || !isExcluded)
	comesWithWholeProject := isCandidate && w.files.all

	if isNamed || comesWithNamedDir || comesWithWholeProject {
		if isExcluded { // the rule that excludes the directory would also exclude its files
			r = noRules(r.untrusted)
		}
		w.found.placed[at] = true
		return w.walk(dir, at, list, sendResults, r)
	}

	if isCandidate && hasEnded(list) && w.admitOutput(dir, at, list, r) {
		return w.walkResults(dir, at, list, r)
	}

	if !isOfThisRun && w.files.requiredDirs[at] {
		// The command or the program has chosen some files, so the others are not listed.
		listed := len(w.found.omitted)
		wasInOutput := w.isInOutput
		w.isInOutput = true
		err := w.walk(dir, at, list, sendNamed, r)
		w.isInOutput = wasInOutput
		w.found.omitted = w.found.omitted[:listed]
		return err
	}

	w.found.excluded[at] = staging.None
	mayBeMissed := isChosen && !w.files.hasPerTaskIn(at) && w.files.needsRoot()
	if mayBeMissed {
		w.found.omitted = append(w.found.omitted, omittedEntry{at: at, excluded: isExcluded, rarelyRead: !isCandidate})
	}
	return nil
}

// walkResults scans an output directory that [walker.admitOutput] has admitted. Entries that do not match [resultName]
// are sent only if the command names them.
func (w *walker) walkResults(dir, at string, list []fs.DirEntry, r *rules) error {
	w.found.placed[at] = true
	w.found.outputs[at] = true

	for _, d := range list {
		mode := sendNamed
		if resultName.MatchString(d.Name()) {
			mode = sendResults
		}
		if err := w.entry(dir, join(at, d.Name()), d, mode, r); err != nil {
			return err
		}
	}
	return nil
}

// admitOutput reports whether an output directory is sent although the command does not name it, and if so adds it to
// the total of such directories. It must be small. It must also contain no code, because a site wrote its files, and a
// test runner or build tool at another site would find them.
func (w *walker) admitOutput(dir, at string, list []fs.DirEntry, r *rules) bool {
	hasModes := hasModes(filepath.Join(dir, "report.json"))

	// Any error of visit refuses the directory.
	total := w.outputs
	visit := func(file string, d fs.DirEntry, err error) error {
		w.examined++
		if err != nil {
			return err
		}
		name := at + filepath.ToSlash(file[len(dir):])
		if r.excluded(name, d.IsDir()) {
			return skipEntry(d)
		}
		if strings.Count(name, "/") > maxOutputDepth {
			return fs.ErrInvalid
		}
		if d.IsDir() {
			return nil
		}

		info, err := d.Info()
		if err != nil {
			return err
		}
		if isCode(info, hasModes) {
			return fs.ErrInvalid
		}

		total.add(info.Size())
		isTooLarge := total.files > maxOutputFiles || total.bytes > maxEarlierBytes
		if isTooLarge || w.examined > maxExamined {
			return fs.ErrInvalid
		}
		return nil
	}

	for _, d := range list {
		if resultName.MatchString(d.Name()) && filepath.WalkDir(filepath.Join(dir, d.Name()), visit) != nil {
			return false
		}
	}
	w.outputs = total
	return true
}

// hasModes reports whether a file that Zorilla has written is not executable. On some file systems every file is.
func hasModes(own string) bool {
	info, err := os.Stat(own)
	return err == nil && info.Mode()&0o111 == 0
}

// isCode reports whether a file is a script or a program. The second argument is the result of [hasModes].
func isCode(info fs.FileInfo, hasModes bool) bool {
	isExecutable := hasModes && info.Mode().IsRegular() && info.Mode()&0o111 != 0
	return isExecutable || IsSource(info.Name())
}

// relativePath matches the start of a relative path at the beginning of a text or after a quote. It captures that
// path and a space after it, which marks the first word of a message.
var relativePath = lazyregexp.New(`(?:^|['"])([\w.+-][\w./+-]*)( ?)`)

// AddResults sends the results that text names by a path which the program completes, as in sweep/task-$i or
// glob('sweep/*'). It sends the part of the path that exists, if that is in an output directory.
func (a *Args) AddResults(text string) {
	for _, m := range relativePath.FindAllStringSubmatch(text, maxPathsInText) {
		name := m[1]
		startsMessage := m[2] != ""
		first, _, _ := strings.Cut(name, "/")
		file, portable := a.absolute(name)
		mayExist := first == "." || first == ".." || a.existsLocally(first)
		if !portable || !mayExist || startsMessage {
			continue
		}

		for !exists(file) && file != a.loc.Root {
			file = filepath.Dir(file)
		}
		passesLink := Real(file) != file
		if passesLink || a.local.isRestricted(file) {
			continue
		}

		if a.isInResults(file) {
			a.files.send(file, named)
		}
	}
}

// isInResults reports whether a file below Root is a directory of results, or is in the output directory of a run. A
// file that is merely in zorilla-runs does not count.
func (a *Args) isInResults(file string) bool {
	for dir := file; dir != a.loc.Root; dir = filepath.Dir(dir) {
		if dir != file && IsRuns(dir) {
			continue
		}
		if IsResults(dir) {
			return true
		}
	}
	return false
}

// maxPathsInText limits the work of [Args.AddResults].
const maxPathsInText = 1000

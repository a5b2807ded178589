package project

import (
	"fmt"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/shortlist"
	"github.com/zorilla-grid/zorilla/launcher/format"
)

// String describes the files that are sent with the program, and why no more are sent. It returns "" if
// there are none.
func (p *Project) String() string {
	var what []string
	switch {
	case !p.Files.sendsRoot(): // no file of the project is sent
	case !p.Files.needsRoot():
		what = append(what, "the results of earlier runs")
	case p.Files.namedOnly:
		for _, n := range slices.Sorted(maps.Keys(p.Files.named)) {
			if n != p.App {
				what = append(what, format.Shown(n))
			}
		}
	default:
		what = append(what, describeDir(p.workDir, p.Root))
	}
	var outside []string
	for _, o := range p.Files.distinctPlaces() {
		if 1<<o.kind&withContent != 0 && o.at != p.App && !in(p.Root, o.src) {
			outside = append(outside, o.src)
		}
	}
	if len(what)+len(outside) == 0 {
		return ""
	}

	// Files from outside the project are never summed up as "and N more".
	if len(what) > maxNamed {
		what = append(what[:maxNamed], fmt.Sprintf("%d more in the current directory", len(what)-maxNamed))
	}
	what = append(what, describeFiles(p.workDir, outside)...)

	text := fmt.Sprintf("sending %s: %s", shortlist.Of(what, len(what)), p.Contents.tally.amount)
	if p.note != "" {
		text += " (" + p.note + ")"
	}
	return text
}

// maxNamed is the number of files in the project, and of those outside it, that [Project.String] names one by one.
const maxNamed = 3

// DescribeFiles names files, which have absolute paths, in a phrase of limited length. Cwd is the user's current directory.
func DescribeFiles(cwd string, files []string) string {
	names := describeFiles(cwd, files)
	return shortlist.Of(names, len(names))
}

// describeFiles names files for a user whose current directory is cwd. If there are many, it groups them by the
// directories that contain them, starting with the deepest ones.
func describeFiles(cwd string, files []string) (names []string) {
	depth := func(file string) int { return strings.Count(file, string(filepath.Separator)) }
	groups := make(map[string][]string)
	deepest := 0
	for _, file := range files {
		deepest = max(deepest, depth(file))
		groups[file] = []string{file}
	}

	for ; len(groups) > maxNamed && deepest > 1; deepest-- {
		for _, key := range slices.Sorted(maps.Keys(groups)) {
			dir := filepath.Dir(key)
			if depth(key) != deepest {
				continue
			}

			// A directory such as the home directory says little about its files.
			isOneOfMany := len(groups[key]) == 1 && len(files) > maxListed
			if isOneOfMany || len(groups) > maxListed || !isShared(dir) {
				groups[dir] = append(groups[dir], groups[key]...)
				delete(groups, key)
			}
		}
	}

	for _, key := range slices.Sorted(maps.Keys(groups)) {
		list := groups[key]
		dir := list[0]
		for slices.ContainsFunc(list, func(file string) bool { return !in(dir, file) }) {
			dir = filepath.Dir(dir)
		}
		if len(list) == 1 {
			names = append(names, Shown(cwd, dir))
		} else {
			names = append(names, fmt.Sprintf("%d files in %s", len(list), Shown(cwd, dir)))
		}
	}
	return names
}

// describeDir names dir in a message for a user whose current directory is cwd.
func describeDir(cwd, dir string) string {
	name := Shown(cwd, dir)
	if name == "." {
		return "the current directory"
	}
	if in(dir, cwd) { // ".." would not say which directory it is
		name = shownAbsolute(dir)
	}
	return "the directory " + name
}

// Shown formats the path of file for a user whose current directory is dir.
func Shown(dir, file string) string {
	if rel, err := filepath.Rel(dir, file); err == nil && (filepath.IsLocal(rel) || strings.Count(rel, "..") <= 2) {
		return format.Shown(rel)
	}
	return shownAbsolute(file)
}

// shownAbsolute formats an absolute path, with ~ for the home directory.
func shownAbsolute(file string) string {
	if h := home(); h != "" && in(h, file) && file != h {
		return format.Shown("~/" + slashed(h, file))
	}
	return format.Shown(file)
}

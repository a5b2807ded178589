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
	case !p.Files.sendsRoot():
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
	for _, o := range p.Files.distinctPlaces() {
		if (o.kind == named || o.kind == linked) && o.at != p.App {
			what = append(what, Shown(p.workDir, o.src))
		}
	}
	if len(what) == 0 {
		return ""
	}

	text := fmt.Sprintf("sending %s: %s", shortlist.Of(what, 3), p.Contents.tally.amount)
	if p.note != "" {
		text += " (" + p.note + ")"
	}
	return text
}

// describeDir names dir in a message for a user whose current directory is cwd.
func describeDir(cwd, dir string) string {
	name := Shown(cwd, dir)
	if name == "." {
		return "the current directory"
	}
	return "the directory " + name
}

// Shown formats the path of file for a user whose current directory is dir.
func Shown(dir, file string) string {
	if rel, err := filepath.Rel(dir, file); err == nil && (filepath.IsLocal(rel) || strings.Count(rel, "..") <= 2) {
		return format.Shown(rel)
	}
	if h := home(); h != "" && in(h, file) && file != h {
		return format.Shown("~/" + slashed(h, file))
	}
	return format.Shown(file)
}

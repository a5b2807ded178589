package project

import (
	"cmp"
	"fmt"
	"io/fs"
	"maps"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/words"
	"github.com/zorilla-grid/zorilla/staging"
)

// String says what goes along with the program, and why not more; empty: nothing.
func (p *Project) String() string {
	var what []string
	switch {
	case !p.goes():
	case p.few:
		for _, n := range slices.Sorted(maps.Keys(p.named)) {
			if n != p.App {
				what = append(what, words.Shown(n))
			}
		}
	default:
		what = append(what, Shown(p.typedIn, p.Root))
	}
	for _, o := range p.places {
		if !o.out && o.at != p.App {
			what = append(what, Shown(p.typedIn, o.src))
		}
	}
	if len(what) == 0 {
		return ""
	}
	if n := len(what) - 3; n > 0 {
		what = append(what[:3], fmt.Sprintf("%d more", n))
	}
	text := fmt.Sprintf("takes %s along: %s", strings.Join(what, ", "), p.tally.amount)
	if p.note != "" {
		text += " (" + p.note + ")"
	}
	return text
}

// A program seldom misses less than this, or what is kept to save time.
const (
	leastLeft = 1_000_000
	maxLooked = 20_000 // files that are looked at, to say how large something is
)

var caches = []string{"node_modules", ".mypy_cache", ".pytest_cache", ".ruff_cache", ".ipynb_checkpoints", ".tox", ".nox", ".cache", "build", "dist", "target"}

// Left says what stays that a program may want, with the flag that takes it; empty: nothing.
func (p *Project) Left() string {
	type entry struct {
		at string
		amount
	}
	var list []entry
	looked := 0
	for _, at := range p.left {
		e := entry{at: at}
		filepath.WalkDir(filepath.Join(p.Root, filepath.FromSlash(at)), func(_ string, d fs.DirEntry, err error) error { //nolint:errcheck // what cannot be read is not counted
			if looked++; looked > maxLooked {
				return fs.SkipAll
			}
			if err == nil && !d.IsDir() {
				if info, err := d.Info(); err == nil {
					e.add(info.Size())
				}
			}
			return nil
		})
		if e.bytes >= leastLeft && !slices.Contains(caches, filepath.Base(at)) {
			list = append(list, e)
		}
	}
	slices.SortFunc(list, func(a, b entry) int { return cmp.Or(cmp.Compare(b.bytes, a.bytes), cmp.Compare(a.at, b.at)) })
	var text []string
	for _, e := range list[:min(2, len(list))] {
		text = append(text, fmt.Sprintf("%s (%s)", p.shown(e.at), size(e.bytes)))
	}
	if n := len(list) - len(text); n > 0 {
		text = append(text, fmt.Sprintf("%d more", n))
	}
	var out []string
	if len(text) > 0 {
		out = append(out, fmt.Sprintf("left out: %s; --input %s takes it", strings.Join(text, ", "), p.shown(list[0].at)))
	}
	if n := len(p.unread); n > 0 {
		out = append(out, fmt.Sprintf("%d %s cannot be read, such as %s", n, words.Plural(n, "file"), p.shown(p.unread[0])))
	}
	return strings.Join(out, "; ")
}

// Stayed reports whether a file that is here did not go along, though its directory did; name is
// seen from where the command is run.
func (p *Project) Stayed(name string) bool {
	file, err := located(filepath.Join(p.start, name))
	if err != nil || !in(p.Root, file) || !exists(file) {
		return false
	}
	at := slashed(p.Root, file)
	if at == p.App || at == "" {
		return false
	}
	for up := at; up != ""; up = parent(up) {
		if p.given[up] {
			return false
		}
		if p.goes() && p.part(up) != staging.Whole {
			return true
		}
	}
	return !p.goes()
}

// shown is a path below Root as the user would type it.
func (p *Project) shown(at string) string {
	return Shown(p.typedIn, filepath.Join(p.Root, filepath.FromSlash(at)))
}

// Shown is a path for people who are in a directory.
func Shown(dir, file string) string {
	if rel, err := filepath.Rel(dir, file); err == nil && (filepath.IsLocal(rel) || strings.Count(rel, "..") <= 2) {
		return words.Shown(rel)
	}
	if h := home(); h != "" && in(h, file) && file != h {
		return words.Shown("~/" + slashed(h, file))
	}
	return words.Shown(file)
}

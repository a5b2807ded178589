package winpath

import (
	"path"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// A disk finds files as Windows does, whatever the case of their names.
type disk struct {
	dir      string // the command's directory
	list     func(dir string) ([]string, bool)
	listings map[string]listing
}

// A listing maps the names in a directory, and their lower-case forms, to the names. It is nil if there is no such
// directory.
type listing map[string]string

func newDisk(dir string, list func(string) ([]string, bool)) *disk {
	return &disk{dir: dir, list: list, listings: make(map[string]listing)}
}

// listing returns the listing of a directory, as it was at the first call.
func (d *disk) listing(dir string) listing {
	names, ok := d.listings[dir]
	if ok {
		return names
	}

	if list, ok := d.list(dir); ok {
		names = make(listing)
		for _, name := range list {
			names[strings.ToLower(name)] = name
		}
		for _, name := range list { // a directory may be case-sensitive
			names[name] = name
		}
	}
	d.listings[dir] = names
	return names
}

// A location is a path, divided into the part that exists and the rest.
type location struct {
	root      string // such as "C:/", "//host/share/" or "~/"; empty for a relative path
	reachable bool   // the root exists
	existing  []string
	missing   []string
	isDir     bool   // the path ends in a separator
	dirs      int    // the number of directories in existing that are given by name
	last      string // the absolute path of the part that exists
}

func (l location) String() string {
	text := l.root + strings.Join(slices.Concat(l.existing, l.missing), "/")
	if l.isDir && !strings.HasSuffix(text, "/") {
		text += "/"
	}
	return text
}

// absoluteRoot matches the drive or the network share at the start of an absolute path with slashes.
var absoluteRoot = lazyregexp.New(`^([A-Za-z]:/|//\w[\w.$-]+/\w[\w.$ -]*(/|$))`)

// extendedPrefix removes the prefixes with which programs bypass the limit on the length of a path.
var extendedPrefix = strings.NewReplacer(`\\?\UNC\`, `\\`, `\\?\`, ``)

// find looks a path up. The result ok is false for a text that is certainly not a local path, such as a path at a site.
func (d *disk) find(text string) (l location, ok bool) {
	if text == "" || text[0] == '/' || strings.HasSuffix(text, `\.`) {
		return l, false
	}

	name := Slashed(extendedPrefix.Replace(text))
	l.last = d.dir
	switch root := absoluteRoot.FindString(name); {
	case root != "":
		l.root = strings.ToUpper(root[:1]) + strings.TrimSuffix(root[1:], "/") + "/"
		l.last = l.root
		name = name[len(root):]
	case strings.HasPrefix(name, "/"): // the path starts at the top of the current drive
		l.root = strings.TrimSuffix(absoluteRoot.FindString(d.dir), "/") + "/"
		l.last = l.root
		name = name[1:]
		if first, _, _ := strings.Cut(name, "/"); d.listing(l.root)[strings.ToLower(first)] == "" {
			return l, false
		}
	case strings.HasPrefix(text, `~\`):
		return location{root: "~/", reachable: true, missing: strings.Split(name[len("~/"):], "/"), dirs: 1}, true
	}
	l.reachable = d.listing(l.last) != nil

	name, l.isDir = strings.CutSuffix(name, "/")
	if name != "" {
		l.missing = strings.Split(name, "/")
	}
	for len(l.missing) > 0 && d.step(&l) {
		l.missing = l.missing[1:]
	}
	return l, l.reachable || len(l.missing) > 0
}

// step adds the first missing name of a location to its existing part, and reports whether that name exists.
func (d *disk) step(l *location) bool {
	name := l.missing[0]
	mustBeDir := len(l.missing) > 1 || l.isDir
	switch names := d.listing(l.last); {
	case name == "" && l.dirs > 0: // the user has doubled the backslashes
		return true
	case name == "." || name == "..":
		mustBeDir = false
	case names[name] != "":
		name = names[name]
	case names[strings.ToLower(name)] != "":
		name = names[strings.ToLower(name)]
	default:
		return false
	}

	file := strings.TrimSuffix(l.last, "/") + "/" + name
	if mustBeDir {
		if d.listing(file) == nil {
			return false
		}
		l.dirs++
	}
	l.existing = append(l.existing, name)
	l.last = file
	return true
}

// matchesFile reports whether the missing part of a location is a pattern that matches a file.
func (d *disk) matchesFile(l location) bool {
	if len(l.missing) != 1 || !strings.ContainsAny(l.missing[0], "*?[") {
		return false
	}
	for name := range d.listing(l.last) {
		if ok, _ := path.Match(l.missing[0], name); ok { // a malformed pattern matches nothing
			return true
		}
	}
	return false
}

package project

import (
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/staging"
)

// outside is the directory in a worker's directory that holds the files from outside Root.
const outside = "outside"

// A place is a file or directory outside Root that also exists on a worker.
type place struct {
	src  string // the local path
	at   string // the path in a worker's directory
	kind placeKind
}

type placeKind int

const (
	named   placeKind = iota // an existing file or directory that the command names
	linked                   // the target of a symbolic link; it is sent without its private files
	created                  // a path in the command that does not exist yet, although its directory does
	passed                   // a directory that a path passes through; it is sent without content
)

// at returns the path that a local file has in a worker's directory.
func (s *Selection) at(file string) string {
	if in(s.loc.Root, file) {
		return slashed(s.loc.Root, file)
	}
	volume := filepath.VolumeName(file)
	return path.Join(s.outside(), filepath.ToSlash(strings.TrimSuffix(volume, ":")+file[len(volume):]))
}

// outside returns the name of the directory for files from outside Root. It picks a name that the project
// does not use.
func (s *Selection) outside() string {
	top := outside
	for n := 2; s.local.hasEntry(s.loc.Root, top); n++ {
		top = outside + "-" + strconv.Itoa(n)
	}
	return top
}

// place adds a file or directory outside Root, unless it has been added before.
func (s *Selection) place(file string, kind placeKind) {
	if s.local.untrusted.Leaves(file) { // possible only if Root is a part of the untrusted project
		s.withheld = append(s.withheld, Real(file))
		return
	}
	kinds := s.placeOf[file]
	if kinds&(1<<kind) == 0 {
		s.placeOf[file] = kinds | 1<<kind
		s.places = append(s.places, place{src: file, at: s.at(file), kind: kind})
	}
}

// placed returns file, or its nearest parent, if that is a path outside Root that is sent with its
// content. Otherwise it returns "".
func (s *Selection) placed(file string) string {
	for ; file != filepath.Dir(file); file = filepath.Dir(file) {
		if s.placeOf[file]&(1<<named|1<<linked) != 0 {
			return file
		}
	}
	return ""
}

// distinctPlaces returns the files and directories outside Root that are sent, except those that are sent
// as part of another one.
func (s *Selection) distinctPlaces() (list []place) {
	for _, o := range s.places {
		if o.kind != named && s.placeOf[o.src]&(1<<named) != 0 {
			continue
		}

		dir := s.placed(filepath.Dir(o.src))
		if dir == "" {
			list = append(list, o)
			continue
		}

		// A linked directory is sent without its private files, so a named file in it is sent separately.
		// That is impossible below a link in that directory, because the link is also a link on the
		// worker.
		isPlain := Real(o.src) == filepath.Join(Real(dir), slashed(dir, o.src))
		if o.kind == named && s.placeOf[dir]&(1<<named) == 0 && isPlain {
			list = append(list, o)
		}
	}
	return list
}

// placeInputs returns the staging inputs for the files and directories outside Root.
func (s *Selection) placeInputs() (list []staging.Input) {
	empty := make(map[string]bool)
	for _, o := range s.distinctPlaces() {
		input := staging.Input{Src: o.src, Dst: o.at}
		switch o.kind {
		case linked:
			input.Part = func(at string) staging.Part {
				if isSendable(filepath.Join(o.src, filepath.FromSlash(at))) {
					return staging.Whole
				}
				return staging.None
			}
		case created:
			input.Src, input.Dst = filepath.Dir(o.src), path.Dir(o.at)
			fallthrough
		case passed:
			if empty[input.Dst] {
				continue
			}
			empty[input.Dst] = true
			input.Part = func(string) staging.Part { return staging.None }
		}

		list = append(list, input)
	}
	return list
}

// containsCreated reports whether the command names a new file in a directory outside Root.
func (s *Selection) containsCreated(dir string) bool {
	return slices.ContainsFunc(s.places, func(o place) bool { return o.kind == created && filepath.Dir(o.src) == dir })
}

package project

import (
	"maps"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/internal/command"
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

	listed    // a directory that a part of an argument names; it is sent without its private files
	receiving // a directory in which the command names files that are not looked up; it is sent without content
)

// withContent is the bit set of the kinds of places that are sent with their content.
const withContent = 1<<named | 1<<linked | 1<<listed

// isInCommand reports whether the command names a place of this kind.
func (k placeKind) isInCommand() bool { return k != linked && k != passed }

// isFiltered reports whether a place of this kind is sent without its private files.
func (k placeKind) isFiltered() bool { return k == linked || k == listed }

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

// place adds a file or directory outside Root, unless it has been added before. It reports whether that is allowed.
func (s *Selection) place(file string, kind placeKind) bool {
	// Admitting a typed directory would admit its files, which a place without content does not need.
	isTypedDir := s.typed && (kind == receiving || kind == passed) && !s.local.untrusted.Leaves(file)
	if !isTypedDir && !s.admit(file, kind) {
		return false
	}
	s.addPlace(file, kind)
	return true
}

// addPlace is [Selection.place] for a file that has been admitted.
func (s *Selection) addPlace(file string, kind placeKind) {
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
		if s.placeOf[file]&withContent != 0 {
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

// placeInputs returns the staging inputs for the files and directories outside Root. SecretsIn has the results of
// [Secrets.LeftIn] for them.
func (s *Selection) placeInputs(secretsIn map[string][]string) (list []staging.Input) {
	empty := make(map[string]bool)
	for _, o := range s.distinctPlaces() {
		input := staging.Input{Src: o.src, Dst: o.at}
		switch o.kind {
		case named:
			if secrets := secretsIn[o.src]; len(secrets) > 0 {
				input.Part = Without(o.src, secrets)
			}
		case linked, listed:
			input.Part = func(at string) staging.Part {
				if isSendable(filepath.Join(o.src, filepath.FromSlash(at))) {
					return staging.Whole
				}
				return staging.None
			}
		case created:
			input.Src = filepath.Dir(o.src)
			input.Dst = path.Dir(o.at)
			fallthrough
		case passed, receiving:
			if empty[input.Dst] {
				continue
			}
			empty[input.Dst] = true
			input.Part = func(string) staging.Part { return staging.None }
		}

		list = append(list, input)
	}

	for _, at := range slices.Sorted(maps.Keys(s.aliases)) {
		list = append(list, staging.Input{Src: s.aliases[at], Dst: at, LinkTo: s.at(s.aliases[at])})
	}
	return list
}

// Unify gives one place to an input from outside Root whose files the command names too. The input moves from its path
// dst in a worker's directory to the path that the command uses, which Unify returns. Dst becomes a link to it. An
// input stays at dst if the command does not name it, or if dst has other files too. Others lists the paths of the other
// inputs. Call Unify after all arguments have been registered.
func (s *Selection) Unify(src, dst string, others []string) string {
	if strings.HasSuffix(dst, "/") {
		dst += filepath.Base(src)
	}
	overlaps := func(other string) bool {
		other = path.Clean(other)
		return strings.HasPrefix(other+"/", dst+"/") || strings.HasPrefix(dst, other+"/")
	}

	real := Real(src)
	isTaken := !filepath.IsLocal(dst) || exists(s.loc.localPath(dst)) || slices.ContainsFunc(others, overlaps)
	if in(s.loc.Root, real) || in(real, s.loc.Root) || isTaken {
		return dst
	}

	file := s.spellingOf(src)
	if file == "" || s.at(file) == dst {
		return dst
	}
	at := s.at(file)
	s.aliases[dst] = file
	s.common[at] = true
	return at
}

// spellingOf returns the path by which the command names src, a file in it, or a directory above it. It returns "" if
// the command names none of those.
func (s *Selection) spellingOf(src string) string {
	files := slices.Sorted(maps.Values(s.perTask))
	for _, o := range s.places {
		if o.kind == named && in(o.src, src) {
			return src
		}
		if o.kind.isInCommand() {
			files = append(files, o.src)
		}
	}

	real := Real(src)
	seen := make(map[string]bool)
	for _, file := range files {
		for ; !seen[file] && !in(s.loc.Root, file); file = filepath.Dir(file) {
			seen[file] = true
			if Real(file) == real {
				return file
			}
		}
	}
	return ""
}

// containsCreated reports whether the command names a new file in a directory outside Root.
func (s *Selection) containsCreated(dir string) bool {
	return slices.ContainsFunc(s.places, func(o place) bool { return o.kind == created && filepath.Dir(o.src) == dir })
}

// ToolDir returns the directory that holds a program from outside the project, and so probably the files that the
// program needs. It returns "" if that directory is sent already, or is not a directory of one tool.
func (p *Project) ToolDir(program string) string {
	file, _ := p.Args.absolute(program)
	if file == "" || in(p.Root, file) || p.Files.placeOf[file]&(1<<named) == 0 {
		return ""
	}

	isOfTool := func(dir string) bool { return !in(dir, p.Root) && (!isShared(dir) || in("/opt", filepath.Dir(dir))) }
	dir := filepath.Dir(file)
	up := filepath.Dir(dir)
	isApplication := command.ApplicationJars(file) != nil && !strings.HasPrefix(filepath.Base(up), ".") // even below a hidden directory
	if filepath.Base(dir) == "bin" && isOfTool(up) && (isApplication || !p.local.isRestricted(up)) {
		dir = up
	}
	if !isOfTool(dir) || p.Files.isInput(dir) || p.Files.placed(dir) != "" {
		return ""
	}
	return dir
}

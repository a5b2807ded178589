package project

import (
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// A Layout maps the files in a worker's directory to paths on this machine.
type Layout struct {
	Root    string            // local path that corresponds to the worker's directory
	Outside string            // subdirectory for files from outside Root; empty if there is none
	Places  map[string]string // local paths of named files outside Root, keyed by path on the worker
	// Limit is the directory of an untrusted project. Files outside it have a local path only through Places.
	Limit string `json:",omitempty"`
}

// A Place pairs a path in a worker's directory (At) with the corresponding local path (Path).
type Place struct{ At, Path string }

// Layout returns the project's layout. Call it after all arguments have been registered.
func (s *Selection) Layout() Layout {
	l := Layout{Root: s.loc.Root, Places: make(map[string]string), Limit: s.local.untrusted.Dir}
	for _, file := range s.perTask {
		if !in(s.loc.Root, file) {
			l.Outside = s.outside()
		}
	}

	for _, o := range s.places {
		l.Outside = s.outside()
		// Record only paths that the command names. A site must not write outside the project merely
		// because a link leads there.
		if o.kind.isInCommand() {
			l.Places[o.at] = Real(o.src)
		}
	}

	for at := range s.named {
		to := Real(s.loc.localPath(at))
		isLinkOut := !in(s.loc.Root, to) && !s.onlyPassed(at) // the command names a link that leads out of Root
		if isLinkOut && !isShared(to) && s.local.mayFollow(to) {
			l.Places[at] = to
			l.Places[s.at(to)] = to
		}
	}
	return l
}

// LocalPath returns the local path for a name in a worker's directory, and a base directory that this path
// must not escape. Both are empty if the name has no local equivalent. Own locates the task's own files that
// are outside the project.
func (l Layout) LocalPath(name string, own []Place) (base, file string) {
	for at := name; at != ""; at = parent(at) {
		to, ok := l.Places[at]
		if i := slices.IndexFunc(own, func(o Place) bool { return o.At == at }); i >= 0 {
			to = own[i].Path
			ok = true
		}
		switch {
		case ok && at == name:
			return filepath.Dir(to), to
		case ok:
			return to, filepath.Join(to, filepath.FromSlash(name[len(at):]))
		}
	}

	top, _, _ := strings.Cut(name, "/")
	if top != l.Outside && !slices.ContainsFunc(own, func(o Place) bool { return parent(o.At) == top }) {
		file = filepath.Join(l.Root, filepath.FromSlash(name))
		switch {
		case l.Limit == "" || in(l.Limit, l.Root):
			return l.Root, file
		case in(l.Limit, file): // a job script has moved Root up
			return l.Limit, file
		}
		return "", ""
	}
	if parent(name) == "" {
		return "", ""
	}

	// Programs derive the names of output files from their arguments: x.bam.bai, x.log, prefix_1.csv.
	var best Place
	try := func(o Place) {
		stem := strings.TrimSuffix(o.At, path.Ext(o.At))
		isDerived := len(stem) > len(parent(o.At))+1 && strings.HasPrefix(name, stem)
		isBetter := len(o.At) > len(best.At) || (len(o.At) == len(best.At) && o.At < best.At)
		if isDerived && isBetter {
			best = o
		}
	}
	for _, o := range own {
		try(o)
	}
	for at, to := range l.Places {
		try(Place{at, to})
	}

	if best.At == "" {
		return "", ""
	}
	base = filepath.Dir(best.Path)
	return base, filepath.Join(base, filepath.FromSlash(name[len(parent(best.At)):]))
}

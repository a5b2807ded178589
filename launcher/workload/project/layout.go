package project

import (
	"path"
	"path/filepath"
	"strings"
)

// A Layout says which path of this machine a file in a worker's directory stands for.
type Layout struct {
	Root    string            // what the directory itself stands for
	Outside string            // the directory in it for what lies elsewhere; empty: there is none
	Places  map[string]string // what the command names elsewhere: paths here, by those there
}

// A Place is a path in a worker's directory, and the one here that it stands for.
type Place struct{ At, Path string }

// Layout is to be called when all words are known.
func (p *Project) Layout() Layout {
	l := Layout{Root: p.Root, Places: make(map[string]string)}
	for _, file := range p.apart {
		if !in(p.Root, file) {
			l.Outside = p.outside()
		}
	}
	for _, o := range p.places {
		l.Outside = p.outside()
		// A link alone does not allow a site to write outside the project.
		if o.kind == named || o.kind == created {
			l.Places[o.at] = Real(o.src)
		}
	}
	for at := range p.named {
		to := Real(filepath.Join(p.Root, filepath.FromSlash(at)))
		if !in(p.Root, to) && !isShared(to) && !p.onlyPassed(at) { // the command names a link to it
			l.Places[at], l.Places[p.at(to)] = to, to
		}
	}
	return l
}

// Here returns the path that a name in a worker's directory stands for, and a directory that this
// must not lead out of; nothing when it has no place here. Own is the place of a task's own file,
// if that lies outside the project.
func (l Layout) Here(name string, own Place) (base, file string) {
	for at := name; at != ""; at = parent(at) {
		to, ok := l.Places[at]
		if at == own.At {
			to, ok = own.Path, true
		}
		switch {
		case ok && at == name:
			return filepath.Dir(to), to
		case ok:
			return to, filepath.Join(to, filepath.FromSlash(name[len(at):]))
		}
	}
	if top, _, _ := strings.Cut(name, "/"); top != l.Outside && top != parent(own.At) {
		return l.Root, filepath.Join(l.Root, filepath.FromSlash(name))
	}
	if parent(name) == "" {
		return "", ""
	}
	// Programs name files after those that they are given: x.bam.bai, x.log, prefix_1.csv.
	var best Place
	try := func(o Place) {
		stem := strings.TrimSuffix(o.At, path.Ext(o.At))
		if len(stem) > len(parent(o.At))+1 && strings.HasPrefix(name, stem) && (len(o.At) > len(best.At) || len(o.At) == len(best.At) && o.At < best.At) {
			best = o
		}
	}
	try(own)
	for at, to := range l.Places {
		try(Place{at, to})
	}
	if best.At == "" {
		return "", ""
	}
	base = filepath.Dir(best.Path)
	return base, filepath.Join(base, filepath.FromSlash(name[len(parent(best.At)):]))
}

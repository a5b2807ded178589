package project

import (
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// outside is the directory of a worker's that holds what lies elsewhere here.
const outside = "outside"

// Word notes what a word of the command names, and returns it as the worker gets it.
func (p *Project) Word(word string) string {
	if to, ok := p.path(word); ok {
		return to
	}
	if key, value, ok := strings.Cut(word, "="); ok {
		if to, ok := p.path(value); ok {
			return key + "=" + to
		}
	}
	return word
}

// path is Word for what may be a path; ok tells that it is one.
func (p *Project) path(word string) (to string, ok bool) {
	if word == "" || len(word) > wire.MaxPath || strings.ContainsAny(word, "\x00\n") || strings.Contains(word, "://") {
		return "", false
	}
	file := word
	if rest, ok := strings.CutPrefix(word, "~/"); ok && home() != "" {
		file = filepath.Join(home(), rest)
	}
	fixed := filepath.IsAbs(file)
	if !fixed {
		file = filepath.Join(p.start, file)
	}
	file = filepath.Clean(file)
	_, err := os.Stat(file)
	isHere := err == nil
	if !isHere && p.pattern(file) {
		return word, true
	}
	if !isHere {
		if fixed && isElsewhere(file) {
			if !slices.Contains(p.far, file) {
				p.far = append(p.far, file)
			}
			return word, true
		}
		// What is to be made has a directory already; a plain word is no path.
		info, err := os.Stat(filepath.Dir(file))
		if err != nil || !info.IsDir() || !strings.ContainsRune(filepath.ToSlash(word), '/') {
			return "", false
		}
	}
	file = filepath.Join(Real(filepath.Dir(file)), filepath.Base(file))
	if in(p.Root, file) {
		at := slashed(p.Root, file)
		switch {
		case p.few && at == "": // a home directory does not go, whoever names it
			return word, true
		case p.given[at]:
		case isHere:
			p.name(at)
		case parent(at) != p.Dir:
			p.name(parent(at))
		}
		if fixed {
			return mark(at), true
		}
		return word, true
	}
	if isSystem(file) || isShared(file) || !isHere && filepath.Dir(file) == "/" {
		return word, true
	}
	return mark(p.place(file, !isHere)), true
}

// pattern notes the files of the project that a pattern matches, as in a line for the shell.
func (p *Project) pattern(file string) bool {
	if !strings.ContainsAny(file, "*?[") || !in(p.Root, file) {
		return false
	}
	found, err := filepath.Glob(file)
	for _, f := range found {
		p.name(slashed(p.Root, f))
	}
	return err == nil && len(found) > 0
}

// name notes a path below Root that the command names.
func (p *Project) name(at string) {
	p.named[at] = true
	p.want(at)
}

// mark is a path in the worker's directory as an argument has it.
func mark(at string) string { return wire.DirMark + "/" + at }

// place finds a place for something from outside.
func (p *Project) place(file string, out bool) string {
	for _, o := range p.places {
		if in(o.src, file) {
			return path.Join(o.at, slashed(o.src, file))
		}
	}
	at := p.free(file)
	p.places = append(p.places, place{src: file, at: at, out: out})
	return at
}

// outside returns the directory for what lies elsewhere: one that the project does not have.
func (p *Project) outside() string {
	top := outside
	for n := 2; exists(filepath.Join(p.Root, top)); n++ {
		top = outside + "-" + strconv.Itoa(n)
	}
	return top
}

// free returns a place that nothing else has.
func (p *Project) free(file string) string {
	top := p.outside()
	at := path.Join(top, filepath.Base(file))
	for n := 2; p.taken(at); n++ {
		at = path.Join(top, strconv.Itoa(n), filepath.Base(file))
	}
	return at
}

func (p *Project) taken(at string) bool {
	for _, o := range p.places {
		if o.at == at || strings.HasPrefix(o.at, at+"/") {
			return true
		}
	}
	return false
}

// parent is the path of the directory that a path is in; empty for the top.
func parent(at string) string {
	if dir := path.Dir(at); dir != "." {
		return dir
	}
	return ""
}

package project

import (
	"os"
	"path"
	"path/filepath"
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
	if !isHere {
		if to, ok := p.pattern(word, file, fixed); ok {
			return to, true
		}
		if p.elsewhere(word) {
			return word, true
		}
		// What is to be made has a directory already; a plain word is no path.
		info, err := os.Stat(filepath.Dir(file))
		if err != nil || !info.IsDir() || !strings.ContainsRune(filepath.ToSlash(word), '/') {
			return "", false
		}
	}
	file = filepath.Join(Real(filepath.Dir(file)), filepath.Base(file))
	slash := word[len(strings.TrimSuffix(word, "/")):] // programs put names right behind it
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
			return mark(at) + slash, true
		}
		return word, true
	}
	if isSystem(file) || isShared(file) || !isHere && filepath.Dir(file) == "/" {
		return word, true
	}
	return mark(p.place(file, !isHere)) + slash, true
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
	at, ok := p.placed(file)
	if !ok {
		at = p.free(file)
		p.addPlace(place{src: file, at: at, out: out})
	}
	return at
}

// placed returns where a file is that goes along already, by itself or with a directory.
func (p *Project) placed(file string) (at string, ok bool) {
	for dir := file; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if at, ok := p.placeOf[dir]; ok {
			return path.Join(at, slashed(dir, file)), true
		}
	}
	return "", false
}

func (p *Project) addPlace(o place) {
	p.places = append(p.places, o)
	p.placeOf[o.src] = o.at
}

// outside returns the directory for what lies elsewhere: one that the project does not have.
func (p *Project) outside() string {
	top := outside
	for n := 2; exists(filepath.Join(p.Root, top)); n++ {
		top = outside + "-" + strconv.Itoa(n)
	}
	return top
}

// free takes a place that nothing else has: outside/NAME, or else outside/2/NAME and so on.
func (p *Project) free(file string) string {
	name := filepath.Base(file)
	p.names[name]++
	if n := p.names[name]; n > 1 || strings.Trim(name, "0123456789") == "" {
		return path.Join(p.outside(), strconv.Itoa(n), name)
	}
	return path.Join(p.outside(), name)
}

// parent is the path of the directory that a path is in; empty for the top.
func parent(at string) string {
	if dir := path.Dir(at); dir != "." {
		return dir
	}
	return ""
}

package project

import (
	"fmt"
	"os"
	"path"
	"path/filepath"
	"strings"

	"github.com/zorilla-grid/zorilla/staging"
)

// Options say which command is run from where.
type Options struct {
	Dir string // the directory that goes along; empty: the current one
	// Script says that the command is a script or an interpreter, which may need any file
	// of its directory.
	Script bool
	// Own are directories of zorilla itself, such as that of its state. They stay, also
	// where they lie in the project or will be made there.
	Own []string
}

// Project is what goes along with a command.
type Project struct {
	Root string // its content becomes that of each worker's directory; an absolute path
	Dir  string // where workers start: a path below Root, with slashes; empty: Root itself
	App  string // where the program is in a worker's directory; empty: it is the sites' own

	start   string // where the command is run
	typedIn string // where the user is
	script  bool
	own     []string
	few     bool              // only what the command names goes: Root holds more than one project
	note    string            // why Root is not what one would expect
	named   map[string]bool   // paths below Root that the command names
	wants   map[string]bool   // these, and others that go though they are ignored
	holds   map[string]bool   // the directories that these are in
	given   map[string]bool   // paths below Root that travel by themselves
	places  []place           // of what lies elsewhere
	placeOf map[string]string // where these are at a worker, by their paths here
	names   map[string]int    // how many of them have each name
	far     []string          // what may lie at a site
	alone   place             // of a program that goes without its directory

	all  bool   // see [Whole]
	thin string // see [Project.Thin]

	contents // set by Scan
}

// place is where something that lies outside of Root is in a worker's directory.
type place struct {
	src string
	at  string
	out bool // it is to be made there
}

// New finds the directory of a command.
func New(o Options) (*Project, error) {
	start, err := filepath.Abs(o.Dir)
	if err == nil {
		start, err = filepath.EvalSymlinks(start)
	}
	if err != nil {
		return nil, fmt.Errorf("directory of the command: %w", err)
	}
	if info, err := os.Stat(start); err != nil || !info.IsDir() {
		return nil, fmt.Errorf("%s is no directory", o.Dir)
	}
	o.Script = o.Script || o.Dir != "" // who names it wants it
	p := newProject(start, o.Script)
	p.own = o.Own
	if p.few = isShared(start); p.few {
		return p, nil
	}
	root := rootOf(start)
	if root == start {
		return p, nil
	}
	if isShared(root) {
		p.note = fmt.Sprintf("the directory alone, for %s, which it is a part of, holds more", Shown(start, root))
		return p, nil
	}
	whole := newProject(start, true)
	whole.own = o.Own
	whole.Root, whole.Dir = root, slashed(root, start)
	if err := whole.Scan(); err != nil {
		p.note = fmt.Sprintf("the directory alone, for %s, which it is a part of, is too large: %s", Shown(start, root), whole.tally.amount)
		return p, nil
	}
	whole.script = o.Script
	return whole, nil
}

func newProject(dir string, script bool) *Project {
	here, _ := os.Getwd()
	return &Project{Root: dir, typedIn: Real(here), start: dir, script: script, placeOf: make(map[string]string), names: make(map[string]int),
		named: make(map[string]bool), wants: make(map[string]bool), holds: make(map[string]bool), given: make(map[string]bool)}
}

// goes reports whether the directory goes along.
func (p *Project) goes() bool { return p.script && !p.few || len(p.named) > 0 }

// Program notes the program of the command: a file here, or empty for one of the sites'. It is
// to be called when all words are known.
func (p *Project) Program(file string) error {
	alone := !p.script && !p.goes()
	if alone {
		p.Root, p.Dir, p.note = p.start, "", ""
	}
	if file == "" {
		return nil
	}
	abs, err := located(file)
	if err != nil {
		return err
	}
	switch {
	case alone:
		p.App = filepath.Base(abs)
		p.alone = place{src: abs, at: p.App}
	case in(p.Root, abs):
		p.App = slashed(p.Root, abs)
		p.name(p.App)
	default:
		p.App = p.place(abs, false)
	}
	return nil
}

// Input returns where a file or directory that is given besides goes: to dst, seen from where
// workers start; without that, to where it lies here, or else there under its own name.
func (p *Project) Input(src, dst string) string {
	if strings.HasPrefix(dst, "/") || filepath.IsAbs(dst) {
		return dst // which is refused
	}
	if dst != "" {
		at := path.Join(p.Dir, dst)
		if strings.HasSuffix(dst, "/") {
			at += "/"
		}
		return at
	}
	abs, err := located(src)
	if err != nil {
		return dst
	}
	if in(p.Root, abs) {
		at := slashed(p.Root, abs)
		p.given[at] = at != ""
		return path.Join(".", at)
	}
	return path.Join(p.Dir, filepath.Base(abs))
}

// located returns the absolute path of a file, without links in its directory.
func located(file string) (string, error) {
	abs, err := filepath.Abs(file)
	if err != nil {
		return "", err
	}
	return filepath.Join(Real(filepath.Dir(abs)), filepath.Base(abs)), nil
}

// Inputs are the files that go along.
func (p *Project) Inputs() []staging.Input {
	var list []staging.Input
	if p.goes() {
		list = append(list, staging.Input{Src: p.Root, Dst: ".", Part: p.part})
	}
	if p.alone.src != "" {
		list = append(list, staging.Input{Src: p.alone.src, Dst: p.alone.at})
	}
	made := make(map[string]bool)
	for _, o := range p.places {
		switch {
		case o.out && made[path.Dir(o.at)]:
		case o.out: // the directory that it is to be in
			made[path.Dir(o.at)] = true
			list = append(list, staging.Input{Src: filepath.Dir(o.src), Dst: path.Dir(o.at), Part: func(string) staging.Part { return staging.None }})
		default:
			list = append(list, staging.Input{Src: o.src, Dst: o.at})
		}
	}
	return list
}

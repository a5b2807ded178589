package project

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/staging"
)

// rule says which rules hold in a directory.
type rule int

const (
	ruled rule = iota // what is ignored stays
	free              // it is ignored itself, and somebody has named it: all goes but what is private
	few               // only what is named goes
)

// contents is what is known of the files that go along.
type contents struct {
	*tally
	rules  *rules
	stays  map[string]staging.Part // what does not go, or not whole
	sparse map[string]bool         // directories of which only what is named goes
	left   []string                // what stays that a program may want
	unread []string                // what the system does not let us read
}

// Scan looks at what goes along, when all words are known.
func (p *Project) Scan() error {
	p.contents = contents{tally: newTally(), stays: make(map[string]staging.Part), sparse: make(map[string]bool)}
	err := p.scan()
	if !p.all && (err == nil || errors.Is(err, errMany)) {
		err = p.tally.check(p)
	}
	return err
}

func (p *Project) scan() error {
	if p.goes() {
		in := ruled
		if p.few {
			in = few
		} else if !p.all {
			for _, name := range tracked(p.Root) {
				p.want(name)
			}
		}
		p.leaveOwn()
		p.rules = rulesFor(p.Root, p.all)
		list, err := os.ReadDir(p.Root)
		if err != nil {
			return err
		}
		if err := p.walk(p.Root, "", list, in); err != nil {
			return err
		}
	}
	for _, o := range p.places {
		if !o.out {
			if err := p.tally.place(o.src, Shown(p.start, o.src)); err != nil {
				return err
			}
		}
	}
	return nil
}

// walk looks at what is in a directory, whose path below Root is at.
func (p *Project) walk(dir, at string, list []fs.DirEntry, in rule) error {
	if at != "" && in == ruled && (has(list, gitRules) || has(list, ownRules)) {
		p.rules.enter(dir, at)
	}
	if has(list, ownRules) {
		for _, name := range takenBack(dir, at) {
			p.want(name)
		}
	}
	p.sparse[at] = in == few
	for _, d := range list {
		if err := p.entry(dir, join(at, d.Name()), d, in); err != nil {
			return err
		}
	}
	return nil
}

// entry decides how much of an entry goes, and looks at what is in it.
func (p *Project) entry(dir, at string, d fs.DirEntry, in rule) error {
	if _, own := p.stays[at]; own {
		return nil
	}
	if p.given[at] { // it comes by itself
		p.stays[at] = staging.Empty
		return nil
	}
	path := filepath.Join(dir, d.Name())
	var list []fs.DirEntry
	if d.IsDir() {
		var err error
		if list, err = os.ReadDir(path); errors.Is(err, fs.ErrNotExist) {
			return nil
		} else if err != nil {
			p.cannot(at, staging.Empty)
			return nil
		}
	}
	stays := p.judge(dir, at, d, list, in)
	switch {
	case p.wants[at]:
		if in == few {
			in = ruled
		}
		if stays != staging.Whole && in == ruled && p.rules.ignored(at, d.IsDir()) {
			in = free
		}
	case stays == staging.Whole:
	case d.IsDir() && p.holds[at]: // something that goes
		in = few
	default:
		p.leave(at, d, stays)
		return nil
	}
	if d.IsDir() {
		return p.walk(path, at, list, in)
	}
	return p.file(path, at, d)
}

// judge says how much of an entry goes when nobody names it.
func (p *Project) judge(dir, at string, d fs.DirEntry, list []fs.DirEntry, in rule) staging.Part {
	switch {
	case in == few, at == p.thin, p.all && isOurs(at), isPrivate(dir, d), isEnvironment(list), d.Name() == "__pycache__":
		return staging.None
	case (d.IsDir() || d.Type()&fs.ModeSymlink != 0) && IsResults(filepath.Join(dir, d.Name())):
		return staging.None
	case in == ruled && p.rules.ignored(at, d.IsDir()):
		return staging.Empty
	}
	return staging.Whole
}

// leave notes what stays.
func (p *Project) leave(at string, d fs.DirEntry, part staging.Part) {
	p.stays[at] = part
	if part == staging.Empty || d.Name() == ".env" {
		p.left = append(p.left, at)
	}
}

// cannot notes what the system does not let us read.
func (p *Project) cannot(at string, part staging.Part) {
	p.stays[at] = part
	p.unread = append(p.unread, at)
}

// file takes a file.
func (p *Project) file(path, at string, d fs.DirEntry) error {
	info, err := d.Info()
	if err != nil {
		return nil // it is gone
	}
	switch {
	case info.Mode()&(fs.ModeSocket|fs.ModeNamedPipe|fs.ModeDevice|fs.ModeIrregular) != 0:
		p.stays[at] = staging.None // it has no content of its own
		return nil
	case info.Mode().IsRegular() && info.Mode().Perm()&0o444 != 0o444:
		f, err := os.Open(path)
		if err != nil {
			p.cannot(at, staging.None)
			return nil
		}
		f.Close()
	}
	return p.tally.file(at, info, p.named[at] || p.all)
}

// part says how much of an entry goes. What came after [Project.Scan] goes with its directory.
func (p *Project) part(at string) staging.Part {
	if part, ok := p.stays[at]; ok {
		return part
	}
	if p.sparse[parent(at)] && !p.wants[at] && !p.holds[at] || p.all && isOurs(at) {
		return staging.None
	}
	return staging.Whole
}

// want notes a path below Root that goes whatever the rules say.
func (p *Project) want(at string) {
	p.wants[at] = true
	p.hold(parent(at))
}

// hold notes a directory below Root that is there at a worker, if only empty.
func (p *Project) hold(dir string) {
	for ; dir != "" && !p.holds[dir]; dir = parent(dir) {
		p.holds[dir] = true
	}
}

// join adds a name to a path.
func join(at, name string) string {
	if at == "" {
		return name
	}
	return at + "/" + name
}

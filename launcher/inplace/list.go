package inplace

import (
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/project"
)

// A result is a file, link or directory that one or more tasks have left.
type result struct {
	path   string      // where it belongs; no directory on the way is a link
	base   string      // the project, or the directory of the path in the command, that it belongs to
	info   fs.FileInfo // of the first copy
	copies []source

	old    fs.FileInfo // what has its place now; nil: nothing
	equal  bool        // that has the same content
	edited bool        // that must stay
}

// A source is a result as one task left it.
type source struct {
	dir  string // such as "task-17"
	path string
}

var (
	sourceName = lazyregexp.New(`^(task|worker)-\d+$`)
	streamName = lazyregexp.New(`^std(out|err)(\.start-\d+)?$`)
)

// renamed are the files of a program that came home under another name, beside its output.
var renamed = map[string]string{"stdout.file": "stdout", "stderr.file": "stderr"}

// list returns the results that may be put in place, directories before what is in them.
func (p *putter) list() ([]*result, error) {
	dirs, err := os.ReadDir(p.Out)
	if err != nil {
		return nil, err
	}
	found := make(map[string]*result)
	for _, d := range dirs {
		if d.IsDir() && sourceName.MatchString(d.Name()) {
			if err := p.walk(d.Name(), found); err != nil {
				return nil, err
			}
		}
	}
	var list []*result
	stays := make(map[string]bool)
	for _, path := range slices.Sorted(maps.Keys(found)) {
		if f := found[path]; !stays[filepath.Dir(path)] && p.compare(f) {
			list = append(list, f)
		} else {
			stays[path] = true
		}
	}
	return list, nil
}

// walk adds what one task has left.
func (p *putter) walk(dir string, found map[string]*result) error {
	top := filepath.Join(p.Out, dir)
	return filepath.WalkDir(top, func(file string, d fs.DirEntry, err error) error {
		if err != nil || file == top {
			return err
		}
		var skip error
		if d.IsDir() {
			skip = fs.SkipDir
			p.walked = append(p.walked, file)
		}
		name := filepath.ToSlash(file[len(top)+1:])
		if streamName.MatchString(name) || plainName(d.Name()) == "__pycache__" {
			return skip
		}
		if was, ok := renamed[name]; ok && !d.IsDir() {
			name = was
		}
		base, path := p.Layout.Here(name, p.Own[dir])
		if path == "" {
			if !d.IsDir() {
				p.told.refuse(file, "the command names no place for it")
			}
			return nil
		}
		f := &result{base: base, path: filepath.Join(project.Real(filepath.Dir(path)), filepath.Base(path))}
		if d.IsDir() {
			f.path = project.Real(path)
		}
		if f.info, err = d.Info(); err != nil {
			return err
		}
		if why := p.guard.refuses(f, path, file); why != "" {
			p.told.refuse(file, why)
			return skip
		}
		if found[f.path] == nil {
			found[f.path] = f
		}
		f = found[f.path]
		f.copies = append(f.copies, source{dir, file})
		return nil
	})
}

// compare holds the copies of a result against each other and against what is here, and reports
// whether it goes in place.
func (p *putter) compare(f *result) bool {
	first := f.copies[0]
	if slices.ContainsFunc(f.copies[1:], func(c source) bool { return !equal(first.path, c.path) }) {
		p.told.differ(f)
		return false
	}
	old, err := os.Lstat(f.path)
	if err != nil {
		return true // writing tells what else may be wrong
	}
	f.old, f.equal, f.edited = old, equal(first.path, f.path), old.IsDir() || p.edited(f.path, old)
	done := p.Placed[f.path].Done
	switch {
	case f.equal:
	case f.info.IsDir():
		p.told.refuse(first.path, "a file here has the name of this directory")
		return false
	case done != "" && !slices.ContainsFunc(f.copies, func(c source) bool { return c.dir == done }):
		p.told.differ(f)
		return false
	}
	return true
}

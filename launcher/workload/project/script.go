package project

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"
)

// Script records the files that a script's commands read and write, given as patterns relative to its
// start directory. Call it before any argument is registered.
//
// The script is not rewritten, so its relative paths must lead to the same files on a worker. If a path
// leads above Root, an ancestor directory becomes the new Root. Of that directory, only the old Root and
// the named files are sent.
func (p *Project) Script(reads, writes []string) {
	var files, dirs []string
	exact := make(map[string]bool)
	for _, pattern := range reads {
		found := p.matches(pattern)
		files = append(files, found...)
		if len(found) == 0 {
			writes = append(writes, pattern)
		}
		file := filepath.Join(p.start, pattern)
		// Look for related files, such as indexes, only if the path is exact. A * may stand for a task's
		// value, and a plain word that names no file is not treated as a file name prefix.
		if strings.Contains(pattern, "*") || len(found) == 0 && (!strings.Contains(pattern, "/") || isSystem(file)) {
			continue
		}
		exact[file] = true
		for _, other := range p.companions(file) {
			files = append(files, other)
			exact[other] = true
		}
	}
	for _, pattern := range writes {
		dirs = append(dirs, p.matches(path.Dir(pattern))...)
	}
	files = slices.DeleteFunc(files, p.withholds)
	dirs = slices.DeleteFunc(dirs, func(dir string) bool { return !p.untrusted.Allows(dir) })
	root := p.Root
	for _, file := range append(dirs, files...) {
		for !in(root, file) {
			root = filepath.Dir(root)
		}
	}
	p.moveRootUp(root)
	for _, file := range files {
		switch {
		case isShared(file), !exact[file] && p.linksToRestricted(file):
		case file == p.Root:
			p.namedOnly = false
		default:
			to, _ := p.route(file)
			switch {
			case !in(p.Root, to) && (isSystem(to) || isShared(to)):
			case exact[file] || !in(p.Root, to):
				p.send(to)
			default:
				p.name(p.at(to))
			}
		}
	}
	for _, dir := range dirs {
		p.requireDir(slashed(p.Root, dir))
	}
}

// withholds reports whether an untrusted script must not get a file that it names, and records such a file.
func (p *Project) withholds(file string) bool {
	if p.untrusted.Allows(file) {
		return false
	}
	if real := Real(file); !isShared(real) && !in(real, p.start) && !slices.Contains(p.withheld, real) {
		p.withheld = append(p.withheld, real)
	}
	return true
}

// matches returns the files that match a relative pattern, except system files. A private file matches
// only if the pattern is its exact name.
func (p *Project) matches(pattern string) (files []string) {
	dir := p.start
	for pattern = path.Clean(pattern); pattern == ".." || strings.HasPrefix(pattern, "../"); pattern = path.Clean("." + pattern[2:]) {
		dir = filepath.Dir(dir)
	}
	found, _ := fs.Glob(os.DirFS(dir), pattern) // a malformed pattern matches nothing
	for _, name := range found {
		if name != pattern && hasPrivate(dir, name) {
			continue
		}
		if file := filepath.Join(dir, name); in(p.Root, file) || !isSystem(file) {
			files = append(files, file)
		}
	}
	return files
}

// hasPrivate reports whether any element of the path at, below dir, is hidden, is private, or holds the
// results of a run.
func hasPrivate(dir, at string) bool {
	for name := range strings.SplitSeq(at, "/") {
		file := filepath.Join(dir, name)
		info, err := os.Lstat(file)
		if err != nil || name[0] == '.' || isPrivate(dir, fs.FileInfoToDirEntry(info)) || !info.Mode().IsRegular() && IsResults(file) {
			return true
		}
		dir = file
	}
	return false
}

// moveRootUp makes root, an ancestor of Root, the new Root.
func (p *Project) moveRootUp(root string) {
	if root == p.Root {
		return
	}
	wider := newProject(p.workDir, p.start, p.script)
	wider.Root, wider.Dir, wider.namedOnly = root, slashed(root, p.start), true
	wider.ownDirs, wider.command = p.ownDirs, p.command
	wider.noPackages = p.noPackages
	wider.hasImage, wider.image = p.hasImage, p.image
	wider.untrusted, wider.withheld = p.untrusted, p.withheld
	wider.remote, wider.written = p.remote, p.written
	wider.requireDir(wider.Dir)
	if old := slashed(root, p.Root); !p.namedOnly {
		wider.name(old)
		wider.forceTracked(p.Root, old)
	}
	*p = *wider
}

// Inside returns the slash-separated path below Root of a file that the command names. It reports whether
// the file is inside Root.
func (p *Project) Inside(file string) (at string, ok bool) {
	if rest, ok := strings.CutPrefix(file, "~/"); ok {
		file = filepath.Join(home(), rest)
	}
	if !filepath.IsAbs(file) {
		file = filepath.Join(p.start, file)
	}
	file = Real(filepath.Clean(file))
	return slashed(p.Root, file), in(p.Root, file)
}

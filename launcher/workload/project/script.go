package project

import (
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/launcher/format"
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
		found := p.local.matches(pattern)
		files = append(files, found...)
		if len(found) == 0 {
			writes = append(writes, pattern)
		}

		file := filepath.Join(p.start, pattern)
		// Look for related files, such as indexes, only if the path is exact. A * may stand for a task's
		// value, and a plain word that names no file is not treated as a file name prefix.
		isNoPrefix := len(found) == 0 && (!strings.Contains(pattern, "/") || isSystem(file))
		if strings.Contains(pattern, "*") || isNoPrefix {
			continue
		}
		exact[file] = true
		for _, other := range p.local.companions(file) {
			files = append(files, other)
			exact[other] = true
		}
	}

	for _, pattern := range writes {
		dirs = append(dirs, p.local.matches(path.Dir(pattern))...)
	}

	files = slices.DeleteFunc(files, p.Files.withholds)
	dirs = slices.DeleteFunc(dirs, func(dir string) bool { return !p.local.untrusted.Allows(dir) })

	// A word of a script may name a secret by chance. [Project.Reads] decides whether the script needs it.
	files = slices.DeleteFunc(files, func(file string) bool { return p.local.secrets.find(file) != "" })

	root := p.Root
	for _, file := range append(dirs, files...) {
		for !in(root, file) {
			root = filepath.Dir(root)
		}
	}
	p.moveRootUp(root)
	files = slices.DeleteFunc(files, func(file string) bool { return !isShared(file) && !p.Files.admit(file, named) })

	for _, file := range files {
		switch {
		case isShared(file), !exact[file] && p.local.linksToUnusable(file): // such a file is never sent for a script
		case file == p.Root:
			p.Files.namedOnly = false
		default:
			to, _ := p.Files.route(file)
			switch {
			case !in(p.Root, to) && (isSystem(to) || isShared(to)): // each host has its own version of the link's target
			case exact[file] || !in(p.Root, to):
				p.Files.send(to, named)
			default:
				p.Files.name(p.Files.at(to))
			}
		}
	}
	for _, dir := range dirs {
		p.Files.requireDir(slashed(p.Root, dir))
	}
}

// withholds reports whether an untrusted script must not get a file that it names, and records such a file.
func (s *Selection) withholds(file string) bool {
	if s.local.untrusted.Allows(file) {
		return false
	}
	if real := Real(file); !isShared(real) && !in(real, s.loc.start) && !slices.Contains(s.withheld, real) {
		s.withheld = append(s.withheld, real)
	}
	return true
}

// moveRootUp makes root, an ancestor of Root, the new Root.
func (p *Project) moveRootUp(root string) {
	if root == p.Root {
		return
	}

	wider := newProject(p.options, locate(p.workDir, root, p.start))
	files := wider.Files
	files.namedOnly = true
	files.withheld = p.Files.withheld
	files.requireDir(wider.Dir)
	if !p.Files.namedOnly {
		old := slashed(root, p.Root)
		files.name(old)
		files.forceAll(old, wider.scanner.git.trackedIgnored(p.Root))
	}
	*p = *wider
}

// Inside returns the slash-separated path below Root of a file that the command names. It reports whether
// the file is inside Root.
func (p *Project) Inside(file string) (at string, ok bool) {
	if rest, ok := strings.CutPrefix(file, "~/"); ok {
		file = filepath.Join(home(), rest)
	}
	if format.IsSitePath(file) {
		return "", false
	}
	if !filepath.IsAbs(file) {
		file = filepath.Join(p.start, file)
	}
	file = Real(filepath.Clean(file))
	return slashed(p.Root, file), in(p.Root, file)
}

package inplace

import (
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/staging/codefile"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// isCodePath is [codefile.IsPath] for a path of this machine below root.
func isCodePath(file, root string) bool {
	return codefile.IsPath(filepath.ToSlash(strings.TrimPrefix(file, root)))
}

// isHidden is [codefile.IsHidden] for a path of this machine below root.
func isHidden(file, root string) bool {
	return codefile.IsHidden(filepath.ToSlash(strings.TrimPrefix(file, root)))
}

// isByproduct is [codefile.IsByproduct] for a path of this machine below root.
func isByproduct(file, root string) bool {
	return codefile.IsByproduct(filepath.ToSlash(strings.TrimPrefix(file, root)))
}

// hasCode reports whether a path leads to a regular file that is executable or begins like a program.
func (r *Run) hasCode(file string) bool {
	info, err := os.Stat(file)
	if err != nil || !info.Mode().IsRegular() {
		return false
	}
	return r.isExecutable(info.Mode()) || codefile.HasMagic(filepath.Base(file), head(file))
}

func (r *Run) isExecutable(mode fs.FileMode) bool { return mode&0o111 != 0 && !r.NoModes }

// holdsCode reports whether a directory has code directly in it, so that it may be imported as a package.
func holdsCode(dir string) bool {
	entries, _ := os.ReadDir(dir) // empty if dir is a file
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return codefile.IsName(e.Name()) })
}

// isCode reports whether a result file or link, or the file that it replaces, might later be executed on
// this machine.
func (r *Run) isCode(f *result) bool {
	root := r.Layout.Root
	from := f.copies[0].path
	isMarker := f.info.Size() == 0 && f.old == nil && !isHidden(filepath.Dir(f.path), root)

	for _, name := range slices.Compact([]string{f.path, f.named, f.stored}) {
		hidden := isHidden(name, root) && !isMarker
		if isCodePath(name, root) || hidden || r.Loaded.has(name) {
			return true
		}
	}
	if target, err := os.Readlink(from); err == nil {
		if slices.ContainsFunc(r.Loaded.Targets, func(loaded string) bool { return disk.IsInside(codefile.Fold(f.path), codefile.Fold(loaded)) }) {
			return true // the link replaces a parent directory of a code file
		}
		// Treat a link to code as code: a later program that writes data through the link would change the
		// code.
		target = project.Real(filepath.Join(filepath.Dir(f.path), target))
		codeByName := isCodePath(target, root) || isHidden(target, root)
		if codeByName || r.Loaded.has(target) || r.hasCode(target) || holdsCode(target) {
			return true
		}
	} else if r.isExecutable(f.mode) {
		return true
	}

	return r.hasCode(from) || r.hasCode(f.path)
}

// affectsTools reports whether removing a file changes what other files do. That is so for
// settings, and for code that takes precedence over other code: x.so over x.py, and
// x/__init__.py over x.py.
func (r *Run) affectsTools(file string) bool {
	name := filepath.Base(file)
	isDotfile := strings.HasPrefix(name, ".") && slices.ContainsFunc([]string{"rc", "ignore", "config", "profile", "attributes"},
		func(ending string) bool { return strings.HasSuffix(codefile.PlainName(name), ending) })
	if isDotfile || codefile.IsSettingName(name) || name == "conftest.py" {
		return true
	}
	if !codefile.IsName(name) {
		return false
	}
	stem, _, _ := strings.Cut(name, ".")
	module := filepath.Join(filepath.Dir(file), stem)
	if stem == "__init__" {
		module = filepath.Dir(file)
	}
	return module+".py" != file && exists(module+".py")
}

// Loaded describes files that look like data, but that the project's own code loads.
type Loaded struct {
	Targets  []string // the targets of symbolic links whose own names look like code files
	Patterns []string // globs for the base names of the files that makefiles include and shell scripts source
}

// includeLine matches a command of make or a shell that loads other files, and captures its arguments.
var includeLine = lazyregexp.New(`(?m)(?:^|[;&|]|\bthen\b)[ \t]*(?:[-s]?include|source|\.)[ \t]+([^#;&|\n]+)`)

// variable matches a reference to a variable of make or a shell.
var variable = lazyregexp.New(`\$(\{[^}]*\}|\(\w*\)|\w+)`)

// maxScript is the size in bytes of the largest script that is searched for includes.
const maxScript = 256 << 10

// note records the files that one input file loads or links to. The argument kind has the type bits of the
// input's mode.
func (l *Loaded) note(file string, kind fs.FileMode, root string) {
	name := strings.ToLower(filepath.Base(file))
	if kind == fs.ModeSymlink && (isCodePath(file, root) || isHidden(file, root)) {
		l.Targets = append(l.Targets, linkTarget(file), project.Real(linkTarget(file)))
	}

	isScript := strings.HasSuffix(name, "makefile") || slices.Contains([]string{".mk", ".sh", ".bash", ".slurm", ".sbatch", ".pbs"}, filepath.Ext(name))
	if !kind.IsRegular() || !isScript {
		return
	}
	info, err := os.Stat(file)
	if err != nil || info.Size() > maxScript {
		return
	}

	text, _ := os.ReadFile(file) // ignore errors: the file was read successfully as an input a moment ago
	for _, match := range includeLine.FindAllStringSubmatch(string(text), -1) {
		for word := range strings.FieldsSeq(variable.ReplaceAllString(match[1], "*")) {
			pattern := path.Base(strings.Trim(word, `"'()`))
			if strings.Trim(pattern, "*./") != "" && !slices.Contains(l.Patterns, pattern) {
				l.Patterns = append(l.Patterns, pattern)
			}
		}
	}
}

// linkTarget returns the target of a symbolic link, even if the target does not exist.
func linkTarget(link string) string {
	target, _ := os.Readlink(link)
	if filepath.IsAbs(target) {
		return target
	}
	return filepath.Join(filepath.Dir(link), target)
}

func (l *Loaded) has(file string) bool {
	matches := func(pattern string) bool {
		ok, _ := path.Match(codefile.Fold(pattern), codefile.Fold(filepath.Base(file)))
		if !ok { // folding can change a pattern such as [A-z]
			ok, _ = path.Match(pattern, filepath.Base(file))
		}
		return ok
	}
	return slices.ContainsFunc(l.Patterns, matches) || slices.ContainsFunc(l.Targets, func(target string) bool { return disk.IsInside(codefile.Fold(target), codefile.Fold(file)) })
}

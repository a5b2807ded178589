package inplace

import (
	"bytes"
	"io/fs"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/workload/project"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// These lists recognize result files that may be executed as code on this machine. Names are in lower
// case. No such list is complete; see the package comment.
var (
	// programExtensions are the extensions of scripts, programs and their sources.
	programExtensions = strings.Fields(`.sh .bash .zsh .csh .tcsh .ksh .fish .ps1 .psm1 .bat .cmd .vbs .command .desktop .lnk .url .scpt .msi .scr .reg .service
		.slurm .sbatch .pbs .sge .qsub .lsf .job .py .pyc .pyo .pyw .pyx .pxd .pyd .pyz .ipy .ipynb .r .rmd .rnw .qmd .jl
		.m .mlx .mex .mexa64 .oct .do .ado .sas .sage .gp .gnuplot .js .mjs .cjs .jsx .ts .mts .cts .tsx
		.pl .pm .rb .rake .gemspec .lua .php .tcl .awk .el .vim .nf .smk .wdl .cwl .groovy .sbt .kts
		.c .h .cc .hh .cpp .cxx .hpp .hxx .cu .cuh .s .asm .f .for .f77 .f90 .f95 .f03 .f08
		.go .rs .java .scala .kt .hs .ml .clj .scm .lisp .ex .exs .erl .swift .cs .zig
		.jar .class .o .a .so .dylib .dll .exe .whl .egg .egg-link .wasm .node .sif`)
	// settingExtensions and settingNames match the files that build tools, test runners and package managers
	// read automatically.
	settingExtensions = strings.Fields(`.mk .mak .make .d .dep .deps .inc .am .ac .m4 .cmake .ninja .gradle .bazel .bzl .nix .tf .dockerfile
		.ini .cfg .conf .toml .rproj .code-workspace`)
	settingNames = lazyregexp.New(`^((gnu|bsd)?makefile(\..*)?|makevars.*|(snake|just|rake|gem|pip|docker|container|vagrant|jenkins|proc)file(\..*)?|` +
		`cmake(lists|cache)\.txt|cmake(user)?presets\.json|configure|meson\.build|scon(struct|script)|(build|pom)\.xml|go\.(mod|sum|work)|` +
		`(.*requirements|constraints).*\.(txt|in)|entry_points\.txt|(uv|pixi|poetry|pdm|renv|yarn|cargo|flake|composer|deno|bun)\.lock|` +
		`(package(-lock)?|npm-shrinkwrap|[tj]sconfig|composer|deno|pyrightconfig)\.json|nextflow\.config|latexmkrc|matplotlibrc|r(profile|environ)\.site|` +
		`(environment|(docker-)?compose(\.override)?|dvc|mkdocs|taskfile|_quarto|pnpm-(lock|workspace)|conda-lock)\.ya?ml)$`)
	// codeDirs match directories from which tools load files of any name.
	codeDirs   = lazyregexp.New(`^(node_modules|(site|dist)-packages|__pypackages__|.*\.(dist|egg)-info|cmakefiles)$`)
	codeMagics = []string{"#!", "\x7fELF", "\xcf\xfa\xed\xfe", "\xca\xfe\xba\xbe", "MZ\x90\x00", "!<arch>\n"}
	// markerExtensions are the extensions of hidden files that do not hold settings.
	markerExtensions = strings.Fields(`.lock .pid .done .log`)
)

// records removes from a path the hidden names under which workflow tools store the logs and records of
// each job, so that these do not count as hidden.
var records = strings.NewReplacer("/.snakemake/", "/", "/.submitit/", "/", "/.hydra/", "/", "/.command.", "/", "/.exitcode", "/")

// spellings returns the names under which file systems may know a file. NTFS ignores everything
// from a colon on, and other file systems do not.
func spellings(name string) []string {
	return slices.Compact([]string{plainName(name), plainName(strings.ReplaceAll(name, ":", "_"))})
}

func isSettingName(name string) bool {
	return slices.ContainsFunc(spellings(name), func(s string) bool {
		return settingNames.MatchString(s) || slices.Contains(settingExtensions, filepath.Ext(s))
	})
}

func isCodeName(name string) bool {
	return isSettingName(name) || slices.ContainsFunc(spellings(name), func(s string) bool {
		return slices.Contains(programExtensions, filepath.Ext(s)) || codeDirs.MatchString(s)
	})
}

// isCodePath reports whether a path has the name of a code file, or is in a directory for code.
func isCodePath(file, root string) bool {
	dirs := strings.Split(filepath.ToSlash(strings.TrimPrefix(filepath.Dir(file), root)), "/")
	return isCodeName(filepath.Base(file)) || slices.ContainsFunc(dirs, func(dir string) bool { return codeDirs.MatchString(plainName(dir)) })
}

// isHidden reports whether a path is a hidden file or is in a hidden directory. Editors and other tools
// read commands from such files.
func isHidden(file, root string) bool {
	return strings.Contains(records.Replace(filepath.ToSlash(strings.TrimPrefix(file, root))), "/.") &&
		!slices.Contains(markerExtensions, filepath.Ext(file))
}

// hasCode reports whether a path leads to a regular file that is executable or begins like a program.
func (r *Run) hasCode(file string) bool {
	info, err := os.Stat(file)
	if err != nil || !info.Mode().IsRegular() {
		return false
	}
	start := head(file)
	// Treat a *.pth text file as code, because Python runs its lines. PyTorch uses the same extension for
	// zip files and pickles, which do not count.
	isPathFile := fold(filepath.Ext(file)) == ".pth" && !bytes.HasPrefix(start, []byte("PK\x03\x04")) && !bytes.HasPrefix(start, []byte{0x80})
	return r.isExecutable(info.Mode()) || isPathFile ||
		slices.ContainsFunc(codeMagics, func(s string) bool { return bytes.HasPrefix(start, []byte(s)) })
}

func (r *Run) isExecutable(mode fs.FileMode) bool { return mode&0o111 != 0 && !r.NoModes }

// holdsCode reports whether a directory has code directly in it, so that it may be imported as a package.
func holdsCode(dir string) bool {
	entries, _ := os.ReadDir(dir) // empty if dir is a file
	return slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return isCodeName(e.Name()) })
}

// isCode reports whether a result file or link, or the file that it replaces, might later be executed on
// this machine.
func (r *Run) isCode(f *result) bool {
	root, from := r.Layout.Root, f.copies[0].path
	isMarker := f.info.Size() == 0 && f.old == nil && !isHidden(filepath.Dir(f.path), root)

	for _, name := range slices.Compact([]string{f.path, f.named, f.stored}) {
		hidden := isHidden(name, root) && !isMarker
		if isCodePath(name, root) || hidden || r.Loaded.has(name) {
			return true
		}
	}
	if target, err := os.Readlink(from); err == nil {
		if slices.ContainsFunc(r.Loaded.Targets, func(loaded string) bool { return disk.IsInside(fold(f.path), fold(loaded)) }) {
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
		func(ending string) bool { return strings.HasSuffix(plainName(name), ending) })
	if isDotfile || isSettingName(name) || name == "conftest.py" {
		return true
	}
	if !isCodeName(name) {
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
		ok, _ := path.Match(fold(pattern), fold(filepath.Base(file)))
		if !ok { // folding can change a pattern such as [A-z]
			ok, _ = path.Match(pattern, filepath.Base(file))
		}
		return ok
	}
	return slices.ContainsFunc(l.Patterns, matches) || slices.ContainsFunc(l.Targets, func(target string) bool { return disk.IsInside(fold(target), fold(file)) })
}

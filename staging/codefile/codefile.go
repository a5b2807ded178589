// Package codefile recognizes result files that could later run as code, by their names and first bytes. Such files
// from another machine enter neither the user's project nor a directory at another site, unless the user names them.
//
// No list of file types is complete: any data file is code to a program that evaluates it, as with a pickle. All paths
// have slashes.
package codefile

import (
	"bytes"
	"path"
	"slices"
	"strings"
	"unicode"

	"golang.org/x/text/unicode/norm"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// These lists recognize result files that may be executed as code by other programs. Names are in lower
// case.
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
	markerExtensions = strings.Fields(`.lock .pid .done .log .crc`)
	// dataNames are the hidden files in which Zarr describes its arrays, and coverage.py stores its counts.
	dataNames = lazyregexp.New(`^\.(zarray|zattrs|zgroup|zmetadata|coverage(\..+)?)$`)
	// trackerLists matches the lists of packages that Weights & Biases and MLflow store with a run or model. No tool reads
	// them unless it is asked to.
	trackerLists = lazyregexp.New(`(^|/)(wandb/(offline-)?run-[^/]+/files|(mlruns|mlartifacts)/.+/artifacts(/.+)?)/(requirements|constraints)\.txt$`)
	// byproductDirs matches caches, the state of build tools, and the copy of the project's code that a tracker saves.
	byproductDirs = lazyregexp.New(`/(\.cache|\.[a-z]+[_-]cache|__pycache__|\.ipynb_checkpoints|\.hypothesis|\.nv|\.triton|` +
		`\.nextflow|\.gradle|\.tox|\.nox|[^/]+\.egg-info|wandb/(offline-)?run-[^/]+/files/code)/`)
)

// records removes from a path the hidden names under which workflow tools and experiment trackers store the logs and
// records of each job, so that these do not count as hidden.
var records = strings.NewReplacer(
	"/.snakemake/", "/", "/.submitit/", "/", "/.hydra/", "/", "/.command.", "/", "/.exitcode", "/",
	"/.aim/", "/", "/.neptune/", "/", "/mlruns/.trash/", "/",
)

// spellings returns the names under which file systems may know a file. NTFS ignores everything
// from a colon on, and other file systems do not.
func spellings(name string) []string {
	return slices.Compact([]string{PlainName(name), PlainName(strings.ReplaceAll(name, ":", "_"))})
}

// IsSettingName reports whether tools read a file of this name automatically.
func IsSettingName(name string) bool {
	return slices.ContainsFunc(spellings(name), func(s string) bool {
		return settingNames.MatchString(s) || slices.Contains(settingExtensions, path.Ext(s))
	})
}

// IsName reports whether a name is that of a script, a program, its source or its settings.
func IsName(name string) bool {
	return IsSettingName(name) || slices.ContainsFunc(spellings(name), func(s string) bool {
		return slices.Contains(programExtensions, path.Ext(s)) || codeDirs.MatchString(s)
	})
}

// IsPath reports whether a path has the name of a code file, or is in a directory for code.
func IsPath(file string) bool {
	dirs := strings.Split(path.Dir(file), "/")
	hasCodeName := IsName(path.Base(file)) && !trackerLists.MatchString(file)
	return hasCodeName || slices.ContainsFunc(dirs, func(dir string) bool { return codeDirs.MatchString(PlainName(dir)) })
}

// IsHidden reports whether a path, which begins with a slash, is a hidden file or is in a hidden directory. Editors and
// other tools read commands from such files.
func IsHidden(file string) bool {
	if dir, name := path.Split(file); dataNames.MatchString(name) {
		return strings.Contains(records.Replace(dir), "/.")
	}
	return strings.Contains(records.Replace(file), "/.") && !slices.Contains(markerExtensions, path.Ext(file))
}

// IsByproduct reports whether a path, which begins with a slash, is one that a tool writes for itself. The results of a
// run are complete without it.
func IsByproduct(file string) bool { return byproductDirs.MatchString(file) }

// HeadSize is the number of bytes that [HasMagic] and [IsGitHead] need of a file.
const HeadSize = 64

// HasMagic reports whether a file with the given name begins like a program.
func HasMagic(name string, head []byte) bool {
	// Treat a *.pth text file as code, because Python runs its lines. PyTorch uses the same extension for
	// zip files and pickles, which do not count.
	isPathFile := Fold(path.Ext(name)) == ".pth" && !bytes.HasPrefix(head, []byte("PK\x03\x04")) && !bytes.HasPrefix(head, []byte{0x80})
	return isPathFile || slices.ContainsFunc(codeMagics, func(s string) bool { return bytes.HasPrefix(head, []byte(s)) })
}

// Patterns for the names that a result must never have. They match names as [PlainName] normalizes them. Names with ~
// are Windows short names.
var (
	versionControlName = lazyregexp.New(`^(\.(git|hg|svn|jj|bzr)|(git|hg|svn|jj|bzr)~\d+)$`)
	settingsName       = lazyregexp.New(`^(\.ssh|ssh~\d+|[._]netrc|\.env|\.envrc|\.direnv|\.venv|pyvenv\.cfg|sites\.toml|sites~\d+\.tom|\.zorillaignore)$`)
)

// IsVersionControl reports whether version control reads commands from a directory of this name.
func IsVersionControl(name string) bool { return versionControlName.MatchString(PlainName(name)) }

// IsProtected reports whether a name is that of credentials or settings, which no pattern of the user accepts.
func IsProtected(name string) bool { return settingsName.MatchString(PlainName(name)) }

var gitHead = lazyregexp.New(`^(ref:|[0-9a-fA-F]{40})`)

// IsGitHead reports whether a file HEAD with this content makes git treat its directory as a repository, and obey the
// config file in it.
func IsGitHead(head []byte) bool { return gitHead.Match(head) }

// ligatures are the letters that APFS treats as several ASCII letters.
var ligatures = strings.NewReplacer("ß", "ss", "ﬀ", "ff", "ﬁ", "fi", "ﬂ", "fl", "ﬃ", "ffi", "ﬄ", "ffl", "ﬅ", "st", "ﬆ", "st")

// Fold removes the differences between names that some file systems ignore: case, Unicode form, and invisible
// characters (HFS+).
func Fold(name string) string {
	return ligatures.Replace(strings.Map(func(r rune) rune {
		if unicode.Is(unicode.Cf, r) {
			return -1
		}
		return unicode.ToLower(unicode.ToUpper(r))
	}, norm.NFD.String(name)))
}

// PlainName is like [Fold], but also removes what NTFS ignores: dots and spaces at the end, and the name of a stream.
func PlainName(name string) string {
	name, _, _ = strings.Cut(name, ":")
	return strings.TrimRight(Fold(name), ". ")
}

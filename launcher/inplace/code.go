package inplace

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"strings"
)

// What scripts, programs, their sources and the files that build or install them are called, and
// how they begin.
var (
	codeEndings = strings.Fields(`.sh .bash .zsh .csh .ksh .fish .ps1 .bat .cmd .vbs .command .desktop .lnk
		.slurm .sbatch .pbs .sge .qsub .lsf .job .py .pyc .pyw .pyx .pyd .ipynb .r .rmd .qmd .jl .m .do .sas
		.js .mjs .cjs .ts .pl .pm .rb .lua .php .tcl .awk .el .vim .nf .smk .wdl .cwl .mk .cmake .gradle .nix
		.c .h .cc .cpp .cxx .hpp .cu .f .f90 .go .rs .java .scala .kt .hs
		.jar .class .so .dylib .dll .exe .whl .wasm .node .sif`)
	codeNames = strings.Fields(`makefile gnumakefile cmakelists.txt snakefile justfile rakefile gemfile dockerfile
		pyproject.toml setup.cfg tox.ini uv.toml uv.lock pylock.toml requirements.txt environment.yml pixi.toml pixi.lock
		package.json package-lock.json project.toml manifest.toml cargo.toml go.mod pom.xml nextflow.config latexmkrc`)
	codeStarts = []string{"#!", "\x7fELF", "\xcf\xfa\xed\xfe", "\xca\xfe\xba\xbe"}
)

// records uncovers the hidden names under which workflow programs keep logs and records of each job.
var records = strings.NewReplacer("/.snakemake/", "/", "/.submitit/", "/", "/.hydra/", "/", "/.command.", "/", "/.exitcode", "/")

// isCode reports whether a result, or what it replaces, may be run here one day. Hidden files
// count, since editors and other tools take commands from them, and so do links to directories,
// which give new names to all that is in them.
func isCode(f *result, root string) bool {
	name := plainName(filepath.Base(f.path))
	if slices.Contains(codeNames, name) || slices.Contains(codeEndings, filepath.Ext(name)) ||
		strings.Contains(records.Replace(filepath.ToSlash(strings.TrimPrefix(f.path, root))), "/.") {
		return true
	}
	paths := []string{f.copies[0].path, f.path}
	if target, err := os.Readlink(paths[0]); err == nil {
		paths = append(paths, filepath.Join(filepath.Dir(f.path), target))
	}
	return slices.ContainsFunc(paths, func(path string) bool {
		info, err := os.Stat(path)
		if err != nil {
			return false
		}
		start := head(path)
		return info.Mode()&0o111 != 0 || slices.ContainsFunc(codeStarts, func(s string) bool { return bytes.HasPrefix(start, []byte(s)) })
	})
}

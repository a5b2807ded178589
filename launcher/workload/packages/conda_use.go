package packages

import (
	"path/filepath"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/lazyregexp"
)

// languagePackages maps the programs of a language other than Python to the names of the conda packages that
// bring that language into an environment.
var languagePackages = []struct{ programs, packages *lazyregexp.Regexp }{
	{lazyregexp.New(`^(R|Rscript)$`), lazyregexp.New(`^(r$|r-|bioconductor-)`)},
	{lazyregexp.New(`^(node|npm|npx)$`), lazyregexp.New(`^nodejs$`)},
	{lazyregexp.New(`^(java|javac)$|\.jar$`), lazyregexp.New(`^openjdk$`)},
	{lazyregexp.New(`^julia$`), lazyregexp.New(`^julia(up)?$`)},
	{lazyregexp.New(`^perl$`), lazyregexp.New(`^perl($|-)`)},
	{lazyregexp.New(`^(mpirun|mpiexec|mpicc)$`), lazyregexp.New(`^(openmpi|mpich|mpi4py)$`)},
	{lazyregexp.New(`^(cc|gcc|c\+\+|g\+\+|gfortran)$`), lazyregexp.New(`compilers?$|^(gcc|gxx|gfortran)($|_)`)},
}

// mayUse reports whether the command may use a conda environment that is not active, and whose packages have
// the given names. That is the case if the command or one of its scripts
//
//   - runs Python;
//   - names one of the packages, or a program of a language that they include; or
//   - starts a program that this machine does not have.
//
// A command such as hostname, or a compiled program of the project, therefore runs without the environment.
func (o *Options) mayUse(packages []string) bool {
	words := o.allPrograms()
	if o.language() == either {
		words = wordsOf(o.commandText())
	}
	for _, word := range words {
		name := filepath.Base(word)
		for _, language := range languagePackages {
			if language.programs.MatchString(name) && slices.ContainsFunc(packages, language.packages.MatchString) {
				return true
			}
		}
		if slices.Contains(packages, word) && !isFile(absolute(o.Dir, word)) {
			return true
		}
	}
	return o.usesPython() || slices.ContainsFunc(o.allPrograms(), o.isMissing)
}

// isMissing reports whether this machine lacks a program. The interpreters of languagePackages do not count,
// because the project's files for that language provide them.
func (o *Options) isMissing(program string) bool {
	for _, language := range languagePackages {
		if language.programs.MatchString(program) {
			return false
		}
	}
	return plainWord.MatchString(program) && !slices.Contains(shellBuiltins, program) && !isFile(absolute(o.Dir, program)) && o.programPath(program) == ""
}

var plainWord = lazyregexp.New(`^[\w.:+-]+$`)

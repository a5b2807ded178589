package condaenv

import (
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/conda"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/pydist"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/source"
)

// listingOf returns the listing of the Python packages that a source with the given label takes from a file.
func listingOf(label, file string, list []conda.Package) *source.Listing {
	advice := "activate an environment that has the listed versions, or accept them with --packages " + file
	return &source.Listing{From: label, Versions: pythonPackagesIn(list), Advice: advice}
}

// runtimes are the packages of interpreters. Another patch release of one counts as software of the host.
var runtimes = strings.Fields("python r-base julia nodejs openjdk perl")

// usesThatReach returns the uses of a program that run the code of the named package. It returns none for a runtime or a
// shared library. A package of Python or R is also reached through the packages that depend on it.
func (e *Env) usesThatReach(name string) []source.Use {
	own := make(map[string][]source.Use)
	requires := make(map[string][]string)
	for _, p := range e.Packages {
		if slices.Contains(runtimes, p.Name) {
			continue
		}
		own[p.Name] = p.uses()
		for _, spec := range p.Depends {
			requires[p.Name] = append(requires[p.Name], conda.NameOf(spec))
		}
	}

	isImported := slices.ContainsFunc(own[name], func(u source.Use) bool { return u.Kind != source.Program })
	if !isImported {
		return own[name]
	}
	var uses []source.Use
	for _, dependent := range source.Dependents(name, requires) {
		uses = append(uses, own[dependent]...)
	}
	return uses
}

// providedFile matches the file of a program, of an R package or in site-packages. It captures the program, the
// package, or the path in site-packages.
var providedFile = lazyregexp.New(`^bin/([^/]+)$|^lib/R/library/([^/]+)/DESCRIPTION$|site-packages/(.+)`)

// uses returns the programs, R packages and Python modules that the package provides.
func (p Package) uses() (uses []source.Use) {
	for _, file := range p.Files {
		var u source.Use
		switch m := providedFile.FindStringSubmatch(file); {
		case m == nil: // another kind of file
		case m[1] != "":
			u = source.Use{Kind: source.Program, Name: m[1]}
		case m[2] != "":
			u = source.Use{Kind: source.RPackage, Name: m[2]}
		default:
			u = source.Use{Kind: source.PythonModule, Name: pydist.ModuleOf(m[3])}
		}
		if u.Name != "" && !slices.Contains(uses, u) {
			uses = append(uses, u)
		}
	}
	return uses
}

package condaenv

import (
	"cmp"
	"errors"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/software/internal/conda"
)

// maxSolves is the number of calls of the solver after which [Env.Port] starts no further round of pinning
// dependencies.
const maxSolves = 40

// maxFirstSolves is the number of failures after which a search without any success ends. The tools report an
// unreachable channel in the same way as a conflict.
const maxFirstSolves = 16

// A Solver resolves specs such as "numpy ==2.1.3" for the target platform, and returns the version of each
// package in the solution. If the specs have no solution, the error must be an [Unsolvable].
type Solver func(specs []string) (versions map[string]string, err error)

// Unsolvable wraps the error of a [Solver] whose specs have no solution.
type Unsolvable struct{ Err error }

func (u Unsolvable) Error() string { return u.Err.Error() }
func (u Unsolvable) Unwrap() error { return u.Err }

// A Difference is a package that the target platform lacks, or gets in another version. Here is the version on
// this machine, and There is the version on the target platform.
type Difference struct {
	Name, Here string
	There      string // empty if the platform lacks the package
}

// Port finds the specs that give the target platform as many of the installed versions as possible, together
// with the additional specs in the list added. The caller takes the packages from the last successful call of
// solve. If sameBuilds is set, Port first tries the installed builds.
//
// The solver chooses the dependencies of the requested packages, because they differ between platforms. Port
// then pins those that it chose in another version. The differences do not include dependencies that the
// target platform does not need, or packages whose version is chosen by an additional spec.
func (e *Env) Port(added []string, sameBuilds bool, solve Solver) ([]Difference, error) {
	kept := slices.DeleteFunc(slices.Clone(e.Packages), func(p Package) bool {
		return slices.ContainsFunc(added, func(spec string) bool { return conda.NameOf(spec) == p.Name && spec != p.Name })
	})

	s := &search{solve: solve, specs: added, failed: make(map[string]bool)}
	if sameBuilds {
		ok, err := s.try(kept, exactBuild)
		if ok || err != nil {
			return nil, err
		}
	}

	if len(added) > 0 { // these packages are not optional
		ok, err := s.try(nil, nil)
		if !ok {
			return nil, cmp.Or(err, s.unsolvable)
		}
	}

	requested := e.requested()
	roots := slices.DeleteFunc(slices.Clone(kept), func(p Package) bool { return !e.isRoot(p, requested) })
	sameVariant := func(p Package) string { return exactVersion(p) + variantOf(requested[p.Name]) }
	missing := roots
	for _, spec := range []func(Package) string{sameVariant, exactVersion, sameSeries, anyVersion} {
		var err error
		if missing, err = s.addMost(missing, spec); err != nil {
			return nil, err
		}
	}

	if s.versions == nil {
		return nil, s.unsolvable
	}
	if err := s.pinDependencies(kept, roots); err != nil {
		return nil, err
	}

	var differences []Difference
	for _, p := range kept {
		there := s.versions[p.Name]
		if there != p.Version && (there != "" || requested[p.Name] != "") {
			differences = append(differences, Difference{p.Name, p.Version, there})
		}
	}
	return differences, nil
}

// Specs for a package, from the strictest to the loosest.

func exactBuild(p Package) string   { return exactVersion(p) + " " + p.Build }
func exactVersion(p Package) string { return p.Name + " ==" + p.Version }
func sameSeries(p Package) string {
	parts := strings.Split(p.Version, ".")
	return p.Name + " " + strings.Join(parts[:min(2, len(parts))], ".") + ".*"
}
func anyVersion(p Package) string { return p.Name }

// A search collects specs that have a solution together.
type search struct {
	solve      Solver
	specs      []string
	versions   map[string]string // the solution of specs; nil until a call of solve has succeeded
	failed     map[string]bool   // the groups of specs that could not be added
	unsolvable error             // why the last such group could not be added
	solves     int
}

// try adds the spec of each package, if the result has a solution.
func (s *search) try(list []Package, spec func(Package) string) (bool, error) {
	var group []string
	for _, p := range list {
		group = append(group, spec(p))
	}

	key := strings.Join(group, "\n")
	if s.failed[key] {
		return false, nil
	}

	specs := slices.Concat(s.specs, group)
	s.solves++
	versions, err := s.solve(specs)
	if _, ok := errors.AsType[Unsolvable](err); ok && (s.versions != nil || s.solves < maxFirstSolves) {
		s.failed[key] = true
		s.unsolvable = err
		return false, nil
	}
	if err != nil {
		return false, err
	}

	s.specs = specs
	s.versions = versions
	return true, nil
}

// addMost adds the specs of as many packages as possible, by halving the list while it has no solution. It
// returns the other packages.
func (s *search) addMost(list []Package, spec func(Package) string) (rest []Package, err error) {
	if len(list) == 0 {
		return nil, nil
	}
	ok, err := s.try(list, spec)
	if ok || err != nil {
		return nil, err
	}
	if len(list) == 1 {
		return list, nil
	}
	for half := range slices.Chunk(list, (len(list)+1)/2) {
		failed, err := s.addMost(half, spec)
		if err != nil {
			return nil, err
		}
		rest = append(rest, failed...)
	}
	return rest, nil
}

// pinDependencies pins the installed packages whose version differs in the solution, except those in tried.
// It repeats that, because a pin can change other versions.
func (s *search) pinDependencies(installed, tried []Package) error {
	for limit := s.solves + maxSolves; s.solves < limit; {
		differing := slices.DeleteFunc(slices.Clone(installed), func(p Package) bool {
			there := s.versions[p.Name]
			return there == "" || there == p.Version || slices.ContainsFunc(tried, func(t Package) bool { return t.Name == p.Name })
		})
		if len(differing) == 0 {
			break
		}
		if _, err := s.addMost(differing, exactVersion); err != nil {
			return err
		}
		tried = slices.Concat(tried, differing)
	}
	return nil
}

// isRoot reports whether a package is part of the environment for its own sake: the user requested it, or no
// other package needs it. Python and R always count, because other packages are built for their versions.
func (e *Env) isRoot(p Package, requested map[string]string) bool {
	needs := func(other Package) bool { return other.DependsOn(p.Name) }
	return requested[p.Name] != "" || p.Name == "python" || p.Name == "r-base" || !slices.ContainsFunc(e.Packages, needs)
}

var (
	// historyLine matches a request in conda-meta/history, such as: # update specs: ['numpy', 'python=3.12']
	historyLine = lazyregexp.New(`(?m)^# *(\w+) specs: *\[(.*)\]`)
	quoted      = lazyregexp.New(`"([^"]*)"|'([^']*)'`)
	// variant matches a spec that selects builds by a pattern, such as "libblas=*=*mkl" or
	// "hdf5[build=mpi_*]", and captures the pattern.
	variant = lazyregexp.New(`(?:^[^= []+[= ]+[^= ]+[= ]|build=['"]?)([\w.]*\*[\w.*]*)`)
)

// requested returns the specs that the user gave to conda, by package name.
func (e *Env) requested() map[string]string {
	specs := make(map[string]string)
	for _, line := range historyLine.FindAllStringSubmatch(e.history, -1) {
		for _, m := range quoted.FindAllStringSubmatch(line[2], -1) {
			spec := m[1] + m[2]
			switch line[1] {
			case "remove", "uninstall":
				delete(specs, conda.NameOf(spec))
			case "update", "install", "create":
				specs[conda.NameOf(spec)] = spec
			}
		}
	}
	return specs
}

// variantOf returns the suffix of a spec that selects the same variant as spec, such as " *mkl", or "".
func variantOf(spec string) string {
	m := variant.FindStringSubmatch(spec)
	if m == nil {
		return ""
	}
	return " " + m[1]
}

package renv

import (
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// Base is the name of the conda package that contains R itself.
const Base = "r-base"

// A Build is one build of a conda package.
type Build struct {
	Name, Version string
	Depends       []string
}

// CondaName returns the name that conda-forge or Bioconda uses for the package.
func (p Package) CondaName() string {
	if p.Bioconductor {
		return "bioconductor-" + strings.ToLower(p.Name)
	}
	return "r-" + strings.ToLower(p.Name)
}

// IsCondaName reports whether name is that of R or of an R package in conda.
func IsCondaName(name string) bool {
	return name == "r" || strings.HasPrefix(name, "r-") || strings.HasPrefix(name, "bioconductor-")
}

// portable reports whether the package is installed here, and its files work on every platform.
func (p Package) portable() bool { return p.Dir != "" && !p.Compiled }

// sameVersion reports whether two versions are equal. R's version 1.7-3 is spelled 1.7_3 or 1.7.3 in conda.
func sameVersion(a, b string) bool {
	dots := strings.NewReplacer("-", ".", "_", ".")
	return dots.Replace(a) == dots.Replace(b)
}

// onlyR matches a dependency on one minor version of R, and captures that version.
var onlyR = lazyregexp.New(`^r-base (?:>=(\d+\.\d+)[^<]*<|=*(\d+\.\d+))`)

// usableWith reports whether a host without internet access can use the build with version r of R.
func (b Build) usableWith(r string) bool {
	return !b.Downloads() && !slices.ContainsFunc(b.Depends, func(spec string) bool {
		m := onlyR.FindStringSubmatch(spec)
		return m != nil && r != "" && m[1]+m[2] != Minor(r)
	})
}

// Downloads reports whether the build downloads its content during installation, as Bioconda's data
// packages do. That fails on a host without internet access.
func (b Build) Downloads() bool {
	return slices.ContainsFunc(b.Depends, func(spec string) bool { return strings.HasPrefix(spec, "bioconductor-data-packages") })
}

// A Selection lists the conda packages to request for a project.
type Selection struct {
	Exact []string // specs with the project's versions, where conda has them
	// Relaxed lists the same packages without versions, in case the exact versions conflict. It omits the
	// packages that can be copied instead.
	Relaxed []string
}

// Select chooses the conda packages for version r of R among the available builds. It requests a package in
// another version only if the installed package cannot be copied.
func (p *Project) Select(r string, available []Build) (s Selection) {
	builds := make(map[string][]Build)
	for _, b := range available {
		if b.usableWith(r) {
			builds[b.Name] = append(builds[b.Name], b)
		}
	}

	for _, pkg := range p.Packages {
		name := pkg.CondaName()
		i := slices.IndexFunc(builds[name], func(b Build) bool { return sameVersion(b.Version, pkg.Version) })
		needed := len(builds[name]) > 0 && !pkg.portable()
		if needed {
			s.Relaxed = append(s.Relaxed, name)
		}
		switch {
		case i >= 0 && !pkg.Unreleased:
			s.Exact = append(s.Exact, name+"=="+builds[name][i].Version)
		case needed:
			s.Exact = append(s.Exact, name)
		}
	}
	return s
}

// SelectR returns the version of R to request in place of version r. That is r itself if conda has it, or
// else its minor version. If conda has neither, SelectR returns the next higher minor version, or "".
func SelectR(r string, available []Build) (version string) {
	if r == "" {
		return ""
	}
	for _, b := range available {
		switch {
		case b.Name != Base: // another package
		case b.Version == r:
			return r
		case Minor(b.Version) >= Minor(r) && (version == "" || Minor(b.Version) < version): // R's minor versions have one digit
			version = Minor(b.Version)
		}
	}
	return version
}

// A Difference is a package that workers do not get as the project has it.
type Difference struct {
	Package
	Conda string // the version that workers get; empty if they do not get the package
}

// Compare compares the project with the builds that hosts install. It returns the installed packages to
// copy because the builds lack them, and the differences that remain.
func (p *Project) Compare(solution []Build) (copies []Package, differences []Difference) {
	versions := make(map[string]string)
	for _, b := range solution {
		versions[b.Name] = b.Version
	}
	for _, pkg := range p.Packages {
		version := versions[pkg.CondaName()]
		switch {
		case version != "" && sameVersion(version, pkg.Version) && !pkg.Unreleased: // conda has the same version
		case pkg.portable():
			copies = append(copies, pkg)
		default:
			differences = append(differences, Difference{pkg, version})
		}
	}
	return copies, differences
}

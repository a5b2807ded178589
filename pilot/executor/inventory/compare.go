package inventory

import (
	"maps"
	"slices"
	"strings"
)

// A Difference describes a package that is not the same in two lists.
type Difference struct {
	Ecosystem Ecosystem `json:"ecosystem"`
	Name      string    `json:"name"`
	Change    Change    `json:"change"`
	Reference string    `json:"reference,omitempty"` // the version in the reference list; with the build string if only that differs
	Installed string    `json:"installed,omitempty"` // the version in the other list, likewise

	// Expected is the usual cause of such a difference, or "" if the difference needs the user's attention.
	Expected Cause `json:"expected,omitempty"`
}

// A Change is a kind of [Difference].
type Change string

// The kinds of differences.
const (
	OtherVersion Change = "version"
	OtherBuild   Change = "build"
	Missing      Change = "missing"
	Extra        Change = "extra"
)

// A Cause explains an expected [Difference].
type Cause string

// The causes of expected differences.
const (
	ByBuild     Cause = "build"     // the same version was built separately, for example for another platform
	ByPatch     Cause = "patch"     // Python or Java is another patch release of the same version
	ByPlatform  Cause = "platform"  // only one of the two platforms needs the package
	ByInstaller Cause = "installer" // the installer or the runtime decides whether the package is installed
	ByRequest   Cause = "added"     // the user has added the package, or one that depends on it
)

// Circumstances are the known reasons why two lists may differ.
type Circumstances struct {
	OtherPlatform bool // the lists come from different operating systems or processors
	Extended      bool // packages were added to those of the reference list on purpose
}

// Compare returns the differences of got from the reference list want, sorted by ecosystem and name.
func Compare(want, got List, c Circumstances) (differences []Difference) {
	pairs := make(map[key]pair)
	wanted := make(map[Ecosystem]bool)
	for _, p := range want {
		both := pairs[p.key()]
		both.want = append(both.want, p)
		pairs[p.key()] = both
		wanted[p.Ecosystem] = true
	}

	for _, p := range got {
		both := pairs[p.key()]
		both.got = append(both.got, p)
		pairs[p.key()] = both
	}

	for _, k := range slices.SortedFunc(maps.Keys(pairs), key.compare) {
		d, differs := pairs[k].difference(k, c.OtherPlatform)
		if !differs {
			continue
		}
		switch {
		case d.Change == Extra && c.Extended:
			d.Expected = ByRequest
		case !wanted[k.ecosystem] && !wanted[Conda]:
			// For example, conda packages provide the packages of an R library. The rule does not apply to a
			// conda environment, which may contain packages of any ecosystem.
			d.Expected = ByInstaller
		}
		differences = append(differences, d)
	}
	return differences
}

// A pair holds the versions of one package in two lists. npm and Julia can install several versions.
type pair struct{ want, got List }

// difference compares the versions of the package k.
func (p pair) difference(k key, otherPlatform bool) (d Difference, differs bool) {
	version := func(p Package) string { return p.Version }
	build := func(p Package) string { return p.Version + " " + p.Build }
	d = Difference{Ecosystem: k.ecosystem, Name: k.name, Reference: join(p.want, version), Installed: join(p.got, version)}

	switch {
	case len(p.got) == 0:
		d.Change = Missing
		d.Expected = causeOfAbsence(p.want[0], otherPlatform && isPlatformLibrary(k))
	case len(p.want) == 0:
		d.Change = Extra
		d.Expected = causeOfAbsence(p.got[0], otherPlatform)
	case d.Reference != d.Installed:
		d.Change = OtherVersion
		d.Expected = causeOfVersion(p.want[0], p.got[0])
	case join(p.want, build) != join(p.got, build):
		d.Change = OtherBuild
		d.Reference = join(p.want, build)
		d.Installed = join(p.got, build)
		d.Expected = ByBuild
	default:
		return d, false
	}
	return d, true
}

// causeOfAbsence returns the usual reason why only one list has the package p, or "" if there is none.
func causeOfAbsence(p Package, dependsOnPlatform bool) Cause {
	switch {
	case p.Implicit:
		return ByInstaller
	case dependsOnPlatform:
		return ByPlatform
	}
	return ""
}

// causeOfVersion returns the usual reason why a package has two versions, or "" if there is none.
func causeOfVersion(want, got Package) Cause {
	sameIn := func(parts int) bool { return firstParts(want.Version, parts) == firstParts(got.Version, parts) }
	switch {
	case want.Name == "python" && want.Ecosystem != NPM && sameIn(2), want.Ecosystem == Java && sameIn(2):
		return ByPatch
	case want.Implicit && want.Ecosystem == Python:
		return ByInstaller
	}
	return ""
}

// platformLibraries lists the starts of the names of packages that other packages need on some platforms
// only: system libraries, compilers and their runtimes, and bindings to the operating system.
var platformLibraries = map[Ecosystem]string{
	Conda: `_ lib xorg- ld_impl ld64 cctools clang llvm compiler-rt gcc gxx gfortran binutils sysroot kernel-headers
		sdkroot sigtool tapi keyutils alsa-lib dbus ucrt vc vs20 m2w64- msys2- win pywin pyobjc appnope colorama python.app`,
	Python: `appnope pyobjc pywin win32 colorama tzdata nvidia- triton jeepney secretstorage`,
}

func isPlatformLibrary(k key) bool {
	startsName := func(prefix string) bool { return strings.HasPrefix(k.name, prefix) }
	return slices.ContainsFunc(strings.Fields(platformLibraries[k.ecosystem]), startsName)
}

// join returns the distinct descriptions of the packages in list, separated by commas.
func join(list List, describe func(Package) string) string {
	var texts []string
	for _, p := range list {
		texts = append(texts, describe(p))
	}
	return strings.Join(slices.Compact(texts), ", ")
}

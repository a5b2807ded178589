package packages

import (
	"archive/zip"
	"bytes"
	"debug/elf"
	"fmt"
	"io"
	"io/fs"
	"math"
	"os"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/launcher/workload/packages/pydist"
)

// withNewestLibc returns the platform with a version of glibc that is new enough for any wheel.
func (p platform) withNewestLibc() platform {
	if p.family == "manylinux" {
		p.minor = math.MaxInt16
	}
	return p
}

// isLocalBuild reports whether the tag or name of a wheel is that of a build for only the machine that built it.
func isLocalBuild(tag string) bool { return strings.Contains(tag, "-linux_") }

// isLikeThisMachine reports whether the platform has the operating system and processor of this machine.
func (p platform) isLikeThisMachine() bool {
	here, err := parsePlatform(LocalPlatform())
	return err == nil && here.family == p.family && here.machine == p.machine
}

// checkCompiled returns an error if a wheel from this machine, given by its file name, is for another system or
// version of Python. If the wheel only needs a newer glibc, it marks the set as unfit.
func (s *wheelSet) checkCompiled(wheel string) error {
	parts := strings.Split(wheel, "-")
	name := pydist.Normalize(parts[0]) + " " + parts[1]
	if fit(wheel, s.platform.withNewestLibc(), minorOf(s.version)) == 0 || isLocalBuild(wheel) && !s.platform.isLikeThisMachine() {
		return hint.Errorf(fmt.Errorf("%s is compiled for this machine, and no wheel of it was found for Python %s on %v", name, s.version, s.platform),
			"use sites of this machine's platform, or list the other packages in a file and add --packages requirements.txt")
	}
	for p := s.platform; fit(wheel, p, minorOf(s.version)) == 0; {
		p.minor++
		s.needGlibc(name, p.minor)
	}
	return nil
}

// needGlibc marks the set as unfit if the platform is older than glibc 2.minor, which the named code needs.
func (s *wheelSet) needGlibc(name string, minor int) {
	if s.platform.family == "manylinux" && minor > s.platform.minor {
		s.set.Unfit = fmt.Sprintf("%s is compiled for glibc 2.%d, but the host has 2.%d", name, minor, s.platform.minor)
	}
}

// glibcOf returns the minor version of the glibc that an ELF file needs, and 0 for any other file.
func glibcOf(r io.ReaderAt) (minor int) {
	f, err := elf.NewFile(r)
	if err != nil {
		return 0
	}
	symbols, _ := f.ImportedSymbols() // a static file has none
	for _, symbol := range symbols {
		n := 0
		if _, err := fmt.Sscanf(symbol.Version, "GLIBC_2.%d", &n); err == nil {
			minor = max(minor, n)
		}
	}
	return minor
}

// glibcOfFiles returns the highest result of glibcOf for the compiled modules among files.
func glibcOfFiles(files []string) (minor int) {
	for _, file := range files {
		if !pydist.IsCompiled(file) {
			continue
		}
		if f, err := os.Open(file); err == nil {
			minor = max(minor, glibcOf(f))
			f.Close()
		}
	}
	return minor
}

// glibcOfWheel returns the highest result of glibcOf for the compiled modules in a wheel. It returns 0 for a
// wheel whose name already states the version.
func glibcOfWheel(path string) (minor int) {
	z, err := zip.OpenReader(path)
	if err != nil {
		return 0
	}
	defer z.Close()
	for _, f := range z.File {
		if isLocalBuild(path) && pydist.IsCompiled(f.Name) {
			data, _ := fs.ReadFile(z, f.Name) // the installer reports a damaged wheel
			minor = max(minor, glibcOf(bytes.NewReader(data)))
		}
	}
	return minor
}

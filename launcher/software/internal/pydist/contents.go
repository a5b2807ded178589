package pydist

import (
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// Contents returns the top-level modules and the dependencies of each package in the directories dirs, by normalized
// name. It omits optional dependencies. Unlike [Open], it also reads the .egg-info of an operating system's packages.
func Contents(dirs []string) (modules, requires map[string][]string) {
	modules = make(map[string][]string)
	requires = make(map[string][]string)
	for _, dir := range slices.Backward(dirs) {
		entries, _ := os.ReadDir(dir) // a missing directory has no packages
		for _, entry := range entries {
			if name, _ := parseInfoName(entry.Name()); name != "" {
				d := &Dist{Name: name, Info: filepath.Join(dir, entry.Name())}
				modules[name] = d.topLevel()
				requires[name] = d.dependencies()
			}
		}
	}
	return modules, requires
}

// metadata returns the text of one of the package's metadata files, or "" if it is missing.
func (d *Dist) metadata(file string) string {
	text, _ := os.ReadFile(filepath.Join(d.Info, file))
	return string(text)
}

// topLevel returns the names by which the package is imported.
func (d *Dist) topLevel() []string {
	modules := strings.Fields(d.metadata("top_level.txt"))
	for line := range strings.Lines(d.metadata("RECORD")) {
		file, _, _ := strings.Cut(line, ",")
		dir, _, _ := strings.Cut(file, "/")
		if slices.Contains(modules, dir) {
			continue // a large package has thousands of files
		}
		if module := ModuleOf(file); module != "" {
			modules = append(modules, module)
		}
	}
	if len(modules) == 0 {
		return []string{strings.ReplaceAll(d.Name, "-", "_")}
	}
	slices.Sort(modules)
	return slices.Compact(modules)
}

var moduleFile = lazyregexp.New(`^(\w+)(?:/.*|\.[\w-]+)?\.(?:py|so|pyd)$`)

// ModuleOf returns the top-level module to which a file belongs, or "" if the file has no code. The path is
// slash-separated, and relative to site-packages.
func ModuleOf(file string) string {
	if m := moduleFile.FindStringSubmatch(file); m != nil {
		return m[1]
	}
	return ""
}

var requiredName = lazyregexp.New(`^[\w.-]+`)

// dependencies returns the normalized names of the packages that the package always needs.
func (d *Dist) dependencies() (names []string) {
	unconditional, _, _ := strings.Cut("\n"+d.metadata("requires.txt"), "\n[")
	for _, line := range slices.Concat(d.Requires(), d.headers("PKG-INFO", "Requires-Dist"), strings.Split(unconditional, "\n")) {
		if name := requiredName.FindString(line); name != "" && !strings.Contains(line, "extra ==") {
			names = append(names, Normalize(name))
		}
	}
	return names
}

var (
	leadingZeros  = lazyregexp.New(`\b0+(\d)`)
	trailingZeros = lazyregexp.New(`(\.0)+$`)
)

// SameVersion reports whether two versions name the same release, as 2.1 and 2.1.0+cpu do. The part after a plus sign
// names only a build.
func SameVersion(a, b string) bool {
	release := func(version string) string {
		version, _, _ = strings.Cut(version, "+")
		return trailingZeros.ReplaceAllString(leadingZeros.ReplaceAllString(version, "$1"), "")
	}
	return release(a) == release(b)
}

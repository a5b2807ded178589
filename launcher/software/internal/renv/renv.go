// Package renv implements the source for a project that uses renv. It maps the R packages to conda packages.
//
// [Open] reads the lock file and the project's library. [Project.Select] chooses the conda packages to
// request. [Project.Compare] takes the solver's result, and lists the installed packages to copy and the
// differences that remain.
//
// The package never lets R run the project's .Rprofile, which may download renv.
package renv

import (
	"cmp"
	"crypto/md5"
	"encoding/json"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
)

// LockName is the name of renv's lock file.
const LockName = "renv.lock"

// A Project is a directory with a lock file of renv.
type Project struct {
	Dir string
	R   string // the version of R in the lock file, such as "4.4.1"; may be empty
	// LibraryRoot is the directory below which renv creates one library for each version of R and platform.
	LibraryRoot string
	// Library is the project's library on this machine. It is empty if no package is installed.
	Library string
	// Packages lists the locked and the installed packages, sorted by name. An installed package takes
	// precedence over its entry in the lock file, because R loads the installed one.
	Packages []Package

	read reader
}

// A reader returns the content of a file, or an error if the file must not be read.
type reader = func(path string) ([]byte, error)

// A Package is an R package of a [Project].
type Package struct {
	Name, Version string
	Locked        string // the version in the lock file; empty if the package is not locked
	Bioconductor  bool
	// Unreleased is set for a package from git, a URL, a local directory, or a repository other than CRAN and
	// Bioconductor. Its code may differ from that of the release with the same version.
	Unreleased bool

	Dir      string // the installed package, without symbolic links; empty if it is not installed
	Compiled bool   // the installed package has compiled code
}

// Open reads the project in dir. The argument r is the version of R on this machine. If r is empty, the
// project's library is ignored.
func Open(dir, r string, getenv func(string) string, read reader) (*Project, error) {
	getenv = withRenviron(dir, getenv, read)
	state := filepath.Join(dir, "renv")
	lock := filepath.Join(dir, LockName)
	root := libraryRoot(dir, getenv, read)
	active, _ := read(filepath.Join(state, "profile")) // most projects have no profiles
	if profile := cmp.Or(getenv("RENV_PROFILE"), strings.TrimSpace(string(active)), "default"); profile != "default" {
		lock = filepath.Join(state, "profiles", profile, LockName)
		root = filepath.Join(state, "profiles", profile, "renv", "library")
	}
	if path := getenv("RENV_PATHS_LOCKFILE"); strings.HasSuffix(path, "/") {
		lock = absolute(dir, path+LockName, getenv)
	} else if path != "" {
		lock = absolute(dir, path, getenv)
	}

	data, err := read(lock)
	if err != nil {
		return nil, err
	}
	version, packages, err := parseLock(data)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", lock, err)
	}

	p := &Project{Dir: dir, R: version, LibraryRoot: root, read: read}
	if library := libraryIn(root, r); library != "" {
		for _, installed := range readLibrary(library, read) {
			installed.Locked = packages[installed.Name].Locked
			packages[installed.Name] = installed
			p.Library = library
		}
	}

	for _, name := range slices.Sorted(maps.Keys(packages)) {
		p.Packages = append(p.Packages, packages[name])
	}
	return p, nil
}

// UseLibraries replaces the project's packages by those that R loads from the libraries, and adds their dependencies.
func (p *Project) UseLibraries(libraries []string) {
	installed := make(map[string]Package)
	for _, library := range slices.Backward(libraries) {
		for _, pkg := range readLibrary(library, p.read) {
			installed[pkg.Name] = pkg
		}
	}

	for i := 0; i < len(p.Packages); i++ { // the list grows
		pkg, ok := installed[p.Packages[i].Name]
		if !ok {
			continue
		}
		pkg.Locked = p.Packages[i].Locked
		p.Packages[i] = pkg
		for _, name := range p.dependencies(pkg) {
			dependency, ok := installed[name]
			if ok && !slices.ContainsFunc(p.Packages, func(other Package) bool { return other.Name == name }) {
				p.Packages = append(p.Packages, dependency)
			}
		}
	}
	slices.SortFunc(p.Packages, func(a, b Package) int { return cmp.Compare(a.Name, b.Name) })
}

// Requires returns the direct dependencies of each installed package.
func (p *Project) Requires() map[string][]string {
	requires := make(map[string][]string)
	for _, pkg := range p.Packages {
		if pkg.Dir != "" {
			requires[pkg.Name] = p.dependencies(pkg)
		}
	}
	return requires
}

// dependencies returns the packages that R loads with an installed package, except those that are part of R.
func (p *Project) dependencies(pkg Package) (names []string) {
	d := readDescription(pkg.Dir, p.read)
	for entry := range strings.SplitSeq(d["Depends"]+","+d["Imports"], ",") {
		name, _, _ := strings.Cut(entry, "(")
		name = strings.TrimSpace(name)
		isPartOfR := name == "R" || slices.Contains(basePackages, name)
		if name != "" && !isPartOfR {
			names = append(names, name)
		}
	}
	return names
}

var (
	// assignment matches a line of a .Renviron, and captures the name and the value without quotes.
	assignment = lazyregexp.New(`(?m)^[ \t]*(\w+)[ \t]*=[ \t]*["']?(.*?)["']?[ \t\r]*$`)
	// reference matches ${NAME} and ${NAME-DEFAULT}, and captures the name and the default.
	reference = lazyregexp.New(`\$\{(\w+)(?::?-([^{}]*))?\}`)
)

// withRenviron returns a function like getenv for the variables that renv sees in the project in dir. The
// project's .Renviron takes precedence over the user's, and both take precedence over getenv.
func withRenviron(dir string, getenv func(string) string, read reader) func(string) string {
	variables := make(map[string]string)
	lookup := func(name string) string {
		if value, ok := variables[name]; ok {
			return value
		}
		return getenv(name)
	}
	expand := func(text string) string {
		m := reference.FindStringSubmatch(text)
		return cmp.Or(lookup(m[1]), m[2])
	}
	for _, file := range []string{cmp.Or(getenv("R_ENVIRON_USER"), "~/.Renviron"), ".Renviron"} {
		data, _ := read(absolute(dir, file, getenv)) // both files are optional
		for _, m := range assignment.FindAllStringSubmatch(string(data), -1) {
			variables[m[1]] = reference.ReplaceAllStringFunc(m[2], expand)
		}
	}
	return lookup
}

// absolute returns the absolute form of a path that is relative to dir or starts with "~/".
func absolute(dir, path string, getenv func(string) string) string {
	if rest, ok := strings.CutPrefix(path, "~/"); ok {
		return filepath.Join(getenv("HOME"), rest)
	}
	if filepath.IsAbs(path) {
		return path
	}
	return filepath.Join(dir, path)
}

// publicRepository matches the name or URL of CRAN, Bioconductor or one of their mirrors.
var publicRepository = lazyregexp.New(`(?i)^(rspm|p3m|ppm|bioc(soft|ann|exp|workflows|books))$|\b(cran|bioconductor)\b|//(cloud\.r-project\.org|bioc-release\.)`)

// parseLock returns the version of R in a lock file, and the packages by name.
func parseLock(data []byte) (r string, packages map[string]Package, err error) {
	var lock struct {
		R struct {
			Version      string
			Repositories []struct{ Name, URL string }
		}
		Packages map[string]struct{ Version, Source, Repository string }
	}
	if err := json.Unmarshal(data, &lock); err != nil {
		return "", nil, err
	}

	packages = make(map[string]Package)
	for name, entry := range lock.Packages {
		public := entry.Repository == "" || entry.Source == "Bioconductor" || publicRepository.MatchString(entry.Repository)
		for _, repository := range lock.R.Repositories { // users choose the names of their mirrors
			public = public || (repository.Name == entry.Repository && publicRepository.MatchString(repository.URL))
		}

		packages[name] = Package{
			Name:         name,
			Version:      entry.Version,
			Locked:       entry.Version,
			Bioconductor: entry.Source == "Bioconductor",
			Unreleased:   !public || !slices.Contains([]string{"", "Repository", "CRAN", "Bioconductor"}, entry.Source),
		}
	}
	return lock.R.Version, packages, nil
}

// libraryRoot returns [Project.LibraryRoot] for the default profile of the project in dir.
func libraryRoot(dir string, getenv func(string) string, read reader) string {
	if root := getenv("RENV_PATHS_LIBRARY"); root != "" {
		return absolute(dir, root, getenv)
	}
	shared := getenv("RENV_PATHS_LIBRARY_ROOT")
	description := readDescription(dir, read)
	if shared == "" && description["Package"] != "" && strings.EqualFold(cmp.Or(description["Type"], "package"), "package") {
		shared = filepath.Join(userCache(getenv), "R", "renv", "library")
	}
	if shared == "" {
		return filepath.Join(dir, "renv", "library")
	}
	sum := md5.Sum([]byte(filepath.ToSlash(dir) + "\n"))
	return filepath.Join(absolute(dir, shared, getenv), fmt.Sprintf("%s-%x", filepath.Base(dir), sum[:4]))
}

// userCache returns the directory that R's function tools::R_user_dir uses for caches.
func userCache(getenv func(string) string) string {
	dir := filepath.Join(getenv("HOME"), ".cache")
	switch runtime.GOOS {
	case "darwin":
		dir = filepath.Join(getenv("HOME"), "Library", "Caches", "org.R-project.R")
	case "windows":
		dir = filepath.Join(getenv("LOCALAPPDATA"), "R", "cache")
	}
	return cmp.Or(getenv("R_USER_CACHE_DIR"), getenv("XDG_CACHE_HOME"), dir)
}

// usersFiles returns the user's .Renviron, and the directories in which renv stores packages for all projects.
func usersFiles(getenv func(string) string) []string {
	home := cmp.Or(getenv("HOME"), "/")
	paths := []string{cmp.Or(getenv("R_ENVIRON_USER"), "~/.Renviron"), filepath.Join(userCache(getenv), "R", "renv")}

	getenv = withRenviron(home, getenv, os.ReadFile)
	for _, name := range []string{"ROOT", "CACHE", "LIBRARY", "LIBRARY_ROOT"} {
		paths = append(paths, filepath.SplitList(getenv("RENV_PATHS_"+name))...)
	}
	for i, path := range paths {
		paths[i] = absolute(home, path, getenv)
	}
	return paths
}

// libraryIn returns the library below root for version r of R, or "". Its path is [SYSTEM/]R-X.Y/PLATFORM.
// If several builds of R have a library, libraryIn returns the one that was changed last.
func libraryIn(root, r string) (library string) {
	var newest time.Time
	for _, system := range append(subdirectories(root), root) {
		for _, dir := range subdirectories(filepath.Join(system, "R-"+Minor(r))) {
			info, err := os.Stat(dir)
			if err == nil && info.ModTime().After(newest) {
				library = dir
				newest = info.ModTime()
			}
		}
	}
	return library
}

// subdirectories returns the paths of the directories in dir, with symbolic links resolved.
func subdirectories(dir string) (paths []string) {
	entries, _ := os.ReadDir(dir) // a missing directory has none
	for _, e := range entries {
		path, err := filepath.EvalSymlinks(filepath.Join(dir, e.Name()))
		if err == nil && !e.Type().IsRegular() && !strings.HasPrefix(e.Name(), ".") {
			paths = append(paths, path)
		}
	}
	return paths
}

// readLibrary returns the packages that are installed in a library.
func readLibrary(library string, read reader) (packages []Package) {
	for _, dir := range subdirectories(library) {
		d := readDescription(dir, read)
		if d["Package"] == "" {
			continue
		}
		_, err := os.Stat(filepath.Join(dir, "libs"))
		bioconductor := d["biocViews"] != "" && (d["Repository"] == "" || strings.HasPrefix(d["Repository"], "Bioconductor"))
		fromRepository := slices.Contains([]string{"", "standard", "cran", "repository", "bioc", "bioconductor"}, d["RemoteType"])
		packages = append(packages, Package{
			Name:         d["Package"],
			Version:      d["Version"],
			Bioconductor: bioconductor,
			Unreleased:   !fromRepository || (!bioconductor && !publicRepository.MatchString(d["Repository"])),
			Dir:          dir,
			Compiled:     err == nil,
		})
	}
	return packages
}

// readDescription returns the fields of the file DESCRIPTION in dir. It returns none if the file is missing.
func readDescription(dir string, read reader) map[string]string {
	data, _ := read(filepath.Join(dir, "DESCRIPTION"))
	fields := make(map[string]string)
	name := ""
	for line := range strings.Lines(string(data)) {
		if line[0] != ' ' && line[0] != '\t' { // an indented line continues the previous field
			name, line, _ = strings.Cut(line, ":")
		}
		fields[name] = strings.TrimSpace(fields[name] + " " + line)
	}
	return fields
}

// Activated reports whether R activates renv when it starts in the project's directory.
func (p *Project) Activated() bool {
	profile, _ := p.read(filepath.Join(p.Dir, ".Rprofile")) // a missing profile activates nothing
	for line := range strings.Lines(string(profile)) {
		code, _, _ := strings.Cut(line, "#")
		if strings.Contains(code, "activate.R") {
			return true
		}
	}
	return false
}

// Minor returns the first two numbers of a version of R. Packages are built for one such version.
func Minor(version string) string {
	parts := strings.SplitN(version, ".", 3)
	return strings.Join(parts[:min(2, len(parts))], ".")
}

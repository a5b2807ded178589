package inventory

import (
	"cmp"
	"encoding/json"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/staging/disk"
)

const (
	maxDepth    = 8       // levels below a directory in which Read searches for installations
	maxFileSize = 4 << 20 // bytes that are read from one file
)

// Read lists the packages in dirs. Each directory is a site-packages directory, or is or contains any of these:
//
//   - a conda environment, with the Python and R packages in it;
//   - a virtual environment;
//   - a node_modules directory;
//   - an R library;
//   - a Julia depot, or one package of it;
//   - a Java runtime.
//
// Read skips files that it cannot read or parse.
func Read(dirs ...string) List {
	return reader{disk.FS{Dir: disk.Paths{}}}.read(dirs) //nolint:forbidigo // untrusted installations need ReadWithin
}

// ReadWithin is like [Read] for directories in root. It follows no symbolic link that is absolute or leads out of root.
func ReadWithin(root *os.Root, dirs ...string) List { return reader{disk.FS{Dir: root}}.read(dirs) }

// A reader reads the files of installations.
type reader struct{ files disk.FS }

// entries returns the entries of a directory, or nil if it cannot be read.
func (r reader) entries(dir string) []fs.DirEntry {
	entries, _ := fs.ReadDir(r.files, dir)
	return entries
}

func (r reader) read(dirs []string) List {
	var list List
	for _, dir := range dirs {
		found := r.readSitePackages(dir)
		if found == nil {
			found = r.search(dir, maxDepth)
		}
		list = append(list, found...)
	}
	return list.normalized()
}

// search lists the packages of the installation in dir. If dir has none, it searches the subdirectories.
func (r reader) search(dir string, depth int) (list List) {
	for _, read := range []func(dir string) List{
		r.readConda,
		r.readVenv,
		r.readNodeModules,
		r.readJava,
		r.readJuliaDepot,
		r.readJuliaPackage,
		r.readRLibrary,
	} {
		list = read(dir)
		if len(list) > 0 {
			return list
		}
	}

	entries := r.entries(dir)
	for _, entry := range entries {
		if entry.IsDir() && depth > 0 {
			list = append(list, r.search(filepath.Join(dir, entry.Name()), depth-1)...)
		}
	}
	return list
}

// readConda lists the packages of a conda environment, whose records are named NAME-VERSION-BUILD.json.
func (r reader) readConda(prefix string) (list List) {
	versions := make(map[string]string) // by the name that a Python package would have
	for _, file := range r.names(filepath.Join(prefix, "conda-meta")) {
		record, isRecord := strings.CutSuffix(file, ".json")
		parts := strings.Split(record, "-")
		n := len(parts)
		if !isRecord || n < 3 {
			continue
		}

		p := Package{Ecosystem: Conda, Name: strings.Join(parts[:n-2], "-"), Version: parts[n-2], Build: parts[n-1]}
		versions[pythonName(p.Name)] = p.Version
		list = append(list, p)
	}
	if list == nil {
		return nil
	}

	for _, dir := range r.sitePackages(prefix) {
		for _, name := range r.names(dir) {
			p, ok := r.readDistribution(dir, name)
			if ok && versions[p.Name] != p.Version && strings.TrimSpace(r.readText(dir, name, "INSTALLER")) != "conda" {
				list = append(list, p)
			}
		}
	}
	return append(list, r.readRLibrary(filepath.Join(prefix, "lib", "R", "library"))...)
}

// readVenv lists the interpreter and the packages of a virtual environment.
func (r reader) readVenv(prefix string) List {
	config := r.readText(prefix, "pyvenv.cfg")
	if config == "" {
		return nil
	}
	version := cmp.Or(field(config, "version", "="), field(config, "version_info", "="))
	list := List{{Ecosystem: Python, Name: "python", Version: firstParts(version, 3)}}
	for _, dir := range r.sitePackages(prefix) {
		list = append(list, r.readSitePackages(dir)...)
	}
	return list
}

// sitePackages returns the directories in which an environment may have Python packages.
func (r reader) sitePackages(prefix string) []string {
	dirs := []string{filepath.Join(prefix, "Lib", "site-packages")}
	for _, name := range r.names(filepath.Join(prefix, "lib")) {
		if strings.HasPrefix(name, "python") || strings.HasPrefix(name, "pypy") {
			dirs = append(dirs, filepath.Join(prefix, "lib", name, "site-packages"))
		}
	}
	return dirs
}

func (r reader) readSitePackages(dir string) (list List) {
	for _, name := range r.names(dir) {
		if p, ok := r.readDistribution(dir, name); ok {
			list = append(list, p)
		}
	}
	return list
}

// readDistribution returns the Python package that the entry name of dir describes. Such an entry is named
// NAME-VERSION.dist-info or NAME[-VERSION[-PYTHON]].egg-info.
func (r reader) readDistribution(dir, name string) (p Package, ok bool) {
	extension := filepath.Ext(name)
	if extension != ".dist-info" && extension != ".egg-info" {
		return p, false
	}
	project, rest, _ := strings.Cut(strings.TrimSuffix(name, extension), "-")
	version, _, _ := strings.Cut(rest, "-")
	if version == "" {
		version = field(r.readText(dir, name, "PKG-INFO"), "Version", ":")
	}
	p = Package{Ecosystem: Python, Name: pythonName(project), Version: version}
	p.Implicit = slices.Contains([]string{"pip", "setuptools", "wheel"}, p.Name)
	return p, true
}

// pythonName normalizes the name of a Python package.
func pythonName(name string) string {
	isSeparator := func(r rune) bool { return r == '-' || r == '_' || r == '.' }
	return strings.Join(strings.FieldsFunc(strings.ToLower(name), isSeparator), "-")
}

// readNodeModules lists the packages in a node_modules directory, and in the ones that are nested in it.
func (r reader) readNodeModules(dir string) List {
	if filepath.Base(dir) != "node_modules" {
		return nil
	}
	list := r.readNodePackages(dir, "")
	for _, name := range r.names(filepath.Join(dir, ".pnpm")) {
		list = append(list, r.readNodePackages(filepath.Join(dir, ".pnpm", name, "node_modules"), "")...)
	}
	return list
}

// readNodePackages lists the packages in dir, whose names start with scope. A package that is a symbolic
// link counts as implicit, because it may be a workspace that is sent with the project.
func (r reader) readNodePackages(dir, scope string) (list List) {
	entries := r.entries(dir)
	for _, entry := range entries {
		path := filepath.Join(dir, entry.Name())
		if entry.IsDir() && strings.HasPrefix(entry.Name(), "@") {
			list = append(list, r.readNodePackages(path, entry.Name()+"/")...)
			continue
		}

		var manifest struct {
			Version string
			OS, CPU json.RawMessage
		}
		if json.Unmarshal([]byte(r.readText(path, "package.json")), &manifest) != nil {
			continue
		}

		list = append(list, Package{
			Ecosystem: NPM,
			Name:      scope + entry.Name(),
			Version:   manifest.Version,
			Implicit:  manifest.OS != nil || manifest.CPU != nil || !entry.IsDir(),
		})
		if entry.IsDir() {
			list = append(list, r.readNodePackages(filepath.Join(path, "node_modules"), "")...)
		}
	}
	return list
}

func (r reader) readJava(home string) List {
	version := field(r.readText(home, "release"), "JAVA_VERSION", "=")
	if version == "" {
		return nil
	}
	return List{{Ecosystem: Java, Name: "java", Version: version}}
}

// readJuliaDepot lists the packages of a depot, which are in packages/NAME/SLUG.
func (r reader) readJuliaDepot(depot string) (list List) {
	packages := filepath.Join(depot, "packages")
	for _, name := range r.names(packages) {
		for _, slug := range r.names(filepath.Join(packages, name)) {
			list = append(list, r.readJuliaPackage(filepath.Join(packages, name, slug))...)
		}
	}
	return list
}

// readJuliaPackage lists the package in dir, if dir is a directory packages/NAME/SLUG of a depot.
func (r reader) readJuliaPackage(dir string) List {
	parent := filepath.Dir(dir)
	if filepath.Base(filepath.Dir(parent)) != "packages" {
		return nil
	}
	version := field(cmp.Or(r.readText(dir, "JuliaProject.toml"), r.readText(dir, "Project.toml")), "version", "=")
	if version == "" {
		return nil
	}
	return List{{Ecosystem: Julia, Name: filepath.Base(parent), Version: version}}
}

// readRLibrary lists the packages of an R library. The version of the package "base" is that of R.
func (r reader) readRLibrary(dir string) (list List) {
	for _, name := range r.names(dir) {
		description := r.readText(dir, name, "DESCRIPTION")
		if field(description, "Package", ":") != name {
			continue
		}
		list = append(list, Package{
			Ecosystem: R,
			Name:      name,
			Version:   field(description, "Version", ":"),
			Implicit:  field(description, "Priority", ":") != "" || name == "translations" || name == "renv",
		})
	}
	return list
}

// names returns the names in a directory, or nil if it cannot be read.
func (r reader) names(dir string) (list []string) {
	entries := r.entries(dir)
	for _, entry := range entries {
		list = append(list, entry.Name())
	}
	return list
}

// readText returns the content of the regular file whose path has the given elements, or "" if the file cannot
// be read.
func (r reader) readText(elements ...string) string {
	f, err := r.files.OpenRegular(filepath.Join(elements...))
	if err != nil {
		return ""
	}
	defer f.Close()
	data, _ := io.ReadAll(io.LimitReader(f, maxFileSize))
	return string(data)
}

// field returns the value in the first unindented line of text that has the form NAME SEPARATOR VALUE, without
// quotes. It returns "" if there is no such line.
func field(text, name, separator string) string {
	for line := range strings.Lines(text) {
		before, value, ok := strings.Cut(line, separator)
		if ok && strings.TrimRight(before, " \t") == name {
			return strings.Trim(value, "\" \t\r\n")
		}
	}
	return ""
}

// firstParts returns the first n parts of a version whose parts are separated by dots.
func firstParts(version string, n int) string {
	parts := strings.Split(version, ".")
	return strings.Join(parts[:min(n, len(parts))], ".")
}

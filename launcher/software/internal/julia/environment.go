package julia

import (
	"cmp"
	"encoding/hex"
	"fmt"
	"hash/crc32"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"github.com/zorilla-grid/zorilla/launcher/software/internal/localfs"
)

// ProjectNames lists the names of a project file, in order of precedence.
var ProjectNames = []string{"JuliaProject.toml", "Project.toml"}

// Names of the files of an environment that this package generates.
const (
	ProjectName     = "Project.toml"
	ManifestName    = "Manifest.toml"
	PreferencesName = "LocalPreferences.toml"
)

// A table is a TOML table.
type table = map[string]any

// An Environment is a project file with its manifest.
type Environment struct {
	Project  string // path of the project file
	Manifest string // path of the manifest; empty if the project has none

	project     table
	manifest    table
	manifestDir string // the directory to which the paths in manifest are relative
	preferences []byte
}

// A Package is an entry of a manifest. A standard library has neither Tree nor Path.
type Package struct {
	Name, UUID, Version string
	Tree                string // git's hash of the package's files, if the package is in a depot
	Path                string // absolute path of the package, if it was added with Pkg.develop

	deps []string // names of the dependencies
}

// A reader returns the content of a file, or an error if the file must not be read.
type reader = func(path string) ([]byte, error)

// Open reads the environment with the given project file, as a Julia of the given version would.
func Open(project, version string, read reader) (*Environment, error) {
	e := &Environment{Project: project}
	var err error
	if e.project, err = readTable(project, read); err != nil {
		return nil, err
	}

	if path := firstFile(e.Dir(), "JuliaLocalPreferences.toml", PreferencesName); path != "" {
		if e.preferences, err = read(path); err != nil {
			return nil, err
		}
	}

	dir := workspaceRoot(e.Dir(), read)
	names := []string{"JuliaManifest.toml", ManifestName}
	if name := text(e.project, "manifest"); name != "" {
		names = slices.Insert(names, 0, name)
	} else if version != "" {
		names = slices.Insert(names, 0, "JuliaManifest-v"+Minor(version)+".toml", "Manifest-v"+Minor(version)+".toml")
	}
	e.Manifest = firstFile(dir, names...)
	if e.Manifest == "" {
		return e, nil
	}
	return e, e.readManifest(e.Manifest, read)
}

func (e *Environment) readManifest(path string, read reader) (err error) {
	e.manifestDir = filepath.Dir(path)
	if e.manifest, err = readTable(path, read); err != nil {
		return err
	}
	if e.manifest["manifest_format"] == nil { // before Julia 1.7, the entries were at the top level
		e.manifest = table{"manifest_format": "2.0", "deps": e.manifest}
	}
	return nil
}

// workspaceRoot returns the directory of the outermost workspace that the project in dir belongs to, or dir.
// The projects of a workspace share one manifest.
func workspaceRoot(dir string, read reader) string {
	for parent := dir; parent != filepath.Dir(parent); {
		parent = filepath.Dir(parent)
		project, _ := readTable(firstFile(parent, ProjectNames...), read) // most directories have no project
		members, _ := subtable(project, "workspace")["projects"].([]any)
		if slices.ContainsFunc(members, func(member any) bool { return localfs.Absolute(parent, fmt.Sprint(member)) == dir }) {
			dir = parent
		}
	}
	return dir
}

// Dir returns the directory of the project file.
func (e *Environment) Dir() string { return filepath.Dir(e.Project) }

// IsPackage reports whether the project is itself a package, with source files in its directory.
func (e *Environment) IsPackage() bool { return text(e.project, "uuid") != "" }

// NeedsResolving reports whether the project has dependencies, but no manifest with their versions.
func (e *Environment) NeedsResolving() bool {
	return e.Manifest == "" && len(subtable(e.project, "deps")) > 0
}

// Deps returns the sorted names of the packages that code can import from the environment.
func (e *Environment) Deps() []string {
	names := slices.Collect(maps.Keys(subtable(e.project, "deps")))
	if e.IsPackage() {
		names = append(names, text(e.project, "name"))
	}
	slices.Sort(names)
	return names
}

// Sources returns the absolute paths in the project's table [sources].
func (e *Environment) Sources() (paths []string) {
	sources := subtable(e.project, "sources")
	for _, name := range slices.Sorted(maps.Keys(sources)) {
		if path := text(subtable(sources, name), "path"); path != "" {
			paths = append(paths, localfs.Absolute(e.Dir(), path))
		}
	}
	return paths
}

// Packages returns the packages of the manifest that the project needs, directly or indirectly.
func (e *Environment) Packages() (packages []Package) {
	names := slices.Sorted(maps.Keys(subtable(e.project, "deps")))
	for i := 0; i < len(names); i++ {
		for _, entry := range e.entries(names[i]) {
			p := Package{
				Name:    names[i],
				UUID:    text(entry, "uuid"),
				Version: text(entry, "version"),
				Tree:    text(entry, "git-tree-sha1"),
				deps:    slices.Sorted(maps.Keys(subtable(entry, "deps"))),
			}

			if path := text(entry, "path"); path != "" {
				p.Path = localfs.Absolute(e.manifestDir, path)
			}
			list, _ := entry["deps"].([]any) // the dependencies are a table only if names are ambiguous
			for _, name := range list {
				p.deps = append(p.deps, fmt.Sprint(name))
			}
			for _, name := range p.deps {
				if !slices.Contains(names, name) {
					names = append(names, name)
				}
			}

			packages = append(packages, p)
		}
	}
	return packages
}

// entries returns the manifest's entries with the given name. Different packages may have the same name.
func (e *Environment) entries(name string) (entries []table) {
	list, _ := subtable(e.manifest, "deps")[name].([]any)
	for _, item := range list {
		if entry, ok := item.(table); ok {
			entries = append(entries, entry)
		}
	}
	return entries
}

// DepotPath returns the slash-separated directory of the package in a depot, or "" if it has no Tree. The
// last element is computed as in Julia's Base.version_slug.
func (p Package) DepotPath() string {
	if p.Tree == "" {
		return ""
	}
	uuid, _ := hex.DecodeString(strings.ReplaceAll(p.UUID, "-", "")) // Julia reports invalid manifests
	tree, _ := hex.DecodeString(p.Tree)
	slices.Reverse(uuid)
	sum := crc32.Checksum(append(uuid, tree...), crc32.MakeTable(crc32.Castagnoli))
	const digits = "ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789"
	var slug [5]byte
	for i := range slug {
		slug[i] = digits[sum%uint32(len(digits))]
		sum /= uint32(len(digits))
	}
	return "packages/" + p.Name + "/" + string(slug[:])
}

// Files returns the contents of the environment's files by name, for use in another directory. The function
// move gets the absolute path of each developed package, and returns the path to write. The URLs of
// repositories lose their credentials.
func (e *Environment) Files(move func(path string) string) (map[string][]byte, error) {
	return e.encode(move, withoutCredentials)
}

// encode is like [Environment.Files], but passes the URL of each repository through the function address.
func (e *Environment) encode(move, address func(string) string) (map[string][]byte, error) {
	relocate := func(entry table, dir, urlKey string) table {
		entry = maps.Clone(entry)
		if path := text(entry, "path"); path != "" {
			entry["path"] = move(localfs.Absolute(dir, path))
		}
		if repository := text(entry, urlKey); strings.Contains(repository, ":") {
			entry[urlKey] = address(repository)
		} else if repository != "" {
			entry[urlKey] = localfs.Absolute(dir, repository)
		}
		return entry
	}

	project := maps.Clone(e.project)
	delete(project, "manifest")
	if old := subtable(project, "sources"); old != nil {
		sources := make(table)
		for name := range old {
			sources[name] = relocate(subtable(old, name), e.Dir(), "url")
		}
		project["sources"] = sources
	}

	tables := map[string]table{ProjectName: project}
	if e.manifest != nil {
		deps := make(map[string][]table)
		for name := range subtable(e.manifest, "deps") {
			for _, entry := range e.entries(name) {
				deps[name] = append(deps[name], relocate(entry, e.manifestDir, "repo-url"))
			}
		}
		tables[ManifestName] = maps.Clone(e.manifest)
		tables[ManifestName]["deps"] = deps
	}

	files := make(map[string][]byte)
	for name, t := range tables {
		var err error
		if files[name], err = toml.Marshal(t); err != nil {
			return nil, fmt.Errorf("%s: %w", e.Project, err)
		}
	}
	if e.preferences != nil {
		files[PreferencesName] = e.preferences
	}
	return files, nil
}

// withoutCredentials removes the user names and passwords from the URLs in a text.
func withoutCredentials(text string) string { return credentials.ReplaceAllString(text, "://") }

// dependenciesOnly returns a copy of the environment that is neither a package nor a workspace. Such an
// environment works without the project's other files.
func (e *Environment) dependenciesOnly() *Environment {
	c := *e
	c.project = maps.Clone(e.project)
	for _, key := range []string{"name", "uuid", "version", "workspace", "extensions", "apps"} {
		delete(c.project, key)
	}
	return &c
}

// Without returns an environment for precompilation. It depends directly on all of e's packages, except
// those for which omit returns true and those that depend on an omitted package.
func (e *Environment) Without(omit func(Package) bool) *Environment {
	packages := e.Packages()
	omitted := make(map[string]bool)

	for changed := true; changed; {
		changed = false
		for _, p := range packages {
			if !omitted[p.Name] && (omit(p) || slices.ContainsFunc(p.deps, func(name string) bool { return omitted[name] })) {
				omitted[p.Name] = true
				changed = true
			}
		}
	}

	direct := make(table)
	entries := make(table)
	for _, p := range packages {
		if omitted[p.Name] {
			continue
		}
		entries[p.Name] = subtable(e.manifest, "deps")[p.Name]
		if cmp.Or(p.Tree, p.Path) != "" {
			direct[p.Name] = p.UUID
		}
	}

	c := *e
	c.manifest = table{"manifest_format": "2.0", "deps": entries}
	c.project = table{"deps": direct}
	for _, key := range []string{"preferences", "extras"} { // both determine the preferences of packages
		if e.project[key] != nil {
			c.project[key] = e.project[key]
		}
	}
	return &c
}

func readTable(path string, read reader) (table, error) {
	data, err := read(path)
	if err != nil {
		return nil, err
	}
	t := make(table)
	if err := toml.Unmarshal(data, &t); err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	return t, nil
}

func text(t table, key string) string {
	s, _ := t[key].(string)
	return s
}

func subtable(t table, key string) table {
	sub, _ := t[key].(table)
	return sub
}

// firstFile returns the path of the first named file that exists in dir, or "".
func firstFile(dir string, names ...string) string {
	for _, name := range names {
		path := localfs.Absolute(dir, name)
		info, err := os.Stat(path)
		if err == nil && info.Mode().IsRegular() {
			return path
		}
	}
	return ""
}

package packages

import (
	"archive/zip"
	"bytes"
	"cmp"
	"crypto/sha256"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"maps"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pelletier/go-toml/v2"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/gat/lazyregexp"
)

// A localPackage is a package whose source is in the project's directory: the project itself, or another
// member of its workspace. Each worker has its own copy of that source, so the installed package refers to
// the copy of the worker that imports it.
type localPackage struct {
	Name    string
	Version string
	Scripts map[string]string            // maps each command to the function that it calls
	Entries map[string]map[string]string // other entry points
	Sources []string                     // module directories, as slash-separated paths relative to the project's root
}

// A pyproject holds the fields of a pyproject.toml that this package uses.
type pyproject struct {
	Project struct {
		Name        string                       `toml:"name"`
		Version     string                       `toml:"version"`
		Dynamic     []string                     `toml:"dynamic"`
		Scripts     map[string]string            `toml:"scripts"`
		GUIScripts  map[string]string            `toml:"gui-scripts"`
		EntryPoints map[string]map[string]string `toml:"entry-points"`
	} `toml:"project"`
	Build *struct {
		Backend string `toml:"build-backend"`
	} `toml:"build-system"`
	Tool struct {
		UV struct {
			Package *bool `toml:"package"`
			Backend struct {
				Root *string `toml:"module-root"`
			} `toml:"build-backend"`
		} `toml:"uv"`
		Setuptools struct {
			Dir      map[string]string `toml:"package-dir"`
			Packages any               `toml:"packages"` // a list, or a table with find.where
		} `toml:"setuptools"`
	} `toml:"tool"`
}

// static reports whether the file declares all the metadata that is needed to lock the package (PEP 621).
func (p *pyproject) static() bool {
	return p.Project.Name != "" && !slices.ContainsFunc(p.Project.Dynamic, func(field string) bool {
		return slices.Contains([]string{"version", "dependencies", "optional-dependencies", "requires-python"}, field)
	})
}

// compiled lists the build backends of packages that are not pure Python.
var compiled = []string{"maturin", "scikit_build_core", "mesonpy", "setuptools_rust", "cmake"}

// readProject reads a pyproject.toml. A missing file gives an empty result.
func readProject(file string) (*pyproject, error) {
	data, err := readIfExists(file)
	if err != nil {
		return nil, err
	}
	p := new(pyproject)
	if err := toml.Unmarshal(data, p); err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	return p, nil
}

// localPackageOf describes the package in dir, which must be below the project's root. The locked argument
// is the package's name in a lock file. If locked is empty, the result may be nil, because a project need
// not be a package.
func localPackageOf(root, dir, locked string) (*localPackage, error) {
	p, err := readProject(filepath.Join(dir, "pyproject.toml"))
	if err != nil {
		return nil, err
	}
	isPackage := p.Build != nil
	if p.Tool.UV.Package != nil {
		isPackage = *p.Tool.UV.Package
	}
	p.Project.Name = cmp.Or(p.Project.Name, locked)
	if locked == "" && (p.Project.Name == "" || !isPackage) {
		return nil, nil
	}
	if p.Build != nil && slices.ContainsFunc(compiled, func(s string) bool { return strings.HasPrefix(p.Build.Backend, s) }) {
		return nil, hint.Errorf(fmt.Errorf("the package %s must be compiled by %s, so it cannot run from its source directory", p.Project.Name, p.Build.Backend),
			"to install only its dependencies, add --packages requirements.txt")
	}
	below, err := filepath.Rel(root, dir)
	if err != nil || !filepath.IsLocal(below) {
		return nil, hint.Errorf(fmt.Errorf("the package %s is in %s, outside the project", p.Project.Name, dir),
			"add --dir DIR, with a directory that contains both the project and the package")
	}
	own := &localPackage{Name: p.Project.Name, Version: p.Project.Version, Scripts: make(map[string]string), Entries: p.Project.EntryPoints}
	if own.Version == "" {
		own.Version = "0"
	}
	maps.Copy(own.Scripts, p.Project.Scripts)
	maps.Copy(own.Scripts, p.Project.GUIScripts)
	for _, source := range p.sources(dir) {
		own.Sources = append(own.Sources, path.Join(filepath.ToSlash(below), source))
	}
	return own, nil
}

// sources returns the directories that hold the package's modules, relative to the package's directory
// dir.
func (p *pyproject) sources(dir string) []string {
	if root := p.Tool.UV.Backend.Root; root != nil {
		return []string{*root}
	}
	if where, ok := p.Tool.Setuptools.Dir[""]; ok {
		return []string{where}
	}
	if table, ok := p.Tool.Setuptools.Packages.(map[string]any); ok {
		find, _ := table["find"].(map[string]any)
		list, _ := find["where"].([]any)
		var where []string
		for _, v := range list {
			if s, ok := v.(string); ok {
				where = append(where, s)
			}
		}
		if len(where) > 0 {
			return where
		}
	}
	if info, err := os.Stat(filepath.Join(dir, "src")); err == nil && info.IsDir() {
		return []string{"src"}
	}
	return []string{"."}
}

var notInNames = lazyregexp.New(`[^A-Za-z0-9.]+`)

// wheel builds the wheel that a host installs. The wheel has no modules. Instead it adds the worker's own
// copy of the source to Python's module search path.
func (p *localPackage) wheel() (name string, data []byte, err error) {
	var paths strings.Builder
	for _, source := range p.Sources { // Python executes the lines of a .pth file that begin with import
		fmt.Fprintf(&paths, "import os, sys; 'ZORILLA_SCRATCH' in os.environ and sys.path.append(os.path.normpath(os.path.join(os.environ['ZORILLA_SCRATCH'], %s)))\n", pythonLiteral(source))
	}
	return p.wheelOf(map[string]string{strings.ToLower(notInNames.ReplaceAllString(p.Name, "_")) + ".pth": paths.String()})
}

// wheelOf builds a wheel from files, to which it adds the package's metadata.
func (p *localPackage) wheelOf(files map[string]string) (name string, data []byte, err error) {
	stem := strings.ToLower(notInNames.ReplaceAllString(p.Name, "_")) + "-" + notInNames.ReplaceAllString(p.Version, "_")
	info := stem + ".dist-info/"
	files[info+"METADATA"] = fmt.Sprintf("Metadata-Version: 2.1\nName: %s\nVersion: %s\n", p.Name, p.Version)
	var entries strings.Builder
	groups := map[string]map[string]string{"console_scripts": p.Scripts}
	maps.Copy(groups, p.Entries)
	for _, group := range slices.Sorted(maps.Keys(groups)) {
		fmt.Fprintf(&entries, "[%s]\n", group)
		for _, name := range slices.Sorted(maps.Keys(groups[group])) {
			fmt.Fprintf(&entries, "%s = %s\n", name, groups[group][name])
		}
	}
	files[info+"entry_points.txt"] = entries.String()
	return packWheel(stem, files)
}

// packWheel builds a wheel for all platforms from files, which must include the metadata. The stem is
// NAME-VERSION.
func packWheel(stem string, files map[string]string) (name string, data []byte, err error) {
	info := stem + ".dist-info/"
	files[info+"WHEEL"] = "Wheel-Version: 1.0\nGenerator: zorilla\nRoot-Is-Purelib: true\nTag: py3-none-any\n"
	var record strings.Builder
	for _, name := range slices.Sorted(maps.Keys(files)) {
		sum := sha256.Sum256([]byte(files[name]))
		fmt.Fprintf(&record, "%s,sha256=%s,%d\n", name, base64.RawURLEncoding.EncodeToString(sum[:]), len(files[name]))
	}
	files[info+"RECORD"] = record.String() + info + "RECORD,,\n"
	var b bytes.Buffer
	z := zip.NewWriter(&b)
	for _, name := range slices.Sorted(maps.Keys(files)) {
		f, err := z.Create(name)
		if err == nil {
			_, err = f.Write([]byte(files[name]))
		}
		if err != nil {
			return "", nil, err
		}
	}
	err = z.Close()
	return stem + "-py3-none-any.whl", b.Bytes(), err
}

// pythonLiteral returns s as a Python string literal.
func pythonLiteral(s string) string {
	return "'" + strings.NewReplacer(`\`, `\\`, `'`, `\'`, "\n", `\n`).Replace(s) + "'"
}

// addLocal adds the wheel of a [localPackage] to the files that are sent to hosts, and returns its entry
// for the lock file.
func (w *preparation) addLocal(p *localPackage) (lockedPackage, error) {
	name, data, err := p.wheel()
	if err != nil {
		return lockedPackage{}, err
	}
	if err := w.write("wheels/"+name, data); err != nil {
		return lockedPackage{}, err
	}
	return lockedPackage{Name: p.Name, Version: p.Version, Wheels: []artefact{{Path: "wheels/" + name, Hashes: map[string]string{"sha256": sumOf(data)}}}}, nil
}

// sumOf returns the SHA-256 of data in hexadecimal, as in lock files.
func sumOf(data []byte) string {
	sum := sha256.Sum256(data)
	return hex.EncodeToString(sum[:])
}

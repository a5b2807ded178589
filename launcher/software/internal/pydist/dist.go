// Package pydist reads the Python packages that are installed in an environment, and turns them back into
// wheels. Python's specifications call such a package a distribution.
//
// The package relies only on the files that installers write: RECORD, WHEEL, METADATA, direct_url.json, and the
// .pth files and finders of editable packages. It runs no Python code, and changes no environment.
package pydist

import (
	"bytes"
	"encoding/csv"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// An Env is a virtual or conda environment.
type Env struct {
	Prefix string
	Site   string // the directory site-packages; empty if there is none
	Dists  []*Dist
}

// A Dist is an installed package.
type Dist struct {
	Name    string // normalized, as by [Normalize]
	Version string
	Info    string // the .dist-info directory
	Direct  bool   // the package was installed from a file, directory or URL, and not from a registry
	Source  string // the source directory of an editable package; otherwise empty

	prefix string
}

// Open lists the packages in the environment prefix. It omits packages without a RECORD, whose files
// [Env.Strays] reports.
func Open(prefix string) (*Env, error) {
	e := &Env{Prefix: prefix, Site: siteOf(prefix)}
	if e.Site == "" {
		return e, nil
	}

	entries, err := os.ReadDir(e.Site)
	if err != nil {
		return nil, err
	}

	for _, entry := range entries {
		d := &Dist{Info: filepath.Join(e.Site, entry.Name()), prefix: prefix}
		d.Name, d.Version = parseInfoName(entry.Name())
		if d.Name == "" || !exists(filepath.Join(d.Info, "RECORD")) {
			continue
		}
		if err := d.readOrigin(); err != nil {
			return nil, fmt.Errorf("read the origin of %s: %w", d.Name, err)
		}
		e.Dists = append(e.Dists, d)
	}
	return e, nil
}

// siteOf returns the directory site-packages of an environment, or "" if there is none.
func siteOf(prefix string) string {
	lib := filepath.Join(prefix, "lib")
	entries, _ := os.ReadDir(lib) // an environment on Windows has Lib instead
	for _, entry := range entries {
		site := filepath.Join(lib, entry.Name(), "site-packages")
		if entry.IsDir() && exists(site) { // IsDir is false for conda's link from python3.1 to python3.12
			return site
		}
	}
	if site := filepath.Join(prefix, "Lib", "site-packages"); exists(site) {
		return site
	}
	return ""
}

// standardLibrary matches the name of the directory that contains site-packages in an environment of CPython.
var standardLibrary = lazyregexp.New(`^(python[\d.]+|Lib)$`)

// Variant returns a name such as "pypy3.10" or "python3.13t" if the environment does not use the standard build of
// CPython, and "" otherwise.
func (e *Env) Variant() string {
	name := filepath.Base(filepath.Dir(e.Site))
	if e.Site == "" || standardLibrary.MatchString(name) {
		return ""
	}
	return name
}

func exists(path string) bool {
	_, err := os.Stat(path)
	return err == nil
}

var separators = lazyregexp.New(`[-_.]+`)

// Normalize returns the form in which package names are compared, such as "ruamel-yaml" for "Ruamel.YAML".
func Normalize(name string) string { return strings.ToLower(separators.ReplaceAllString(name, "-")) }

var infoName = lazyregexp.New(`^(\w.*?)-(\d[^-]*)(?:-py[\d.]+)?\.(?:dist|egg)-info$`)

// parseInfoName returns the package name and version in the name of a .dist-info or .egg-info directory. Both
// are empty for any other name.
func parseInfoName(base string) (name, version string) {
	m := infoName.FindStringSubmatch(base)
	if m == nil {
		return "", ""
	}
	return Normalize(m[1]), m[2]
}

// Versions returns the version of each package in the directories of a module search path. As in Python, the
// first directory takes precedence. It ignores directories that it cannot read.
func Versions(dirs []string) map[string]string {
	versions := make(map[string]string)
	for _, dir := range slices.Backward(dirs) {
		entries, _ := os.ReadDir(dir)
		for _, entry := range entries {
			if name, version := parseInfoName(entry.Name()); name != "" {
				versions[name] = version
			}
		}
	}
	return versions
}

// Named returns the package with the given name, or nil if it is not installed.
func (e *Env) Named(name string) *Dist {
	name = Normalize(name)
	i := slices.IndexFunc(e.Dists, func(d *Dist) bool { return d.Name == name })
	if i < 0 {
		return nil
	}
	return e.Dists[i]
}

// readOrigin sets d.Direct and d.Source from direct_url.json (PEP 610).
func (d *Dist) readOrigin() error {
	data, err := os.ReadFile(filepath.Join(d.Info, "direct_url.json"))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err != nil {
		return err
	}

	var origin struct {
		URL          string
		Subdirectory string
		Dir          struct{ Editable bool } `json:"dir_info"`
	}
	if err := json.Unmarshal(data, &origin); err != nil {
		return err
	}

	d.Direct = true
	if origin.Dir.Editable {
		d.Source = filepath.Join(PathOfURL(origin.URL), origin.Subdirectory)
	}
	return nil
}

// PathOfURL returns the local path in a file URL. It returns any other text unchanged.
func PathOfURL(text string) string {
	u, err := url.Parse(text)
	if err != nil || u.Scheme != "file" {
		return text
	}
	if u.Opaque != "" {
		return u.Opaque
	}
	if rest := strings.TrimPrefix(u.Path, "/"); filepath.VolumeName(rest) != "" {
		return filepath.FromSlash(rest)
	}
	return filepath.FromSlash(u.Path)
}

// headers returns the values of a header in one of the package's metadata files. A missing file has none.
func (d *Dist) headers(file, name string) (values []string) {
	text, _ := os.ReadFile(filepath.Join(d.Info, file))
	for line := range strings.Lines(string(text)) {
		line = strings.TrimRight(line, "\r\n")
		if line == "" {
			break
		}
		if value, ok := strings.CutPrefix(line, name+":"); ok {
			values = append(values, strings.TrimSpace(value))
		}
	}
	return values
}

// Requires returns the package's dependencies, such as "colorama; sys_platform == 'win32'".
func (d *Dist) Requires() []string { return d.headers("METADATA", "Requires-Dist") }

// PureTag is the compatibility tag of a wheel that runs on any platform.
const PureTag = "py3-none-any"

// Tag returns the compatibility tag of the wheel that the package was installed from, as in the wheel's file
// name.
func (d *Dist) Tag() string {
	var parts [3][]string
	for _, tag := range d.headers("WHEEL", "Tag") {
		for i, part := range strings.SplitN(tag, "-", len(parts)) {
			if !slices.Contains(parts[i], part) {
				parts[i] = append(parts[i], part)
			}
		}
	}
	if len(parts[2]) == 0 || slices.Contains(parts[2], "any") {
		return PureTag
	}
	return strings.Join(parts[0], ".") + "-" + strings.Join(parts[1], ".") + "-" + strings.Join(parts[2], ".")
}

// A File is an entry of a package's RECORD.
type File struct {
	Name string // slash-separated, and relative to site-packages
	Hash string // such as "sha256=..."; may be empty
	Size int64
}

// bookkeeping lists the files that installers add to a .dist-info directory.
var bookkeeping = []string{"RECORD", "INSTALLER", "REQUESTED", "direct_url.json", "uv_cache.json", "uv_build.json"}

// parseRecord parses a RECORD. It omits cached bytecode and the files that installers add.
func parseRecord(record []byte) (files []File, err error) {
	r := csv.NewReader(bytes.NewReader(record))
	r.FieldsPerRecord = 3
	rows, err := r.ReadAll()
	for _, row := range rows {
		name := path.Clean(filepath.ToSlash(row[0]))
		dir, base := path.Split(name)
		if path.Base(dir) == cacheDir || (strings.HasSuffix(dir, ".dist-info/") && slices.Contains(bookkeeping, base)) {
			continue
		}
		size, _ := strconv.ParseInt(row[2], 10, 64) // the size is optional
		files = append(files, File{name, row[1], size})
	}
	return files, err
}

// cacheDir is the name of the directories in which Python caches bytecode.
const cacheDir = "__pycache__"

// Files returns the files that the package had when it was installed, except cached bytecode and the files
// that installers add to the metadata.
func (d *Dist) Files() ([]File, error) {
	file := filepath.Join(d.Info, "RECORD")
	record, err := os.ReadFile(file)
	if err != nil {
		return nil, err
	}
	files, err := parseRecord(record)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", file, err)
	}
	for i, f := range files {
		if filepath.IsAbs(f.Name) { // Poetry records absolute paths for the project's own package
			files[i].Name = relativeName(filepath.Dir(d.Info), f.Name)
		}
	}

	// The environment may come from an untrusted project, and must not name the user's other files.
	return slices.DeleteFunc(files, func(f File) bool { return !disk.IsInside(d.prefix, d.Path(f)) }), nil
}

// relativeName returns the slash-separated path of file relative to dir, or file itself if there is none.
func relativeName(dir, file string) string {
	if real, err := filepath.EvalSymlinks(filepath.Dir(file)); err == nil {
		file = filepath.Join(real, filepath.Base(file))
	}
	if real, err := filepath.EvalSymlinks(dir); err == nil {
		dir = real
	}
	rel, err := filepath.Rel(dir, file)
	if err != nil {
		return file
	}
	return filepath.ToSlash(rel)
}

// Path returns the local path of one of the package's files.
func (d *Dist) Path(f File) string {
	if filepath.IsAbs(f.Name) {
		return f.Name
	}
	return filepath.Join(filepath.Dir(d.Info), filepath.FromSlash(f.Name))
}

var minorVersion = lazyregexp.New(`3\.\d+`)

// MinorVersion returns the first version of Python in a text, such as "3.12", or "" if there is none.
func MinorVersion(text string) string { return minorVersion.FindString(text) }

// Package conda resolves conda packages with the user's own micromamba, mamba, conda or pixi.
//
// A [Resolver] runs that tool for the platform of a site, and caches the solutions. [Settings] are the parts
// of the user's configuration that a download needs. A [Preparer] adds the packages to a plan, for any source that
// needs them. [List] is the source for --with.
//
// The URL of a private channel may contain a password or a token. Only [Settings] hold these credentials.
// They are removed from every package, error and cached solution.
package conda

import (
	"cmp"
	"net/url"
	"path"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/launcher/internal/tool"
)

// A Package is one build of a conda package. The JSON names are those of conda's package records. Only URL or
// Path is required.
type Package struct {
	Name       string   `json:"name"`
	Version    string   `json:"version"`
	Build      string   `json:"build"`
	Subdir     string   `json:"subdir"` // the platform, such as "linux-64" or "noarch"
	Depends    []string `json:"depends"`
	Constrains []string `json:"constrains"`
	URL        string   `json:"url"`
	SHA256     string   `json:"sha256"`
	MD5        string   `json:"md5"`
	Size       int64    `json:"size"` // in bytes; 0 if unknown
	// Path is a copy of the package's archive on this machine. If it is set, nothing is downloaded.
	Path string `json:"-"`
}

// FileName returns the name of the package's archive.
func (p Package) FileName() string {
	u, err := url.Parse(p.URL)
	if err != nil || p.URL == "" {
		return filepath.Base(p.Path)
	}
	return path.Base(u.Path)
}

// archiveName matches the name of an archive, which is NAME-VERSION-BUILD with an extension.
var archiveName = lazyregexp.New(`^([\w.+-]+)-([\w.+!]+)-([\w.+]+)\.(conda|tar\.bz2)$`)

// Complete returns the package with a URL that has no credentials. It takes a missing name, version or build
// from the name of the archive, and reports whether that name is valid.
func (p Package) Complete() (_ Package, ok bool) {
	p.URL = tool.Redact(p.URL)
	m := archiveName.FindStringSubmatch(p.FileName())
	if m == nil {
		return p, false
	}
	p.Name = cmp.Or(p.Name, m[1])
	p.Version = cmp.Or(p.Version, m[2])
	p.Build = cmp.Or(p.Build, m[3])
	return p, true
}

// DependsOn reports whether the package depends directly on the named package.
func (p Package) DependsOn(name string) bool {
	return slices.ContainsFunc(p.Depends, func(spec string) bool { return NameOf(spec) == name })
}

var glibcBound = lazyregexp.New(`^__glibc\b[^>]*>=\s*2\.(\d+)`)

// GlibcNeeded returns the oldest glibc 2.minor on which all packages run, and the name of a package that needs
// this version. The minor version is 0 if no package states one.
func GlibcNeeded(list []Package) (minor int, name string) {
	for _, p := range list {
		for _, spec := range slices.Concat(p.Depends, p.Constrains) {
			m := glibcBound.FindStringSubmatch(spec)
			if m == nil {
				continue
			}
			if n, _ := strconv.Atoi(m[1]); n > minor {
				minor = n
				name = p.Name
			}
		}
	}
	return minor, name
}

// InstallOrder returns the packages in an order in which each follows its dependencies, except within a cycle.
// Post-link scripts need this order, and lock files do not have it.
func InstallOrder(list []Package) (ordered []Package) {
	waiting := make(map[string]Package, len(list))
	for _, p := range list {
		waiting[p.Name] = p
	}

	var visit func(name string)
	visit = func(name string) {
		p, ok := waiting[name]
		if !ok {
			return
		}
		delete(waiting, name)
		for _, spec := range p.Depends {
			visit(NameOf(spec))
		}
		ordered = append(ordered, p)
	}

	for _, p := range list {
		visit(p.Name)
	}
	return ordered
}

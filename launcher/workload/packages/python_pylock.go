package packages

import (
	"cmp"
	"fmt"
	"net/url"
	"path"
	"path/filepath"
	"strings"

	"github.com/pelletier/go-toml/v2"
)

// A pylock holds the fields that this package uses of a standard lock file for Python packages (PEP 751).
type pylock struct {
	Version  string          `toml:"lock-version"`
	Creator  string          `toml:"created-by"`
	Groups   []string        `toml:"default-groups,omitempty"`
	Packages []lockedPackage `toml:"packages"`
}

type lockedPackage struct {
	Name    string     `toml:"name"`
	Version string     `toml:"version,omitempty"`
	Marker  string     `toml:"marker,omitempty"`
	Wheels  []artefact `toml:"wheels,omitempty"`

	Sdist     *artefact        `toml:"sdist,omitempty"`
	Archive   *artefact        `toml:"archive,omitempty"`
	VCS       *lockedCommit    `toml:"vcs,omitempty"`
	Directory *lockedDirectory `toml:"directory,omitempty"`
}

// wheels returns the wheels that the lock has for the package, including one that it names directly.
func (p lockedPackage) wheels() []artefact {
	if p.Archive != nil && strings.HasSuffix(p.Archive.fileName(), ".whl") {
		return []artefact{*p.Archive}
	}
	return p.Wheels
}

// isDirect reports whether the package comes from a file, directory or URL, and not from a registry.
func (p lockedPackage) isDirect() bool { return p.Archive != nil || p.VCS != nil || p.Directory != nil }

type lockedCommit struct {
	URL          string `toml:"url"`
	Commit       string `toml:"commit-id"`
	Subdirectory string `toml:"subdirectory"`
}

type lockedDirectory struct {
	Path     string `toml:"path"`
	Editable bool   `toml:"editable,omitempty"`
}

// An artefact is a file of a package, such as a wheel or a source archive.
type artefact struct {
	Name   string            `toml:"name,omitempty"`
	URL    string            `toml:"url,omitempty"`
	Path   string            `toml:"path,omitempty"`
	Size   int64             `toml:"size,omitempty"`
	Hashes map[string]string `toml:"hashes"`

	// allowWeak permits a file that has only an MD5 hash, or no hash. Conda's lock files often have no other.
	allowWeak bool
}

// fileName returns the artefact's original file name.
func (a artefact) fileName() string {
	if a.Name != "" {
		return path.Base(a.Name)
	}
	name := path.Base(cmp.Or(filepath.ToSlash(a.Path), a.URL))
	if u, err := url.Parse(a.URL); a.Path == "" && err == nil {
		name = path.Base(u.Path)
	}
	return name
}

// readLock parses a lock file. The name is used in errors.
func readLock(name string, data []byte) (*pylock, error) {
	l := new(pylock)
	if err := toml.Unmarshal(data, l); err != nil {
		return nil, fmt.Errorf("%s: %w", name, err)
	}
	if !strings.HasPrefix(l.Version, "1.") {
		return nil, fmt.Errorf("%s: lock-version %q is not supported, expected 1.0", name, l.Version)
	}
	for _, p := range l.Packages {
		if p.Name == "" {
			return nil, fmt.Errorf("%s: a package has no name", name)
		}
	}
	return l, nil
}

// locate resolves the relative paths in the lock against dir, and returns l.
func (l *pylock) locate(dir string) *pylock {
	for _, p := range l.Packages {
		files := []*artefact{p.Sdist, p.Archive}
		for i := range p.Wheels {
			files = append(files, &p.Wheels[i])
		}
		for _, a := range files {
			if a != nil && a.Path != "" {
				a.Path = absolute(dir, a.Path)
			}
		}
		if p.Directory != nil {
			p.Directory.Path = absolute(dir, p.Directory.Path)
		}
	}
	return l
}

// Package condafile parses the files that describe conda environments: environment.yml, conda-lock.yml,
// explicit lists of packages, and pixi.lock.
//
// The package does no I/O and resolves nothing. All lock formats are converted to a [Lock].
package condafile

import (
	"errors"
	"fmt"
	"net/url"
	"path"
	"slices"
	"strings"

	"go.yaml.in/yaml/v4"
)

// A Lock maps the name of a conda platform, such as "linux-64", to the packages of one environment.
type Lock map[string][]Package

// NoArch is the key of a [Lock] whose packages run on every platform.
const NoArch = "noarch"

// A Kind is a kind of locked package.
type Kind int

const (
	Conda       Kind = iota // a built conda package
	CondaSource             // a conda package that pixi builds from source
	PyPI                    // a Python package that pip or uv installs
)

// A Package is one entry of a lock file. Fields that the file does not have are empty.
type Package struct {
	Kind    Kind
	Name    string
	Version string
	Build   string // conda's build string
	Subdir  string // conda's platform, such as "linux-64" or "noarch"
	// Location is a URL or a local path. For a git repository it has the form git+URL#COMMIT, and the URL may
	// have the query parameter "subdirectory".
	Location string
	SHA256   string
	MD5      string
	Size     int64    // in bytes
	Depends  []string // requirements of a conda package, such as "__glibc >=2.28"
}

// Names returns the sorted names of the packages of all platforms.
func (l Lock) Names() []string {
	var names []string
	for _, list := range l {
		for _, p := range list {
			names = append(names, p.Name)
		}
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// condaPackageAt returns the conda package at a location that ends in SUBDIR/NAME-VERSION-BUILD.EXTENSION.
func condaPackageAt(location string) (Package, error) {
	plain, _, _ := strings.Cut(location, "?")
	if unescaped, err := url.PathUnescape(plain); err == nil {
		plain = unescaped
	}

	file := path.Base(plain)
	stem := strings.TrimSuffix(strings.TrimSuffix(file, ".conda"), ".tar.bz2")
	parts := strings.Split(stem, "-")
	n := len(parts)
	if stem == file || n < 3 {
		// The rest of the location may contain a token.
		return Package{}, fmt.Errorf("%q is not the file name of a conda package", file)
	}

	return Package{
		Name:     strings.Join(parts[:n-2], "-"),
		Version:  parts[n-2],
		Build:    parts[n-1],
		Subdir:   path.Base(path.Dir(plain)),
		Location: location,
	}, nil
}

// unmarshal decodes a YAML document. Its error is a single line.
func unmarshal(data []byte, into any) error {
	err := yaml.Unmarshal(data, into)
	if mismatch, ok := errors.AsType[*yaml.LoadErrors](err); ok {
		return fmt.Errorf("line %d: the value has the wrong type", mismatch.Errors[0].Mark.Line) // the library's text names Go types
	}
	return err
}

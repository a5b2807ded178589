// Package inventory lists the packages that are installed in a directory, and compares two such lists.
//
// A pilot lists the packages that it has installed, and the launcher lists the user's own environment. Both
// use [Read], so equal installations have equal lists. [Read] only reads the records that package managers
// leave behind. It starts no program, and does not notice a file that was changed after its installation.
package inventory

import (
	"cmp"
	"crypto/sha256"
	"fmt"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// An Ecosystem is a namespace of packages.
type Ecosystem string

// The ecosystems that [Read] knows.
const (
	Conda  Ecosystem = "conda"
	Python Ecosystem = "python"
	NPM    Ecosystem = "npm"
	R      Ecosystem = "r"
	Julia  Ecosystem = "julia"
	Java   Ecosystem = "java"
)

// A Package is one installed package. A Python interpreter or a Java runtime is a package too.
type Package struct {
	Ecosystem Ecosystem `json:"ecosystem"`
	Name      string    `json:"name"`
	Version   string    `json:"version"`
	Build     string    `json:"build,omitempty"` // the build string of a conda package

	// Implicit is set for a package that an installer may add or omit without being asked, such as pip in a
	// virtual environment, R's base packages, or an npm package for one platform.
	Implicit bool `json:"implicit,omitempty"`
}

// A List holds packages, sorted by ecosystem, name and version.
type List []Package

// Limits of a [List] that is sent to another node.
const (
	MaxPackages  = 10_000
	maxText      = 128       // bytes in one field of a package
	maxTotalText = 512 << 10 // bytes in all fields of all packages
)

// Digest returns a digest that is equal only for equal lists.
func (list List) Digest() (d wire.Digest) {
	h := sha256.New()
	for _, p := range list {
		fmt.Fprintf(h, "%q %q %q %q %t\n", p.Ecosystem, p.Name, p.Version, p.Build, p.Implicit)
	}
	h.Sum(d[:0])
	return d
}

// Validate checks a list that came from another node. The fields of a valid list are safe to print.
func (list List) Validate() error {
	total := 0
	for _, p := range list {
		for _, text := range []string{string(p.Ecosystem), p.Name, p.Version, p.Build} {
			if text != printable(text) {
				return fmt.Errorf("%w: list of packages contains %.64q", wire.ErrInvalid, text)
			}
			total += len(text)
		}
	}
	if len(list) > MaxPackages || total > maxTotalText {
		return fmt.Errorf("%w: list of %d packages has %d bytes", wire.ErrInvalid, len(list), total)
	}
	return nil
}

// normalized returns the list with printable fields, sorted and without duplicates.
func (list List) normalized() List {
	for i := range list {
		p := &list[i]
		p.Name = printable(p.Name)
		p.Version = printable(p.Version)
		p.Build = printable(p.Build)
	}
	slices.SortStableFunc(list, func(a, b Package) int {
		return cmp.Or(a.key().compare(b.key()), cmp.Compare(a.Version, b.Version), cmp.Compare(a.Build, b.Build))
	})
	return slices.CompactFunc(list, func(a, b Package) bool {
		return a.key() == b.key() && a.Version == b.Version && a.Build == b.Build
	})
}

// printable shortens text to maxText bytes, and replaces each character that names and versions do not
// contain with "?".
func printable(text string) string {
	text = strings.Map(func(r rune) rune {
		letter := ('a' <= r && r <= 'z') || ('A' <= r && r <= 'Z')
		digit := '0' <= r && r <= '9'
		if letter || digit || strings.ContainsRune("._-+!~@/:*", r) {
			return r
		}
		return '?'
	}, text)
	return text[:min(len(text), maxText)]
}

// A key identifies a package regardless of its version.
type key struct {
	ecosystem Ecosystem
	name      string
}

func (p Package) key() key { return key{p.Ecosystem, p.Name} }

func (k key) compare(other key) int {
	return cmp.Or(cmp.Compare(k.ecosystem, other.ecosystem), cmp.Compare(k.name, other.name))
}

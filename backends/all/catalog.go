package all

import (
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/backends/plugin"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

// A Catalog is a list of backends that can be extended with the custom dialects of a sites file and with
// the plugins that URLs need. It is not safe for concurrent use.
type Catalog struct {
	backends []gat.Backend
}

// NewCatalog returns a catalog that begins with the given backends, such as those of [Registry].
func NewCatalog(backends []gat.Backend) *Catalog {
	return &Catalog{backends: slices.Clone(backends)}
}

// Backends returns the backends that the catalog has so far.
func (c *Catalog) Backends() []gat.Backend { return slices.Clip(c.backends) }

// AddDialect adds the backends for the batch scheduler that d describes. See [Custom].
func (c *Catalog) AddDialect(d gat.CustomDialect) error {
	if gat.Serving(c.backends, d.Name+"+ssh") != nil {
		return hint.Errorf(errors.New("a dialect with this name already exists"), "choose another name")
	}
	more, err := Custom(c.backends, d)
	c.backends = append(c.backends, more...)
	return err
}

// CheckURL returns an error if no backend accepts the URL. For an unknown scheme it first looks for
// a plugin, and adds it.
func (c *Catalog) CheckURL(u *url.URL) error {
	if b := gat.Serving(c.backends, u.Scheme); b != nil {
		return b.Check(u)
	}
	if b, ok := Program(c.backends, u.Scheme); ok {
		c.backends = append(c.backends, b)
		return b.Check(u)
	}
	var known []string
	for _, b := range c.backends {
		known = append(known, b.Schemes()...)
	}
	slices.Sort(known)
	name := u.Scheme[strings.LastIndex(u.Scheme, "+")+1:]
	err := fmt.Errorf("%q has the unknown scheme %q", u.Redacted(), u.Scheme)
	return hint.Errorf(err, "use one of %s, or put a plugin named %s%s on the PATH", strings.Join(known, ", "), plugin.Prefix, name)
}

// IsHost reports whether the user's ssh configuration has a host of that name.
func (*Catalog) IsHost(name string) bool { return IsHost(name) }

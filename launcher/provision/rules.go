package provision

import (
	"errors"
	"net/url"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// A Catalog is the set of backends that sites can use. It grows while sites are read.
type Catalog interface {
	// Backends returns the backends that the catalog has so far.
	Backends() []gat.Backend
	// AddDialect adds the backends for a scheduler that a sites file describes.
	AddDialect(gat.CustomDialect) error
	// CheckURL returns an error if no backend accepts the URL. It may add a plugin for the scheme.
	CheckURL(*url.URL) error
	// IsHost reports whether the user's ssh configuration has a host of that name.
	IsHost(name string) bool
}

// RulesOf returns the rules for sites that are reached with the backends of a catalog.
func RulesOf(catalog Catalog) sites.Rules {
	rules := backendRules(catalog.Backends)
	rules.Serves = func(scheme string) bool { return gat.Serving(catalog.Backends(), scheme) != nil }
	rules.IsHost = catalog.IsHost
	rules.Dialect = catalog.AddDialect
	rules.URL = catalog.CheckURL
	return rules
}

// backendRules returns the rules for a site whose URL has been checked.
func backendRules(backends func() []gat.Backend) sites.Rules {
	return sites.Rules{
		Kind: func(u *url.URL) gat.Kind { return gat.KindOf(gat.Serving(backends(), u.Scheme)) },
		Site: func(s *sites.Site) error { return checkQueue(backends(), s) },
	}
}

// checkQueue returns an error if the site's settings cannot be expressed as a job for its scheduler.
func checkQueue(backends []gat.Backend, s *sites.Site) error {
	for _, u := range s.URLs {
		_, err := gat.Render(gat.Serving(backends, u.Scheme), u, SampleJob(s))
		if e, ok := errors.AsType[*gat.Error](err); ok {
			if e.Advice() != "" {
				return hint.Errorf(e.Err, "%s", e.Advice())
			}
			return e.Err
		}
		if err != nil {
			return err
		}
	}
	return nil
}

package cleanup

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// caches removes the directories that sites retain because of the "cache" key in the sites file. Many runs
// may name the same directory, so it logs in to each site once and removes each directory once.
type caches struct {
	Options
	sites   map[string]*gat.Site // logins, keyed by the site's URLs; nil if the login failed
	removed map[[3]string]bool   // whether the removal of each directory succeeded, keyed by site URLs, host and path
	emptied []record.Resource
}

func isCache(m record.Resource) bool { return m.Details.Cache && !m.Removed }

// emptyCaches removes the sites' cache directories and returns their entries in the runs' resource
// ledgers. It does nothing while any run is active, because that run may use a cache.
func emptyCaches(ctx context.Context, o Options, state *record.State) ([]record.Resource, error) {
	all, err := state.Runs()
	if err != nil || slices.ContainsFunc(all, func(r record.RunInfo) bool { return r.Running }) {
		return nil, err
	}

	c := caches{Options: o, sites: make(map[string]*gat.Site), removed: make(map[[3]string]bool)}
	for _, r := range all {
		if !slices.ContainsFunc(r.Kept, isCache) {
			continue
		}
		run, e := state.Adopt(r.Header.Run)
		if e == nil {
			defer run.Close() // logins record their operations in the run, so it must remain open
			e = c.emptyOf(ctx, run)
		}
		err = errors.Join(err, e)
	}

	for _, site := range c.sites {
		if site != nil {
			site.Close()
		}
	}
	return c.emptied, err
}

func (c *caches) emptyOf(ctx context.Context, run *record.Dir) (err error) {
	logins := make(map[string]record.Details)
	for _, m := range run.Ledger.All() {
		if m.Kind == record.KindLogin {
			logins[m.Site] = m.Details
		}
		if !isCache(m) {
			continue
		}

		urls := fmt.Sprint(logins[m.Site].URLs)
		key := [3]string{urls, m.Host, m.Details.Path}
		var e error
		if _, tried := c.sites[urls]; !tried {
			c.sites[urls], e = logIn(ctx, c.Options, run, m.Site, logins[m.Site])
		}
		if _, tried := c.removed[key]; !tried && c.sites[urls] != nil {
			e = removeCache(ctx, c.sites[urls], m)
			c.removed[key] = e == nil
			if e == nil {
				c.emptied = append(c.emptied, m)
			}
		}

		if c.removed[key] {
			e = run.Ledger.Remove(m.Seq, record.RemovedByGC)
		}
		if e != nil {
			err = errors.Join(err, fmt.Errorf("empty the cache of site %s: %w", m.Site, e))
		}
	}
	return err
}

func removeCache(ctx context.Context, site *gat.Site, m record.Resource) (err error) {
	ctx, cancel := whileResponsive(ctx)
	defer cancel()
	if m.Host != "" {
		if site, err = innerHost(ctx, site, m.Host); err != nil {
			return err
		}
		defer site.Close()
	} else if site.Kind().Queue != "" {
		site = site.Head()
		defer site.Close()
	}
	h := &host.Host{Name: site.Name(), Behind: m.Host, Gat: site}
	return filesOf(h, m.Local).remove(ctx, m.Details.Path, 1)
}

// innerHost logs in to a host behind a site's login host.
func innerHost(ctx context.Context, site *gat.Site, name string) (*gat.Site, error) {
	inner, err := site.Inner(ctx, name, nil)
	if errors.Is(err, gat.ErrForwarding) {
		return site.Inner(ctx, name, host.RelayThrough(site))
	}
	return inner, err
}

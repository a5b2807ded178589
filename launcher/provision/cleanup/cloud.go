package cleanup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"sync"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/launcher/provision/cloud"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// rents reports whether a run has ordered cloud instances at a site.
func rents(run *record.Dir, site string) bool {
	return slices.ContainsFunc(run.Ledger.All(), func(m record.Resource) bool { return m.Site == site && m.Kind == record.KindOrder })
}

// cleanCloud removes a run's resources at a cloud. Files and processes on the instances disappear with the
// instances.
func cleanCloud(ctx context.Context, o Options, run *record.Dir, site string, login record.Details) error {
	if len(login.URLs) == 0 {
		return fmt.Errorf("the run's ledger has no URL for site %s", site)
	}
	u, err := url.Parse(login.URLs[0])
	if err != nil {
		return err
	}
	c, err := cloud.Open(ctx, o.config, site, u, o.Notify)
	if err != nil {
		return err
	}
	defer c.Close()
	return c.Clean(ctx, run)
}

// Clouds lists the resources of all runs at the given sites, which must be clouds, and removes those that
// are past their lifetime. It finds them by their tags, so it needs no local record of the runs. It
// returns a message for the user about each run that it found.
func Clouds(ctx context.Context, o Options, list []*sites.Site) ([]string, error) {
	found, errs := make([][]string, len(list)), make([]error, len(list))
	seen := make(map[string]bool)
	var wg sync.WaitGroup
	for i, site := range list {
		u := site.URLs[0].String()
		if !seen[u] {
			seen[u] = true
			wg.Go(func() {
				found[i], errs[i] = reap(ctx, o, site)
				if errs[i] != nil {
					errs[i] = gat.AtSite(site.Name, errs[i])
				}
			})
		}
	}
	wg.Wait()
	return slices.Concat(found...), errors.Join(errs...)
}

func reap(ctx context.Context, o Options, site *sites.Site) (texts []string, err error) {
	c, err := cloud.Open(ctx, o.Config(), site.Name, site.URLs[0], o.Notify)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	removed, others, err := c.Reap(ctx)
	for _, resources := range byRun(removed) {
		texts = append(texts, fmt.Sprintf("site %s: run %s of %s has expired: removed %s", site.Name, resources[0].Run, resources[0].Owner, cloud.Describe(resources)))
	}
	for _, resources := range byRun(others) {
		last := slices.MaxFunc(resources, func(a, b iaas.Resource) int { return a.Expires.Compare(b.Expires) })
		until := "no expiry time in the tags"
		if !last.Expires.IsZero() {
			until = "expiry on " + last.Expires.Local().Format("Jan 2 15:04")
		}
		texts = append(texts, fmt.Sprintf("site %s: run %s of %s was not cleaned up because it has not expired: %s, %s", site.Name, last.Run, last.Owner, cloud.Describe(resources), until))
	}
	return texts, err
}

func byRun(resources []iaas.Resource) (groups [][]iaas.Resource) {
	of := make(map[string][]iaas.Resource)
	for _, t := range resources {
		of[t.Run] = append(of[t.Run], t)
	}
	for _, run := range slices.Sorted(maps.Keys(of)) {
		groups = append(groups, of[run])
	}
	return groups
}

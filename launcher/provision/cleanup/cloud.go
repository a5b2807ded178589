package cleanup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"slices"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/launcher/provision/cloud"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// rents reports whether a run has ordered cloud instances at a site.
func rents(ledger *record.Ledger, site string) bool {
	return slices.ContainsFunc(ledger.All(), func(m record.Resource) bool { return m.Site == site && m.Kind == record.KindOrder })
}

func openCloud(ctx context.Context, o Options, site string, login record.Details) (*cloud.Client, error) {
	if len(login.URLs) == 0 {
		return nil, fmt.Errorf("the run's ledger has no URL for site %s", site)
	}
	u, err := url.Parse(login.URLs[0])
	if err != nil {
		return nil, err
	}
	return cloud.Open(ctx, o.config, site, u, o.Notify)
}

// leftAt returns the leftovers of a run at a site.
func leftAt(run *record.Dir, site string) []record.Resource {
	return slices.DeleteFunc(run.Ledger.Open(), func(m record.Resource) bool { return m.Site != site || !m.Leftover() })
}

// resultsAtCloud returns the ledger entries for the directories on a site's instances that may have undelivered results.
//
// The launcher lists those in its cleanup, because gc cannot log in to an instance. If it was killed before that, any hub
// may have the results of an ended job. See TestGCAfterKilledCleanup.
func resultsAtCloud(run *record.Dir, site string) []record.Resource {
	left := leftAt(run, site)
	listed := slices.DeleteFunc(slices.Clone(left), func(m record.Resource) bool { return !m.HasResults() })
	keys, err := record.ReadKeys(run.Path)
	if err != nil || !keys.HasEndedJob() {
		return listed
	}

	for _, m := range left {
		isListed := slices.ContainsFunc(listed, func(other record.Resource) bool { return other.Host == m.Host })
		if m.Kind == record.KindHub && !isListed {
			listed = append(listed, m)
		}
	}
	return listed
}

// cleanCloud removes a run's resources at a cloud, unless results on its instances are to be kept. Files and processes
// on the instances disappear with the instances.
func (g *guard) cleanCloud(ctx context.Context, site string, login record.Details) error {
	client, err := openCloud(ctx, g.Options, site, login)
	if err != nil {
		return err
	}
	defer client.Close()

	holders := resultsAtCloud(g.run, site)
	if len(holders) == 0 {
		return client.Clean(ctx, g.run)
	}

	running, err := client.Instances(ctx, g.run)
	for _, m := range holders {
		if t, ok := running[m.Host]; ok {
			err = errors.Join(err, g.decide(ctx, site+"/"+t.ID, Results{Path: m.Details.Path, Until: t.Expires}))
		}
	}
	if err == nil {
		return client.Clean(ctx, g.run)
	}

	for i := range g.done { // the site is cleaned only as a whole
		g.done[i].Action = Keep
	}
	return err
}

// A CloudRun describes resources of one run that [Clouds] has found.
type CloudRun struct {
	Site      string          `json:"site"`
	Run       string          `json:"run"`
	Owner     string          `json:"owner"`
	Removed   bool            `json:"removed"`          // the resources had expired, and were removed
	Expires   time.Time       `json:"expires,omitzero"` // the latest expiry time in their tags
	Resources []iaas.Resource `json:"resources"`
}

func cloudRunOf(site string, resources []iaas.Resource, removed bool) CloudRun {
	last := slices.MaxFunc(resources, func(a, b iaas.Resource) int { return a.Expires.Compare(b.Expires) })
	return CloudRun{Site: site, Run: last.Run, Owner: last.Owner, Removed: removed, Expires: last.Expires, Resources: resources}
}

// String describes the resources in one line for the user.
func (r CloudRun) String() string {
	if r.Removed {
		return fmt.Sprintf("site %s: run %s of %s has expired: removed %s", r.Site, r.Run, r.Owner, cloud.Describe(r.Resources))
	}
	until := "no expiry time in the tags"
	if !r.Expires.IsZero() {
		until = "expiry on " + r.Expires.Local().Format("Jan 2 15:04")
	}
	return fmt.Sprintf("site %s: run %s of %s was not cleaned up because it has not expired: %s, %s", r.Site, r.Run, r.Owner, cloud.Describe(r.Resources), until)
}

// Clouds lists the resources of all runs at the given sites, which must be clouds, and removes those that
// are past their lifetime. It finds them by their tags, so it needs no local record of the runs.
func Clouds(ctx context.Context, o Options, list []*sites.Site) ([]CloudRun, error) {
	found := make([][]CloudRun, len(list))
	errs := make([]error, len(list))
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

func reap(ctx context.Context, o Options, site *sites.Site) (runs []CloudRun, err error) {
	c, err := cloud.Open(ctx, o.Config(), site.Name, site.URLs[0], o.Notify)
	if err != nil {
		return nil, err
	}
	defer c.Close()
	removed, others, err := c.Reap(ctx)
	for _, resources := range byRun(removed) {
		runs = append(runs, cloudRunOf(site.Name, resources, true))
	}
	for _, resources := range byRun(others) {
		runs = append(runs, cloudRunOf(site.Name, resources, false))
	}
	return runs, err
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

package workload

import (
	"fmt"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// checkKeptData refuses a job that could take the files or results of a site with keep_data = "here" to another site.
// This machine may receive them. All lists the job's sites, including those that run no workers.
func (r *resolver) checkKeptData(all []software.Site) error {
	j := r.job
	sources := r.sourceSites()
	var workers []string
	isLocal := make(map[string]bool)
	for _, site := range all {
		isLocal[site.Name] = site.Local
		if site.Name != wire.AllGuests && j.AllowsSite(site.Name) {
			workers = append(workers, site.Name)
		}
	}

	isRestricted := j.HasSiteOut()
	for _, site := range all {
		isSource := slices.Contains(sources, site.Name)
		hasData := isSource || slices.Contains(workers, site.Name)
		if !site.KeepsData || !hasData {
			continue
		}
		isOther := func(name string) bool { return name != site.Name && !isLocal[name] }
		refusal := func(to string) error {
			return fmt.Errorf(`site %s has keep_data = "here", but its data would go to %s`, site.Name, to)
		}

		switch other := slices.IndexFunc(workers, isOther); {
		case j.HasSiteOut() && isOther(j.SiteOut.Site):
			return hint.Errorf(refusal(j.SiteOut.String()), "use --out %s:/PATH, or a directory on this machine", site.Name)
		case isSource && j.Guests:
			return hint.Errorf(refusal("guests"), "omit --guests and --trust-guests")
		case isSource && other >= 0:
			return hint.Errorf(refusal("the workers at site "+workers[other]), "use only --site %s, and start a separate run for the tasks of other sites", site.Name)
		}
		isRestricted = isRestricted || isSource
	}

	if isRestricted && r.target.MoreSites { // a site that is added to the session later has not been checked
		j.Sites = workers
	}
	return nil
}

// sourceSites returns the sites from which the workers get files or values.
func (r *resolver) sourceSites() []string {
	names := slices.Clone(r.job.SiteValues.Sites)
	for _, in := range r.job.Inputs {
		if in.Site != "" {
			names = append(names, in.Site)
		}
	}
	if list, ok := r.spec.listAtSite(); ok {
		names = append(names, r.target.Data.Names[list.Site])
	}
	if table, ok := sites.ParsePath(r.spec.Table); ok {
		names = append(names, r.target.Data.Names[table.Site])
	}
	return names
}

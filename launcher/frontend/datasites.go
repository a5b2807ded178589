package frontend

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sitefiles"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// ForData returns cfg with the sites at which spec names paths added to its Sites. Other sites are then used only if cfg
// names them. Pass the result to [Connect]. [Prepare] and [Plan] call ForData themselves.
func (cfg Config) ForData(spec *workload.Spec) Config { return cfg.withSites(spec.DataSites()) }

// withSites returns cfg with those of the typed sites added that it does not select yet.
func (cfg Config) withSites(typed []string) Config {
	for _, site := range typed {
		var selected []*sites.Site
		if len(cfg.Sites) > 0 { // an error is reported when the sites are used
			selected, _ = sites.Choose(provision.RulesOf(cfg.newCatalog()), cfg.Dir, cfg.SitesFile, cfg.Sites)
		}
		if !slices.Contains(cfg.Sites, site) && len(cfg.namesOf([]string{site}, sites.Addresses(selected))) == 0 {
			cfg.Sites = append(slices.Clip(cfg.Sites), site)
			cfg.pathSites = append(slices.Clip(cfg.pathSites), site)
		}
	}
	return cfg
}

// savedMachines returns the Machines to save with a run. A rerun must not take the sites of paths for named ones.
func (cfg Config) savedMachines() workload.Machines {
	m := cfg.Machines
	m.Sites = slices.Clip(m.Sites[:len(m.Sites)-len(cfg.pathSites)])
	m.PathSites = cfg.pathSites
	return m
}

// unnamedSites returns the names of those sites with the given addresses that only paths have selected.
func (cfg Config) unnamedSites(addresses map[string]string) []string {
	return slices.Sorted(maps.Values(cfg.namesOf(cfg.pathSites, addresses)))
}

// namesOf maps the sites of paths, as the user wrote them, to the names of the sites with the given addresses. It omits
// those that match none.
func (cfg Config) namesOf(typed []string, addresses map[string]string) map[string]string {
	cfg.Sites = typed
	names := make(map[string]string)
	for _, site := range cfg.typedSites() {
		if found, _ := matchSites([]typedSite{site}, Info{Addresses: addresses}); len(found) > 0 {
			names[site.arg] = found[0]
		}
	}
	return names
}

// earlyData returns the access to the files of the listed sites, for a job whose session does not exist yet.
func (cfg *Config) earlyData(typed []string, list []*sites.Site, logins *provision.EarlyLogins, lists map[string][]byte) workload.Data {
	ask := func(q sitefiles.Query) (sitefiles.Reply, error) {
		if cfg.planOnly && q.Optional {
			return sitefiles.Reply{Skipped: true}, provision.CheckStorage(list, q.Site)
		}
		return logins.AskFiles(context.Background(), list, q)
	}
	addresses := sites.Addresses(list)
	return workload.Data{Names: cfg.namesOf(typed, addresses), Unnamed: cfg.unnamedSites(addresses), Files: ask, Lists: lists}
}

// resolveWithData calls resolve with the sites at which spec names paths. Only reading a list or a table shows the sites
// that it names, so resolve is called again if it finds more. Lists is for [workload.Data].
func resolveWithData(spec *workload.Spec, resolve func(typed []string, lists map[string][]byte) error) error {
	typed := spec.DataSites()
	lists := make(map[string][]byte)
	value := "" // has named the latest site
	for {
		err := resolve(typed, lists)
		if value != "" && errors.Is(err, sites.ErrUnknown) {
			err = fmt.Errorf("the value %q of the sweep is a path at a site: %w", value, err)
			return &UsageError{hint.Errorf(err, "to pass it as text, use --grid NAME=@FILE")}
		}
		more, ok := errors.AsType[*workload.DataSiteError](err)
		if !ok || slices.Contains(typed, more.Sites[0]) || len(typed) > sites.MaxSites {
			return err
		}
		typed = append(typed, more.Sites...)
		value = more.Value
	}
}

// checkListedSites refuses the sites among typed that only a list or table names, unless cfg selects them or they are the
// user's own names. The content of a file must not choose any host to log in to.
func (cfg Config) checkListedSites(typed []string) error {
	for _, site := range typed {
		isAddress := strings.ContainsAny(site, ".@")
		if isAddress && len(cfg.withSites([]string{site}).Sites) > len(cfg.Sites) {
			return hint.Errorf(fmt.Errorf("a value of the sweep names a file at %s, which is not a site of the run", site), "add --site %s", site)
		}
	}
	return nil
}

// refusal returns the error for a job that cannot be resolved. It is a [*UsageError] unless a site has failed.
func refusal(err error) error {
	if _, failed := errors.AsType[*sitefiles.SiteError](err); failed {
		return err
	}
	return &UsageError{err}
}

// Refused returns the result of a job for which Prepare has returned err.
func Refused(err error) Result {
	if _, failed := errors.AsType[*sitefiles.SiteError](err); failed {
		return Result{Outcome: record.OutcomeSites, Exit: record.ExitSites, Err: err}
	}
	return Result{Outcome: record.OutcomeUsage, Exit: record.ExitUsage, Err: err}
}

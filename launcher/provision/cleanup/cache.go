package cleanup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// removeCaches removes the caches that sites retain because of the key "cache", and returns their entries in the
// ledgers. It skips a site whose cache is in use by a run. Many runs name the same cache, so it logs in to each site
// once.
func removeCaches(ctx context.Context, o Options, state *record.State) (removed []record.Resource, err error) {
	runs, err := state.Runs()
	if err != nil {
		return nil, err
	}

	var errs []error
	busy := make(map[string]bool)
	for _, r := range runs {
		for _, m := range r.Kept {
			if (r.Running || record.Continues(r)) && !busy[m.Site] {
				busy[m.Site] = true
				err := gat.SiteErrorf(m.Site, "the cache was not removed, because run %s uses it", r.Header.Run)
				errs = append(errs, hint.Errorf(err, "repeat the command when that run has ended"))
			}
		}
	}

	var sites []*cachingSite
	for _, r := range runs {
		idle := slices.DeleteFunc(r.Kept, func(m record.Resource) bool { return busy[m.Site] })
		if len(idle) == 0 {
			continue
		}
		run, err := state.Adopt(r.Header.Run)
		if err != nil {
			errs = append(errs, err)
			continue
		}
		defer run.Close() // logins record their operations in the run, so it must remain open
		sites = addCaches(sites, run, idle)
	}

	for _, s := range sites {
		errs = append(errs, s.remove(ctx, o))
		removed = append(removed, s.removed...)
	}
	return removed, errors.Join(errs...)
}

// A cacheEntry is a cache in the ledger of one run.
type cacheEntry struct {
	record.Resource
	run *record.Dir
}

// A cachingSite has the entries of all runs for the caches of one site.
type cachingSite struct {
	name    string
	login   record.Details
	entries []cacheEntry

	removed []record.Resource  // without duplicates
	cleared map[nodeCache]bool // the caches that need no job for their removal
}

// A nodeCache identifies a cache on one compute node, by the name of the node and the preferred cache directory.
type nodeCache struct{ node, dir string }

// addCaches adds the caches of a run to their sites in the list.
func addCaches(list []*cachingSite, run *record.Dir, caches []record.Resource) []*cachingSite {
	for _, login := range run.Ledger.All() {
		if login.Kind != record.KindLogin {
			continue
		}

		for _, m := range caches {
			if m.Site != login.Site {
				continue
			}
			i := slices.IndexFunc(list, func(s *cachingSite) bool { return slices.Equal(s.login.URLs, login.Details.URLs) })
			if i < 0 {
				i = len(list)
				list = append(list, &cachingSite{name: m.Site, login: login.Details, cleared: make(map[nodeCache]bool)})
			}
			list[i].entries = append(list[i].entries, cacheEntry{m, run})
		}
	}
	return list
}

// remove removes the caches of the site. Those of compute nodes come last, because the head node's cache lists the
// nodes that share it.
func (s *cachingSite) remove(ctx context.Context, o Options) error {
	site, err := logIn(ctx, o, s.entries[0].run, s.name, s.login)
	if err != nil {
		return err
	}
	defer site.Close()

	var errs []error
	var failed []record.Resource
	for _, onNodes := range []bool{false, true} {
		for _, e := range s.entries {
			if onNodes != (e.Kind == record.KindNodeCaches) || slices.ContainsFunc(failed, e.SamePlace) {
				continue
			}

			var err error
			switch {
			case slices.ContainsFunc(s.removed, e.SamePlace): // the cache at that place is already removed
			case onNodes:
				err = s.removeFromNodes(ctx, site, o.polls, e)
			default:
				err = s.removeFromHost(ctx, site, e.Resource)
			}
			if err == nil {
				err = e.run.Ledger.Remove(e.Seq, record.RemovedByGC)
			}
			if err != nil {
				failed = append(failed, e.Resource)
				errs = append(errs, gat.SiteErrorf(s.name, "remove the %s: %w", e.Name(), gat.WithoutSite(s.name, err)))
			}
		}
	}
	return errors.Join(errs...)
}

// removeFromHost removes a cache on a host that accepts a login.
func (s *cachingSite) removeFromHost(ctx context.Context, site *gat.Site, m record.Resource) (err error) {
	ctx, cancel := whileResponsive(ctx, site)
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

	base := m.Details.Path
	h := &host.Host{Name: site.Name(), Behind: m.Host, Gat: site}
	out, err := h.Script(ctx, host.CacheScript, nil, path.Dir(base))
	if err != nil {
		return err
	}

	for line := range strings.Lines(string(out)) {
		if name, ok := strings.CutPrefix(strings.TrimSpace(line), "host "); ok {
			s.cleared[nodeCache{name, path.Dir(base)}] = true
		}
	}
	s.removed = append(s.removed, m)
	return nil
}

// removeFromNodes removes the caches of compute nodes, with a short job on each. A job that has not started
// in time stays in the queue, and removes its cache later.
func (s *cachingSite) removeFromNodes(ctx context.Context, site *gat.Site, polls *record.PollStore, e cacheEntry) error {
	var errs []error
	nodes := make(map[gat.JobID]string)
	var jobs []gat.JobID
	for _, node := range e.Details.Hosts {
		cache := nodeCache{node, cmp.Or(e.Details.Path, s.login.Path)}
		if s.cleared[cache] {
			continue
		}
		id, err := submitRemoval(ctx, site, node, e.Details, s.login.Path)
		if err != nil {
			errs = append(errs, fmt.Errorf("%s: %w", node, err))
			continue
		}
		s.cleared[cache] = true
		nodes[id] = node
		jobs = append(jobs, id)
	}
	if len(jobs) == 0 {
		return errors.Join(errs...)
	}

	e.Details.Hosts = slices.Sorted(maps.Values(nodes))
	list, err := awaitJobs(ctx, site, polls, jobs)
	errs = append(errs, err)
	for _, job := range list {
		switch {
		case isPending(job):
			errs = append(errs, fmt.Errorf("%s: job %s is still in the queue, and removes the cache when it starts", nodes[job.ID], job.ID))
		case job.State == gat.Cancelled, job.Exit > 0:
			errs = append(errs, fmt.Errorf("%s: job %s has failed, possibly because the cache is in use", nodes[job.ID], job.ID))
		}
	}

	err = errors.Join(errs...)
	if err == nil {
		s.removed = append(s.removed, e.Resource)
	}
	return err
}

// isPending reports whether a job is queued or running. Some schedulers forget a job as soon as it ends.
func isPending(job gat.JobStatus) bool { return job.State != gat.Unknown && !job.State.Final() }

// awaitJobs returns the status of jobs when all have left the queue, or else after nodeJobTimeout.
func awaitJobs(ctx context.Context, site *gat.Site, polls *record.PollStore, jobs []gat.JobID) ([]gat.JobStatus, error) {
	deadline := time.Now().Add(nodeJobTimeout)
	ctx, cancel := timing.WithTimeout(ctx, nodeJobTimeout+timeout)
	defer cancel()

	for wait := queuePollBackoff.First; ; wait = queuePollBackoff.Next(wait) {
		polls.Refresh()
		list, err := site.Listed(ctx, jobs...)
		if err != nil || !slices.ContainsFunc(list, isPending) || time.Now().After(deadline) || !backoff.Sleep(ctx, wait) {
			return list, err
		}
	}
}

// submitRemoval submits a job that removes the cache of a node. The argument scratch is the site's key of that name.
func submitRemoval(ctx context.Context, site *gat.Site, node string, cache record.Details, scratch string) (gat.JobID, error) {
	ctx, cancel := timing.WithTimeout(ctx, timeout)
	defer cancel()

	short, _, _ := strings.Cut(node, ".") // the scheduler may use either name
	for _, name := range slices.Compact([]string{node, short}) {
		r := gat.Resources{Shape: gat.Single, Cores: 1, Walltime: nodeJobWalltime, Queue: cache.Queue, Account: cache.Account, Native: cache.Native}
		r, known, err := site.AddNames(ctx, r, []gat.Name{{Kind: gat.NodeName, Value: name, Scheduler: site.Kind().Queue}})
		if err != nil && !errors.Is(err, gat.ErrCannot) {
			return "", err
		}
		if len(known) == 0 {
			continue
		}

		argv := []string{"/bin/sh", "-c", host.CacheScript, "zorilla", "-"}
		argv = append(argv, slices.DeleteFunc([]string{cache.Path, scratch}, func(dir string) bool { return dir == "" })...)
		ids, err := site.Submit(ctx, gat.JobSpec{Name: "zorilla-gc", Argv: argv, Resources: r})
		if err != nil {
			return "", err
		}
		return ids[0], nil
	}
	err := errors.New("the scheduler cannot send a job to this node")
	return "", hint.Errorf(err, "remove zorilla-UID from the node's scratch directory yourself")
}

// innerHost logs in to a host behind a site's login host.
func innerHost(ctx context.Context, site *gat.Site, name string) (*gat.Site, error) {
	inner, err := site.Inner(ctx, name, nil)
	if errors.Is(err, gat.ErrForwarding) {
		return site.Inner(ctx, name, host.RelayThrough(site))
	}
	return inner, err
}

// Package cleanup implements "zorilla gc". [Run] reads the ledgers of runs whose launcher has ended,
// logs in to each site that still has resources, cancels jobs, ends processes and removes files.
// It spares a run that continues at its sites or needs another version, and refuses directories and instances that
// have undelivered results, unless the caller names the run and [Options.Discard] agrees.
//
// A running session uses [CancelQueued] to empty a queue at its end.
package cleanup

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Limits of the cleanup.
const (
	timeout           = time.Minute      // how long a host or a scheduler without a working login may be unresponsive
	removalTimeout    = time.Hour        // limit for a removal of files, even if it makes progress
	nodeJobWalltime   = 5 * time.Minute  // time limit of a job that removes the cache of a compute node
	nodeJobTimeout    = 90 * time.Second // how long to wait for such jobs
	maxConcurrentRuns = 8                // number of runs cleaned concurrently
)

// Options configure [Run] and [Clouds].
type Options struct {
	sites.Access

	Runs  []string // names of runs; empty means all runs without a launcher
	State string   // state directory; empty means the default

	// Skip reports whether [Run] must ignore a run, because another program cleans it up. It may be nil.
	Skip func(run string) bool

	Caches bool // also remove the caches of the sites, unless Runs is set

	// Discard reports whether the results that one of Runs may have at the given sites or hosts are to be destroyed.
	// It may be called concurrently. Nil keeps all results.
	Discard func(ctx context.Context, run string, places []string) bool

	// Ending is called for each run that is not spared, before the cleanup. It may be nil.
	Ending func(record.RunInfo)

	polls  *record.PollStore
	config gat.SiteConfig // configuration shared by all sites
}

// open opens the state directory, and completes the options.
func (o *Options) open() (*record.State, error) {
	state, err := record.OpenState(o.State)
	if err != nil {
		return nil, err
	}
	o.config = o.Config()
	o.polls, err = state.Polls()
	return state, err
}

// discards reports whether the user has named a run, and gives up its results at the given places.
func (o Options) discards(ctx context.Context, run string, places ...string) bool {
	return slices.Contains(o.Runs, run) && o.Discard != nil && o.Discard(ctx, run, places)
}

// Report describes the result of [Run].
type Report struct {
	Runs      []RunReport
	Failed    []FailedRun       // runs that could not be examined
	Elsewhere []record.RunInfo  // skipped runs that may still be active on another machine
	Alone     []record.RunInfo  // runs that were skipped because they continue at their sites, or need another version
	Kept      []record.Resource // caches that sites retain for later runs, without duplicates
	Emptied   []record.Resource // caches that were removed from the sites
}

// A FailedRun is a run that [Run] could not examine.
type FailedRun struct {
	Run string
	Err error
}

// RunReport describes the cleanup of one run.
type RunReport struct {
	Run     string
	Removed []record.Resource // resources that are confirmed to be gone
	Left    []record.Leftover // resources that may still exist, with the reason
	Results []Results         // results of which a host had the only copy; those that remain on the host are not listed in Left

	// Unchecked names the sites at which the run had batch jobs on nodes that cannot be inspected. A pilot that
	// was killed without a warning has left its directory there.
	Unchecked []string

	// Unconfirmed lists, by site, the compute nodes on which a pilot has not confirmed its cleanup.
	Unconfirmed map[string][]string
}

// Run cleans up after runs whose launcher has ended. It logs in to each site for which a run's ledger (its
// list of created resources) has open entries, ends the jobs and processes there, and removes the files.
// The report lists the resources that it could not remove. The error joins the errors of runs that could
// not be examined, or whose ledger is damaged.
func Run(ctx context.Context, o Options) (Report, error) {
	var report Report
	state, err := o.open()
	if err != nil {
		return report, err
	}
	all, err := state.Runs()
	if err != nil {
		return report, err
	}

	named := len(o.Runs) > 0
	if !named {
		report.Kept = keptCaches(all)
	}

	var names []string
	var damage error
	discarded := make(map[string]bool)
	declined := make(map[string]bool)
	attach := make(map[string]string) // for each run, its first job that waits for a launcher
	for _, r := range all {
		name := r.Header.Run
		isSkipped := o.Skip != nil && o.Skip(name)
		if isSkipped || (named && !slices.Contains(o.Runs, name)) {
			continue
		}
		if r.Damaged && !r.Running {
			damage = errors.Join(damage, damageError(r))
		}

		if jobs := record.WaitingJobs(r); len(jobs) > 0 {
			attach[name] = jobs[0]
		}

		hasWork := named || len(r.Leftovers) > 0 || r.HasOtherFormat() // a run in another format is reported as failed
		mustRemain := record.Continues(r) || r.NeededVersion() != ""
		atRisk := mustRemain || record.HasStopped(r)
		discarded[name] = atRisk && o.discards(ctx, name, r.RemoteSites()...)
		spared := mustRemain && !discarded[name]
		if atRisk && !discarded[name] {
			declined[name] = true
		}
		if !spared && o.Ending != nil {
			o.Ending(r)
		}

		switch {
		case !hasWork: // there is nothing to clean up
		case spared:
			report.Alone = append(report.Alone, r)
		case named || !r.Running:
			names = append(names, name)
		case r.Elsewhere():
			report.Elsewhere = append(report.Elsewhere, r)
		}
	}

	// Clean the runs concurrently, so that an unresponsive host delays only its own run.
	reports := make([]RunReport, len(names))
	errs := make([]error, len(names))
	var wg sync.WaitGroup
	semaphore := make(chan struct{}, maxConcurrentRuns)
	for i, name := range names {
		wg.Go(func() {
			semaphore <- struct{}{}
			defer func() { <-semaphore }()
			o := o
			if declined[name] {
				o.Discard = nil // the user has already answered
			}
			reports[i], errs[i] = cleanRun(ctx, o, state, name, discarded[name])
		})
	}
	wg.Wait()

	for i, run := range reports {
		for k := range run.Results {
			if run.Results[k].Action == Keep {
				run.Results[k].Attach = attach[names[i]]
			}
		}
		if errs[i] == nil {
			report.Runs = append(report.Runs, run)
		} else {
			report.Failed = append(report.Failed, FailedRun{Run: names[i], Err: errs[i]})
		}
	}

	if o.Caches && len(report.Kept) > 0 {
		report.Emptied, err = removeCaches(ctx, o, state)
		errs = append(errs, err)
		if runs, err := state.Runs(); err == nil {
			report.Kept = keptCaches(runs)
		}
	}

	if _, err := state.Prune(record.RunRetention); err != nil {
		errs = append(errs, err)
	}
	state.PrunePrograms()
	return report, errors.Join(append(errs, damage)...)
}

// damageError returns the error for a run whose ledger is damaged.
func damageError(r record.RunInfo) error {
	err := fmt.Errorf("run %s may have resources that its damaged ledger does not list: %w", r.Header.Run, r.Err)
	return hint.Errorf(err, "check the queues and hosts of its sites yourself; when you need nothing more of the run, delete %s", format.Shown(r.Path))
}

// keptCaches returns the caches that the runs have left at their sites, without duplicates. The compute nodes of a
// site have one element together.
func keptCaches(runs []record.RunInfo) (list []record.Resource) {
	for _, r := range runs {
		for _, m := range r.Kept {
			i := slices.IndexFunc(list, func(k record.Resource) bool {
				return k.SamePlace(m) || (k.Site == m.Site && len(k.Details.Hosts) > 0 && len(m.Details.Hosts) > 0)
			})
			switch {
			case i >= 0:
				all := slices.Concat(list[i].Details.Hosts, m.Details.Hosts)
				slices.Sort(all)
				list[i].Details.Hosts = slices.Compact(all)
			case m.Kind != record.KindNodeCaches || len(m.Details.Hosts) > 0:
				list = append(list, m)
			}
		}
	}
	return list
}

// siteHost identifies the host of a site on which resources were created.
type siteHost struct {
	site, host string
	local      bool
}

// An inventory lists the leftovers of a run by their hosts.
type inventory struct {
	logins map[string]record.Details // by site
	hosts  map[string][]siteHost     // by site
	made   map[siteHost][]record.Resource
}

func inventoryOf(ledger *record.Ledger) inventory {
	v := inventory{
		logins: make(map[string]record.Details),
		hosts:  make(map[string][]siteHost),
		made:   make(map[siteHost][]record.Resource),
	}
	for _, m := range ledger.All() {
		if m.Kind == record.KindLogin {
			v.logins[m.Site] = m.Details
		}
		if !m.Leftover() {
			continue
		}
		p := siteHost{m.Site, m.Host, m.Local}
		if v.made[p] == nil {
			v.hosts[p.site] = append(v.hosts[p.site], p)
		}
		v.made[p] = append(v.made[p], m)
	}
	return v
}

// cleanRun cleans all sites of a run. If discarded is set, the user has already given up its results.
func cleanRun(ctx context.Context, o Options, state *record.State, name string, discarded bool) (RunReport, error) {
	report := RunReport{Run: name}
	run, err := state.Adopt(name)
	if err != nil {
		return report, err
	}
	defer run.Close()

	info, err := state.Run(name)
	if err != nil {
		return report, err
	}
	succeeded := info.Ended && info.Status.Exit == 0 && info.Name == ""

	v := inventoryOf(run.Ledger)
	logins := v.logins
	made := v.made

	var mu sync.Mutex
	var wg sync.WaitGroup
	reasons := make(map[siteHost]hint.Failures)
	kept := make(map[int]bool) // numbers of the ledger entries whose resources are not removed, because they hold results
	done := func(p siteHost, err error) {
		mu.Lock()
		defer mu.Unlock()
		for _, m := range made[p] {
			if kept[m.Seq] || errors.Is(err, errKept) {
				kept[m.Seq] = true
				continue
			}
			if err != nil {
				reasons[p] = format.Flattened(gat.WithoutSite(m.Site, err))
			} else if err := run.Ledger.Remove(m.Seq, record.RemovedByGC); err != nil {
				reasons[p] = format.Flattened(err)
			} else {
				report.Removed = append(report.Removed, m)
			}
		}
	}

	for name, hosts := range v.hosts {
		wg.Go(func() {
			if rents(run.Ledger, name) {
				g := &guard{Options: o, run: run, discarded: discarded}
				err := g.cleanCloud(ctx, name, logins[name])
				mu.Lock()
				report.Results = append(report.Results, g.done...)
				mu.Unlock()
				for _, p := range hosts {
					done(p, err)
				}
				return
			}

			// Reach all hosts of a site over one login, because a login may prompt the user.
			site, err := logIn(ctx, o, run, name, logins[name])
			var cleaned sync.WaitGroup
			for _, p := range hosts {
				if err != nil {
					done(p, err)
					continue
				}
				cleaned.Go(func() {
					r := &guard{Options: o, run: run, local: p.local, discarded: discarded, succeeded: succeeded, kept: make(map[int]bool)}
					err := cleanHost(ctx, r, site, p, logins[name], made[p])
					mu.Lock()
					report.Results = append(report.Results, r.done...)
					if usedNodes(site, made[p]) {
						report.Unchecked = append(report.Unchecked, name)
					}
					maps.Copy(kept, r.kept)
					mu.Unlock()
					done(p, err)
				})
			}
			cleaned.Wait()
			if err == nil {
				site.Close()
			}
		})
	}
	wg.Wait()

	// The saved keys give access to the results that a site has kept, or that it may have.
	unasked := len(reasons) > 0 && !discarded
	if len(kept) == 0 && !unasked {
		if err := removeSaved(run); err != nil {
			return report, err
		}
	}

	os.Remove(filepath.Join(run.Path, record.ControlSocket))
	os.Remove(filepath.Join(run.Path, record.NodeSocket))
	os.Remove(filepath.Join(run.Path, record.AccessSocket))

	left := slices.DeleteFunc(run.Ledger.All(), func(m record.Resource) bool { return kept[m.Seq] })
	report.Left = record.LeftoversOf(left, func(m record.Resource) hint.Failures { return reasons[siteHost{m.Site, m.Host, m.Local}] })
	slices.SortFunc(report.Removed, func(a, b record.Resource) int { return a.Seq - b.Seq })
	slices.Sort(report.Unchecked)

	for site := range logins {
		nodes := record.UnconfirmedNodes(left, site)
		if len(nodes) == 0 {
			continue
		}
		if report.Unconfirmed == nil {
			report.Unconfirmed = make(map[string][]string)
		}
		report.Unconfirmed[site] = nodes
	}
	return report, nil
}

// usedNodes reports whether the resources in made include batch jobs whose files can outlive them. The files of
// a container are removed with it.
func usedNodes(site *gat.Site, made []record.Resource) bool {
	kind := site.Kind()
	return kind.Queue != "" && !kind.Containers && slices.ContainsFunc(made, func(m record.Resource) bool { return m.Kind == record.KindJob })
}

// removeSaved removes the saved state of a run, which includes its keys, and the restart files of its workers.
func removeSaved(run *record.Dir) error {
	dirs, err := filepath.Glob(filepath.Join(run.Path, record.SavedPrefix+"*"))
	for _, dir := range dirs {
		err = errors.Join(err, disk.Remove(dir))
	}
	return err
}

// logIn logs in to a site.
func logIn(ctx context.Context, o Options, run *record.Dir, name string, login record.Details) (*gat.Site, error) {
	if len(login.URLs) == 0 {
		return nil, fmt.Errorf("the run's ledger has no URL for site %s", name)
	}

	recorded := sites.Site{Name: name}
	for _, text := range login.URLs {
		u, err := url.Parse(text)
		if err != nil {
			return nil, fmt.Errorf("invalid URL of site %s in the run's ledger: %w", name, err)
		}
		if !slices.ContainsFunc(o.config.Backends, func(b gat.Backend) bool { return slices.Contains(b.Schemes(), u.Scheme) }) {
			return nil, hint.Errorf(fmt.Errorf("unknown scheme %q", u.Scheme), "add --sites FILE, with the file that defines this dialect")
		}
		recorded.URLs = append(recorded.URLs, u)
	}

	cfg := recorded.LoginConfig(o.config)
	cfg.Polls = o.polls
	cfg.Observe = run.Operations.Observe
	cfg.Shells = run.Ledger.Shells(name)

	site, err := gat.NewSite(cfg)
	if err != nil {
		return nil, err
	}
	if err := site.Login(ctx); err != nil {
		site.Close()
		return nil, err
	}
	return site, nil
}

// cleanHost cleans one host of a site.
func cleanHost(ctx context.Context, r *guard, site *gat.Site, p siteHost, login record.Details, made []record.Resource) error {
	h := &host.Host{Name: p.site, Behind: p.host, Gat: site, Scratch: login.Path}
	if site.Kind().Queue == "" {
		return cleanFiles(ctx, r, site, h, p, made)
	}

	notify := func(text string) {
		if r.Notify != nil {
			r.Notify("site " + p.site + ": " + text)
		}
	}
	slow := timing.AfterFunc(ctx, SlowQueue, func() { notify(SlowQueueText(site)) })
	err := CancelQueued(ctx, site, r.polls, made, CancelOptions{
		Silence: timeout,
		Reused: func(id gat.JobID) {
			notify(fmt.Sprintf("job %s was not cancelled: it has the ID of one of the run's pilots, but another name", id))
		},
	})
	slow.Stop()

	if site.Kind().NoShell && p.host == "" {
		return err // a site without a shell has only batch jobs, and no files to remove
	}
	if site.Kind().ShellByJob && !slices.ContainsFunc(made, func(m record.Resource) bool { return !m.Kind.IsJob() }) {
		return err // the run did not use the head node, which may refuse commands
	}

	h.Gat = site.Head()
	defer h.Gat.Close()
	return errors.Join(err, cleanFiles(ctx, r, site, h, p, made))
}

// reach prepares h for commands, by logging in to it if it is behind the site's login host. The caller must call leave.
func reach(ctx context.Context, run *record.Dir, site *gat.Site, h *host.Host) (leave func(), err error) {
	if begun := run.Ledger.Header(); site.Kind().Here && begun.MachineID != nil && !begun.MachineID.MayBeHere(run.Path) {
		err := fmt.Errorf("the run's files are on another machine, %s", begun.MachineID.Name)
		return nil, hint.Errorf(err, "repeat the command on %s", begun.MachineID.Name)
	}
	if h.Behind == "" {
		return func() {}, nil
	}

	login, cancel := timing.WithTimeout(ctx, timeout)
	inner, err := innerHost(login, site, h.Behind)
	if err != nil {
		cancel()
		return nil, err
	}
	h.Name = inner.Name()
	h.Gat = inner
	return func() {
		inner.Close()
		cancel()
	}, nil
}

// cleanFiles ends the run's processes on a host and removes the run's files.
func cleanFiles(ctx context.Context, r *guard, site *gat.Site, h *host.Host, p siteHost, made []record.Resource) error {
	run := r.run
	leave, err := reach(ctx, run, site, h)
	if err != nil {
		return err
	}
	defer leave()

	slow := timing.AfterFunc(ctx, timeout, func() {
		if r.Notify != nil {
			r.Notify(fmt.Sprintf("site %s: still cleaning up; waiting up to %s for each answer", h.Name, format.FormatDuration(h.Gat.Timeout())))
		}
	})
	defer slow.Stop()

	if err := r.removeParked(ctx, h, made); err != nil {
		return err
	}

	ctx, cancel := whileResponsive(ctx, h.Gat)
	defer cancel()
	var jobs []gat.JobID
	for _, m := range made {
		if m.Details.Job != "" {
			jobs = append(jobs, gat.JobID(m.Details.Job))
		}
	}
	if len(jobs) > 0 {
		if err := h.Gat.Cancel(ctx, jobs...); err != nil {
			return err
		}
	}

	if !slices.ContainsFunc(made, func(m record.Resource) bool { return m.Kind != record.KindResults }) {
		return nil
	}
	if p.local {
		return r.cleanLocal(ctx, p.site, made)
	}

	var errs []error
	for _, d := range dirsOf(made, p.local) {
		var bases []string
		if d.base != "" {
			bases = []string{d.base}
		}
		if d.scratch != "" {
			h.Scratch = d.scratch
		}
		errs = append(errs, r.clean(ctx, h, bases, made))
	}
	return errors.Join(errs...)
}

// whileResponsive returns a context for the removal of files, which can take long on a network file system. It ends
// when the host's scripts have stopped reporting progress, and at the latest after removalTimeout.
func whileResponsive(ctx context.Context, login *gat.Site) (context.Context, context.CancelFunc) {
	ctx, cancel := timing.WithTimeout(ctx, removalTimeout)
	ctx, watchdog := host.WithWatchdog(ctx, timeout, timeout)
	watchdog.Extend(login.Timeout(), login.Connected)
	return ctx, func() {
		watchdog.Stop()
		cancel()
	}
}

// dirLocation describes where a session's directory is, or where to search for it.
type dirLocation struct {
	base    string // parent directory; empty if unknown
	scratch string // scratch directory to search if base is empty; empty means the default ones, such as /tmp
}

// dirsOf returns the locations of the session's directories among the recorded resources in made. If none
// is recorded, it returns one empty dirLocation, because a directory may exist anyway.
func dirsOf(made []record.Resource, local bool) (dirs []dirLocation) {
	for _, m := range made {
		if m.Kind != record.KindDir {
			continue
		}
		d := dirLocation{scratch: m.Details.Path}
		if m.Confirmed {
			d = dirLocation{base: parentOf(m.Details.Path, local)}
		}
		if !slices.Contains(dirs, d) {
			dirs = append(dirs, d)
		}
	}
	if len(dirs) == 0 {
		dirs = append(dirs, dirLocation{})
	}
	return dirs
}

// parentOf returns the parent of a session's directory.
func parentOf(dir string, local bool) string {
	if local {
		return filepath.Dir(dir)
	}
	i := len(dir) - 1
	for i > 0 && dir[i] != '/' {
		i--
	}
	return dir[:max(i, 1)]
}

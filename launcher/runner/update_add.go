package runner

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/runner/inputs"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// AddSite adds sites to the session and starts pilots there in the background. Jobs that are already running can use
// them. It adds either all sites or none. The error matches [provision.ErrDuplicate] if a name is taken, and
// [provision.ErrStopped] if the session is going down.
func (r *Runner) AddSite(list ...*sites.Site) error {
	if closed(r.stopping) {
		return provision.ErrStopped
	}
	list = slices.Clone(list)
	for i, site := range list {
		if site.Lease == 0 && r.cfg.leases().At(site) > r.longestLease() { // only a lease that the user has chosen is refused
			list[i] = new(*site)
			list[i].Lease = r.longestLease()
		}
		if err := r.checkSite(list[i]); err != nil {
			return err
		}
	}

	r.adding.Lock()
	defer r.adding.Unlock()
	if err := r.session.AddSite(list...); err != nil {
		return err
	}

	keepProgram(r.dir, list, r.events)
	requests := r.session.Requests()
	for i, added := range requests[len(requests)-len(list):] {
		name := added.Site.Name
		if err := r.keys.AddSite(list[i]); err != nil {
			r.events.Emit(record.ErrorWarning(name, fmt.Errorf("cannot save this site for zorilla attach: %w", err)))
		}
		r.events.Emit(record.RunUpdated{Change: record.ChangeAddSite, Site: name})
		if added.Note != "" && !added.Scheduled { // a cluster reports its request after fitting it to the queue
			r.events.Emit(record.Noted{Site: name, Text: added.Note})
		}
	}
	return nil
}

// checkSite returns an error if the session cannot take a further site.
func (r *Runner) checkSite(site *sites.Site) error {
	for _, u := range site.URLs {
		if gat.Serving(r.cfg.Backends, u.Scheme) == nil {
			return &inputs.UsageError{Err: gat.SiteErrorf(site.Name, "the session was opened without a backend for %s", u.Scheme)}
		}
	}

	// Limit the new site's lease, the time for which its workers run without the launcher. Running jobs
	// renew their leases at a fixed interval, which sets the lower bound. The session has already recorded
	// its longest lease on disk, which sets the upper bound.
	leases := r.cfg.leases()
	lease := leases.At(site)
	least := min(leases.Agent, leases.Worker)
	most := r.longestLease()
	if lease < least || lease > most {
		err := gat.SiteErrorf(site.Name, "the lease of an added site must be from %v to %v", least, most)
		return hint.Errorf(err, "add %s", sites.SetFlag(site.Name, "lease", most.String()))
	}
	return nil
}

// longestLease returns the lease that the session has recorded at its start.
func (r *Runner) longestLease() time.Duration {
	return time.Duration(r.dir.Ledger.Header().Lease * float64(time.Second)).Round(time.Millisecond)
}

// renameRetried gives a free name to each site in list that the session has failed to use. It returns the changes that drop
// the failed entries, so that a later launcher does not use one site twice.
func (r *Runner) renameRetried(list []*sites.Site) (drops []record.RunUpdated) {
	for _, site := range list {
		name := site.Name
		for n := 2; r.hasFailedUnused(site.Name); n++ {
			if !r.session.IsDropped(site.Name) {
				drops = append(drops, record.RunUpdated{Change: record.ChangeDropSite, Site: site.Name})
			}
			site.Name = sites.Numbered(name, n)
		}
	}
	return drops
}

func (r *Runner) hasFailedUnused(name string) bool {
	site := r.session.Site(name)
	return site != nil && site.HasFailedUnused()
}

// checkAdded returns an error if a command must not add a site to the run j, or to the session if j is nil.
func (r *Runner) checkAdded(j *jobRun, site *sites.Site) error {
	if slices.Contains(sites.Names(r.session.Sites()), site.Name) {
		return hint.Errorf(errors.New("the run has or has had a site with this name"), "to add the site again, give it another name in the sites file")
	}
	if err := r.checkRenting(site); err != nil {
		return err
	}

	if j == nil {
		// The jobs of such a session use this machine's software and files in place, and may lack them elsewhere.
		if provision.IsRemote(site) && !hasRemoteSite(r.Sites()) {
			return hint.Errorf(errors.New("the session has only this machine, so its jobs are not prepared for others"),
				"run zorilla down %s, and then zorilla up with all sites", r.name())
		}
		return nil
	}

	if j.job.Sweep == nil && j.job.Workers > 1 {
		return errors.New("a parallel job has chosen its network for the sites that it has started with")
	}
	err := j.job.CheckAddedSite(site, j.cfg.Sites, provision.IsRemote)
	if err != nil && j.job.Sweep != nil {
		return hint.Errorf(err, "stop the run with zorilla cancel %[1]s, and continue it with zorilla rerun %[1]s and --site for each site", j.name)
	}
	if err != nil {
		return err
	}

	list := []*sites.Site{site}
	return errors.Join(refusalAtSites(&j.job, list, j.job.Network), j.checkCapacity(provision.Requests(list, j.job.Needs())))
}

// checkRenting returns an error if a site costs money, and the user's consent could not cover it. The run's own cap covers
// all its clouds. Without one, the site asks for consent to its cap.
func (r *Runner) checkRenting(site *sites.Site) error {
	switch {
	case !provision.TraitsOf(site).Paid:
		return nil
	case r.resumed != "":
		return errors.New("a launcher that has attached to a run rents no instances")
	case r.cfg.MaxCost == 0 && site.Cloud.MaxCost == 0:
		return hint.Errorf(errors.New("cloud instances need a spending cap"), "add %s to allow five US dollars", sites.SetFlag(site.Name, "max_cost", "5"))
	}
	return nil
}

// addAndLogIn adds sites, and returns when the logins there have ended. Meanwhile the client gets the sites' events and the
// prompts. The sites remain in the session if a login fails, or if the client disconnects. The caller holds r.updating.
func (r *Runner) addAndLogIn(ctx context.Context, list []*sites.Site, client *control.Stream) error {
	restore, err := r.session.RedirectPrompts(client.Ask)
	if err != nil {
		return control.BadRequest(err)
	}
	defer restore()

	l := &logins{client: client, ended: make(map[string]chan record.SiteChanged)}
	for _, site := range list {
		l.ended[site.Name] = make(chan record.SiteChanged, 1)
	}
	r.logins.current.Store(l)
	defer r.logins.current.Store(nil)

	if err := r.AddSite(list...); err != nil {
		return control.BadRequest(err)
	}

	var failures []error
	for _, site := range list {
		if provision.TraitsOf(site).Deferred { // the login begins when a job needs the site
			continue
		}
		select {
		case end := <-l.ended[site.Name]:
			if end.State == record.SiteFailed {
				failures = append(failures, gat.AtSite(site.Name, end.Failures.Err()))
			}
		case <-r.agent.Context().Done():
			return provision.ErrStopped
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return errors.Join(failures...)
}

// How long an update that moves a run waits for the first pilots of the new sites, and how often it checks for them.
const (
	firstPilotWait = 30 * time.Second
	firstPilotPoll = 100 * time.Millisecond
)

// awaitFirstPilots waits a while until each added site has a pilot or a batch job, and returns an error if one fails before
// that. A mistake such as an unknown queue shows only then.
func (r *Runner) awaitFirstPilots(ctx context.Context, added []*sites.Site) error {
	deadline := time.Now().Add(firstPilotWait)
	for _, config := range added {
		site := r.session.Site(config.Name)
		if site == nil || site.Paid() || provision.TraitsOf(config).Deferred { // these start when a job needs them
			continue
		}

		for !site.HasHadPilots() && time.Now().Before(deadline) {
			if err := site.Failure(); err != nil {
				return hint.Errorf(gat.AtSite(config.Name, err), "no site was dropped; correct the mistake, and repeat the command")
			}
			if !backoff.Sleep(ctx, firstPilotPoll) {
				return ctx.Err()
			}
		}
	}
	return nil
}

// logins are the first logins to some added sites.
type logins struct {
	client *control.Stream                    // the command that has added the sites
	ended  map[string]chan record.SiteChanged // by site; receives the first state after the login
}

// A loginRelay passes a session's events to the command that is adding sites. It is safe for concurrent use.
type loginRelay struct {
	current atomic.Pointer[logins] // nil unless sites are being added
}

// event passes an event on if it concerns a site that is being added.
func (r *loginRelay) event(e record.Event) {
	l := r.current.Load()
	if l == nil || l.ended[siteOf(e.Data)] == nil {
		return
	}
	l.client.Event(e)

	if changed, ok := e.Data.(record.SiteChanged); ok && !changed.State.LoggingIn() {
		select {
		case l.ended[changed.Site] <- changed:
		default:
		}
	}
}

// siteOf returns the site that an event of a login concerns, or "".
func siteOf(data record.EventData) string {
	switch d := data.(type) {
	case record.SiteChanged:
		return d.Site
	case record.Progressed:
		return d.Site
	case record.Warned:
		return d.Site
	case record.Noted:
		return d.Site
	}
	return ""
}

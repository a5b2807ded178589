package session

import (
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/provision/budget"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// Terms returns the conditions, such as the lease, under which the named site may
// continue a sweep while the launcher is offline. The lease is 0 if the site cannot do that.
func (s *Session) Terms(name string, sweep *Demand) job.Terms {
	site := s.Site(name)
	if site == nil {
		return job.Terms{Reconnecting: s.earlier[name] != nil} // the site is being checked for a scheduler
	}
	if !site.Traits().Managed || !sweep.needs.AllowsSite(name) {
		return job.Terms{}
	}

	request := site.Request()
	hub := site.Traits().Hub
	addsPilots := sweep.job.Workers > 1 && site.Enlarges(sweep.job)
	if !hub && (request.Count() > 1 || addsPilots) {
		// Without a hub, the site's pilots cannot reach each other.
		return job.Terms{Deserted: site.Deserted(), Searches: site.Searches(), Searching: site.Searching()}
	}

	submits, hasQueue := site.HubSubmits()
	terms := job.Terms{
		Lease:   s.cfg.Leases.At(request.Site),
		Sole:    sweep.alone(),
		Paid:    site.Paid(),
		Queue:   hasQueue && site.Failure() == nil,
		Timeout: request.Site.Patience(),

		Reconnecting: site.Reconnecting(),
		Deserted:     site.Deserted(),
		Searches:     site.Searches(),
		Searching:    site.Searching(),
	}
	if hub && !terms.Sole {
		now, later := sweep.fitsAt(name)
		terms.Shared = now
		terms.Queue = terms.Queue && later
	}
	terms.Sole = terms.Sole || addsPilots // no further job can arrive while the launcher is away
	terms.Submits = terms.Queue && submits
	if len(s.Requests()) > 1 { // the only site of a job may always try, because some schedulers run more workers than they have cores
		terms.Shortfall = site.Shortfall(sweep.Workers(), sweep.job.Cores)
	}
	return terms
}

// Deadline returns when the lifetime of the instance with the named site's hub ends. The results and checkpoints that
// have not been downloaded are lost then. It returns zero if the site has had no such instance. It does not block.
func (s *Session) Deadline(site string) time.Time {
	if found := s.Site(site); found != nil {
		return found.Deadline()
	}
	return time.Time{}
}

// AwaitHubReports calls [provision.Provisioner.AwaitHubReports].
func (s *Session) AwaitHubReports(ctx context.Context) { s.provisioner.AwaitHubReports(ctx) }

// openAuthority creates the session's certificate authority, or reads that of the previous launcher.
// From then on the keys are saved in the session's record.
func (s *Session) openAuthority() (authority *ca.Authority, err error) {
	keys := s.cfg.Keys
	if s.cfg.Resumed != "" {
		s.binaryName = keys.Program
		authority, err = ca.ParseAuthority(keys.Authority)
		if err == nil {
			authority, err = authority.Renew()
		}
	} else {
		authority, err = ca.NewAuthority(s.ID(), 0)
	}
	if err != nil || keys == nil {
		return authority, err
	}

	keys.Program = s.binaryName
	keys.Authority, err = authority.MarshalPEM()
	if err != nil {
		return nil, err
	}
	return authority, keys.Save(s.cfg.Record.Path)
}

// EarlierSites returns the names of the sites that may have continued a sweep since the previous
// launcher died.
func (s *Session) EarlierSites() []string {
	return sites.NamesOf(s.Sites(), func(site *sites.Site) bool {
		hadPilots := s.earlier[site.Name] != nil && !slices.Contains(s.cfg.Pilots.Needs.HubOnly, site.Name)
		traits := provision.TraitsOf(site)
		allReleased := hadPilots && traits.Paid && s.earlier[site.Name].HubHost == ""
		return hadPilots && traits.Managed && !allReleased
	})
}

// EarlierHubs returns those of [Session.EarlierSites] that have had a hub.
func (s *Session) EarlierHubs() []string {
	return slices.DeleteFunc(s.EarlierSites(), func(name string) bool { return len(s.earlier[name].HubTokens) == 0 })
}

// IsActive reports whether the launcher is connected to the named site, or is trying to connect.
func (s *Session) IsActive(name string) bool {
	site := s.Site(name)
	return site != nil && !slices.Contains([]record.SiteState{record.SiteFailed, record.SiteStandby, record.SiteSkipped}, site.State())
}

// AgentsLeft reports whether hubs or pilots may still be running after the session's clean-up.
func (s *Session) AgentsLeft() bool {
	ledger := s.cfg.Record.Ledger
	return slices.ContainsFunc(ledger.Open(), func(m record.Resource) bool { return m.Kind == record.KindHub || m.Kind == record.KindPilot })
}

// SitesContinue reports whether the clean-up has reached none of the remote sites that have had hubs or pilots, and the
// lease of one of them is longer than the launcher has waited. See TestJobOutlivesLauncherThatGivesUp.
func (s *Session) SitesContinue() bool {
	hasAgents := make(map[string]bool)
	for _, m := range s.cfg.Record.Ledger.All() {
		isAgent := m.Kind == record.KindHub || m.Kind == record.KindPilot
		if isAgent && !m.Local {
			hasAgents[m.Site] = hasAgents[m.Site] || !m.Removed
		}
	}

	continues := false
	for _, site := range s.Sites() {
		remain, hadAgents := hasAgents[site.Name]
		if hadAgents && !remain {
			return false
		}
		continues = continues || (remain && s.cfg.Leases.At(site) > s.cfg.Leases.Worker)
	}
	return continues
}

// ResultsLeft reports whether a site has kept undelivered results in the session's clean-up, or could not be asked.
func (s *Session) ResultsLeft() bool {
	// A queue without a hub has no entries for agents, but only for their batch jobs and for the shared directory in
	// which they leave results. See TestInterruptedAttachLeavesSharedResults.
	mayHaveResults := func(m record.Resource) bool { return m.Kind.IsJob() || m.Details.Shared }
	return s.AgentsLeft() || s.ListsResults() || slices.ContainsFunc(s.cfg.Record.Ledger.Open(), mayHaveResults)
}

// ListsResults reports whether the ledger lists a directory with results that a launcher may download.
func (s *Session) ListsResults() bool {
	return slices.ContainsFunc(s.cfg.Record.Ledger.Open(), s.provisioner.MayDownload)
}

// EarlierFailure returns the failures of the sites that the previous launcher has used, or nil. A cloud that only
// rents no further instances has not failed.
func (s *Session) EarlierFailure() error {
	var failures []error
	for _, name := range slices.Sorted(maps.Keys(s.earlier)) {
		site := s.Site(name)
		if site != nil && !errors.Is(site.Failure(), budget.ErrTakenOver) {
			failures = append(failures, site.Failure())
		}
	}
	return errors.Join(failures...)
}

package session

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/sitefiles"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// A SiteError reports that a site was refused because of its description.
type SiteError struct{ Err error }

func (e *SiteError) Error() string { return e.Err.Error() }
func (e *SiteError) Unwrap() error { return e.Err }

// AddSite adds sites and starts pilots there in the background. Jobs that are already running can use
// them. It adds either all sites or none. The error matches [provision.ErrDuplicate] if a name is
// taken, and [provision.ErrStopped] if the session is closing.
func (s *Session) AddSite(list ...*sites.Site) error {
	s.adding.Lock()
	defer s.adding.Unlock()
	if s.Closing() {
		return provision.ErrStopped
	}

	names := sites.Names(s.Sites())
	for _, site := range list {
		if slices.Contains(names, site.Name) {
			return &SiteError{gat.AtSite(site.Name, provision.ErrDuplicate)}
		}
		if wire.IsGuest(site.Name) {
			return &SiteError{gat.SiteErrorf(site.Name, "the name is reserved for guests")}
		}
		names = append(names, site.Name)
	}
	if len(names) > sites.MaxSites {
		return &SiteError{fmt.Errorf("a session has at most %d sites", sites.MaxSites)}
	}

	// The launcher's node must know a site before its first pilot joins.
	for _, site := range list {
		if provision.IsRemote(site) {
			continue
		}
		if err := s.listen(); err != nil {
			return err
		}
		if err := s.Agent.Call(s.life, func(_ mono.Instant, n *core.Node) { n.AddNear(site.Name) }); err != nil {
			return err
		}
	}

	s.Agent.Swarms().AddSites(s.life, bandwidths(list))
	err := s.provisioner.Add(list...)
	if err != nil && !errors.Is(err, provision.ErrStopped) {
		return &SiteError{err}
	}
	return err
}

// DropSite calls [provision.Provisioner.Drop].
func (s *Session) DropSite(name string) { s.provisioner.Drop(name) }

// SetPilots calls [provision.Provisioner.SetPilots].
func (s *Session) SetPilots(name string, c provision.PilotCount) { s.provisioner.SetPilots(name, c) }

// IsDropped reports whether [Session.DropSite] was called for a site.
func (s *Session) IsDropped(name string) bool { return s.provisioner.IsDropped(name) }

// Sites returns the descriptions of all sites, including dropped ones, in the order in which they were added. The caller
// must not change them.
func (s *Session) Sites() []*sites.Site {
	var list []*sites.Site
	for _, r := range s.Requests() {
		list = append(list, r.Site)
	}
	return list
}

// Requests returns the pilots that the session requests at each site. The caller must not change them.
func (s *Session) Requests() []sites.PilotRequest { return s.provisioner.Requests() }

// Site returns the state of a site. It returns nil if there is no such site, or if the kind of
// the site is still being detected.
func (s *Session) Site(name string) *provision.Site { return s.provisioner.Site(name) }

// AskFiles answers a query about the files of one of the session's sites.
func (s *Session) AskFiles(ctx context.Context, q sitefiles.Query) (sitefiles.Reply, error) {
	return s.provisioner.AskFiles(ctx, q)
}

// UpdateLimits recomputes and reports how many workers fit at each site. The answer depends on the
// size of the workers, so it can change with each new job.
func (s *Session) UpdateLimits() {
	for _, site := range s.provisioner.Sites() {
		site.UpdateLimit()
	}
}

// Dedicated reports whether the session was opened for one job; see [Pilots.Dedicated].
func (s *Session) Dedicated() bool { return s.cfg.Pilots.Dedicated }

// Resize makes queues provide pilots for a job with other needs than the session's first; see
// [provision.Provisioner.Resize].
func (s *Session) Resize(needs sites.Needs) { s.provisioner.Resize(needs) }

// RequestsFor is like [Session.Requests], and includes the pilots that a sweep may add.
func (s *Session) RequestsFor(job sites.Needs) []sites.PilotRequest {
	return s.provisioner.RequestsFor(job)
}

// Enlarges reports whether any site adds pilots for a job. It counts the sites that may still turn out to have a queue.
func (s *Session) Enlarges(job sites.Needs) bool {
	mayEnlarge := func(config *sites.Site) bool {
		site := s.Site(config.Name)
		return site == nil || site.Enlarges(job)
	}
	return s.cfg.Pilots.Grows && job.MayEnlarge && slices.ContainsFunc(s.Sites(), mayEnlarge)
}

// Enlarge calls [provision.Provisioner.Enlarge].
func (s *Session) Enlarge() { s.provisioner.Enlarge() }

// SizeNote calls [provision.Provisioner.SizeNote].
func (s *Session) SizeNote(job sites.Needs, allows func(site string) bool) string {
	return s.provisioner.SizeNote(job, allows)
}

// SetWorkers makes queues provide pilots for another number of workers; see [provision.Provisioner.SetWorkers].
func (s *Session) SetWorkers(n int) { s.provisioner.SetWorkers(n) }

// ExpectWorkers calls [provision.Provisioner.ExpectWorkers].
func (s *Session) ExpectWorkers(n int) { s.provisioner.ExpectWorkers(n) }

// FollowSweeps calls [provision.Provisioner.FollowSweeps].
func (s *Session) FollowSweeps() { s.provisioner.FollowSweeps() }

// UnawareHubs calls [provision.Provisioner.UnawareHubs].
func (s *Session) UnawareHubs() []string { return s.provisioner.UnawareHubs() }

// Hubs returns a handle for using the hubs of the session's current sites.
func (s *Session) Hubs() Hubs {
	failure := func(name string) error {
		if site := s.Site(name); site != nil {
			return site.Failure()
		}
		return nil
	}
	list := slices.DeleteFunc(s.Sites(), func(site *sites.Site) bool { return s.IsDropped(site.Name) })
	return Hubs{agent: s.Agent, sites: list, failure: failure}
}

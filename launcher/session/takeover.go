package session

import (
	"slices"

	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// Managed reports whether a site gets managers, which continue a sweep without the launcher. This
// machine needs none, and cloud instances end by their own clocks.
func Managed(site *sites.Site) bool { return !site.Local() && !site.Kind.MakesHosts }

// Terms returns what the managers of a site may do for a sweep.
func (s *Session) Terms(name string, sweep *Demand) job.Terms {
	site := s.Site(name)
	if site == nil || !Managed(site.Spec()) {
		return job.Terms{}
	}
	spec := site.Spec()
	noHub := spec.NoHub || spec.Kind.NoShell
	if noHub && spec.PilotCount() > 1 {
		return job.Terms{} // its pilots cannot reach each other
	}
	terms := job.Terms{
		Lease: s.cfg.Leases.At(spec),
		Queue: spec.Batch() && !noHub && site.Failure() == nil,
	}
	if !noHub && !sweep.alone() {
		now, later := sweep.fitsAt(name)
		terms.Shared = now
		terms.Queue = terms.Queue && later
	}
	if terms.Queue {
		terms.Pilots = provision.PilotsAlone(site)
	}
	return terms
}

// openAuthority creates the session's certificate authority, or reads that of the previous launcher.
// From then on the keys are saved in the session's record.
func (s *Session) openAuthority() (authority *ca.Authority, err error) {
	keys := s.cfg.Keys
	if s.cfg.Resumed != "" {
		s.binaryName = keys.Program
		authority, err = ca.ParseAuthority(keys.Authority)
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
	return sites.NamesOf(s.Sites(), func(site *sites.Site) bool { return Managed(site) && s.earlier[site.Name] != nil })
}

// AgentsLeft reports whether hubs or pilots may have outlived the clean-up.
func (s *Session) AgentsLeft() bool {
	ledger := s.cfg.Record.Ledger
	return slices.ContainsFunc(ledger.Open(), func(m record.Made) bool { return m.Kind == record.KindHub || m.Kind == record.KindPilot })
}

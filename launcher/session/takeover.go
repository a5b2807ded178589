package session

import (
	"fmt"
	"slices"

	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// Managed reports whether a sweep gets managers at a site. This machine needs none, and instances
// of a cloud end by their own clocks.
func Managed(site *sites.Site) bool { return !site.Local() && !site.Kind.MakesHosts }

// Terms returns what the managers of a site may do for a sweep.
func (s *Session) Terms(name string, sweep *Demand) job.Terms {
	r := s.Site(name)
	if r == nil || !Managed(r.Spec()) {
		return job.Terms{}
	}
	noHub := r.Spec().NoHub || r.Spec().Kind.NoShell
	if noHub && r.Spec().PilotCount() > 1 {
		return job.Terms{} // its pilots do not meet
	}
	terms := job.Terms{Lease: s.LeaseOf(r.Spec()), Queue: r.Spec().Batch() && !noHub && r.Failure() == nil}
	if !s.OneJob && !noHub {
		now, later := sweep.FitsAt(name)
		terms.Shared, terms.Queue = now, terms.Queue && later
	}
	if terms.Queue {
		terms.Pilots = provision.PilotsAlone(r)
	}
	return terms
}

// reopen opens the record of a session whose launcher is dead.
func (s *Session) reopen() error {
	run, err := s.State.TakeOver(string(s.ID))
	if err != nil {
		return err
	}
	keys, err := record.ReadKeys(run.Path)
	if err == nil && keys.Sweeps[s.Resumed].Job == (wire.JobID{}) {
		err = fmt.Errorf("another launcher has finished run %s", s.Resumed)
	}
	if err == nil && !slices.Equal(keys.Sites, sites.Names(s.Sites)) {
		err = fmt.Errorf("run %s had the sites %q, its command now gives %q: restore the sites file", s.ID, keys.Sites, sites.Names(s.Sites))
	}
	if err != nil {
		run.Close()
		return err
	}
	s.Run, s.Keys, s.program = run, keys, keys.Program
	return nil
}

// makeAuthority makes the session's CA, or reads that of the earlier launcher, and saves the keys.
func (s *Session) makeAuthority() (err error) {
	if s.Resumed != "" {
		s.authority, err = ca.ParseAuthority(s.Keys.Authority)
	} else {
		s.authority, err = ca.NewAuthority(s.ID, 0)
	}
	if err != nil || s.Keys == nil {
		return err
	}
	s.Keys.Program, s.Keys.Sites = s.program, sites.Names(s.Sites)
	if s.Keys.Authority, err = s.authority.MarshalPEM(); err != nil {
		return err
	}
	return s.Keys.Save(s.Run.Path)
}

// ForgetSweep says that no other launcher is to take a run over.
func (s *Session) ForgetSweep(run string) {
	if err := s.Keys.Forget(run); err != nil {
		s.Log.Warn("keys not removed", "error", err)
	}
}

// EarlierSites returns the sites that may have gone on since the earlier launcher died.
func (s *Session) EarlierSites() []string {
	return s.SitesThat(func(site *sites.Site) bool { return Managed(site) && s.earlier[site.Name] != nil })
}

// Leave ends this launcher's part in the session. All else goes on as if it had been killed.
func (s *Session) Leave() {
	s.closing.Store(true)
	s.halt()
	s.disconnect()
}

// AgentsLeft reports whether hubs or pilots may have outlived the clean-up.
func (s *Session) AgentsLeft() bool {
	return slices.ContainsFunc(s.Run.Ledger.Open(), func(m record.Made) bool { return m.Kind == record.KindHub || m.Kind == record.KindPilot })
}

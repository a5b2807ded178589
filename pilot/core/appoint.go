package core

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// An appointer chooses the managers of one sweep: the nodes that continue the sweep at their site while
// the launcher is offline. It runs on the launcher.
type appointer struct {
	sweep    *job.Sweep
	terms    func(site string) job.Terms
	hubsOnly bool // only hubs may be managers, because the tasks have their own input files, which only hubs cache
	sites    []job.ManagedSite
	managers map[string][]wire.NodeID // the managers of each site, in the order in which they take over
	last     time.Duration            // when the managers were last sent their shares of the tasks
	next     time.Duration
}

// newAppointer returns the appointer for a job, or nil if the job does not continue without its launcher.
func newAppointer(now time.Duration, spec *job.Spec, sweep *job.Sweep) *appointer {
	if spec.Managers == nil || sweep == nil {
		return nil
	}
	a := &appointer{sweep: sweep, terms: spec.Managers, hubsOnly: spec.Sweep.Inputs, managers: make(map[string][]wire.NodeID)}
	a.postpone(now)
	return a
}

// postpone delays sending the sites' managers their next shares of the tasks. The sweep may end soon, or
// reports about tasks may be in transit.
func (a *appointer) postpone(now time.Duration) {
	a.next = now + a.sweep.Beat()/2
	a.last = a.next
}

// choose updates the nodes that would manage the sweep at each site: the site's hub first, then pilots
// that work for the job. A pilot remains a manager for as long as it lives, so that no former manager is
// left with an outdated share of the tasks.
func (a *appointer) choose(peers []wire.Peer, works, reached func(wire.NodeID) bool) {
	hubs, pilots := make(map[string][]wire.NodeID), make(map[string][]wire.NodeID)
	for _, p := range peers {
		if p.Role == wire.RoleHub {
			hubs[p.Site] = append(hubs[p.Site], p.ID)
		} else if p.Role == wire.RolePilot && !a.hubsOnly {
			pilots[p.Site] = append(pilots[p.Site], p.ID)
		}
	}
	for _, p := range peers {
		if _, known := a.managers[p.Site]; known || wire.IsGuest(p.Site) {
			continue
		}
		if t := a.terms(p.Site); t.Lease > 0 && (t.MayGetWorkers() || works(p.ID)) {
			a.sites, a.managers[p.Site] = append(a.sites, job.ManagedSite{Name: p.Site}), nil
		}
	}
	for i := range a.sites {
		s := &a.sites[i]
		list := hubs[s.Name]
		for _, id := range a.managers[s.Name] {
			if slices.Contains(pilots[s.Name], id) {
				list = append(list, id)
			}
		}
		for _, id := range pilots[s.Name] {
			if len(list) < wire.MaxManagers && !slices.Contains(list, id) && works(id) {
				list = append(list, id)
			}
		}
		list = list[:min(len(list), wire.MaxManagers)]
		a.managers[s.Name], s.Terms, s.Reached = list, a.terms(s.Name), slices.ContainsFunc(list, reached)
	}
}

// appoint sends each standby manager of a sweep its site's share of the tasks and a signed permission to
// manage the sweep, if that is due.
func (js *jobs) appoint(now time.Duration, p *primary) {
	a := p.appointer
	if a == nil {
		return
	}
	a.watchPartners(js.overlay)
	if now < a.next && (now < a.last+a.sweep.Beat()/10 || !a.sweep.PartitionsStale()) {
		return
	}
	if p.Ended() != nil || a.sweep.InRollCall() || js.overlay.IsCutOff(now) {
		a.postpone(now)
		return
	}
	a.last, a.next = now, now+a.sweep.Beat()/2
	a.choose(js.overlay.Peers(), a.sweep.RunsOn, func(id wire.NodeID) bool { return js.overlay.Link(id) != nil })
	a.watchPartners(js.overlay) // some may be new
	partners := a.partners()
	for i, appointment := range a.sweep.Appointments(a.sites, js.overlay.Config.Near) {
		appointment.Partners = partnersOf(a.sites[i].Name, partners)
		for place, id := range a.managers[a.sites[i].Name] {
			one := appointment
			m := &one.Mandate
			m.Node, m.Place, m.Until = id, uint8(place+1), js.overlay.Date(now+appointment.WorkerLease)
			js.overlay.Sign(m, &m.Author)
			js.overlay.Send(id, &one)
		}
	}
}

// appointed reports whether a node was chosen to manage the sweep while the launcher is offline.
func (a *appointer) appointed(p wire.Peer) bool {
	return a != nil && slices.Contains(a.managers[p.Site], p.ID)
}

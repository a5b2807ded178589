package core

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// appointer is a launcher's choice of the managers of one sweep.
type appointer struct {
	sweep    *job.Sweep
	terms    func(site string) job.Terms
	hubsOnly bool // tasks have files of their own, of which only hubs get a copy
	sites    []job.ManagedSite
	managers map[string][]wire.NodeID // by site, in the order of succession
	last     time.Duration            // when they got their partitions
	next     time.Duration
}

// newAppointer returns nil for a job without managers.
func newAppointer(now time.Duration, spec *job.Spec, sweep *job.Sweep) *appointer {
	if spec.Managers == nil || sweep == nil {
		return nil
	}
	a := &appointer{sweep: sweep, terms: spec.Managers, hubsOnly: spec.Sweep.Inputs, managers: make(map[string][]wire.NodeID)}
	a.postpone(now)
	return a
}

// postpone delays the next partitions. The sweep may be short, or reports may be in transit.
func (a *appointer) postpone(now time.Duration) {
	a.next = now + a.sweep.Beat()/2
	a.last = a.next
}

// choose brings the managers up to date. A site has its hub, and then pilots that work for the job.
// Those stay as long as they live, so that no other node is left with an old partition.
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
		if _, known := a.managers[p.Site]; known {
			continue
		}
		if t := a.terms(p.Site); t.Lease > 0 && (t.Later() || works(p.ID)) {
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

// appoint sends the managers of a sweep their mandates and partitions, when it is time.
func (js *jobs) appoint(now time.Duration, p *primary) {
	a := p.appointer
	if a == nil || now < a.next && (now < a.last+a.sweep.Beat()/10 || !a.sweep.PartitionsStale()) {
		return
	}
	if p.Ended() != nil || a.sweep.Calling() || js.overlay.Away(now) {
		a.postpone(now)
		return
	}
	a.last, a.next = now, now+a.sweep.Beat()/2
	a.choose(js.overlay.Peers(), a.sweep.Works, func(id wire.NodeID) bool { return js.overlay.Link(id) != nil })
	for i, appointment := range a.sweep.Appointments(a.sites, js.overlay.Config.Near) {
		for place, id := range a.managers[a.sites[i].Name] {
			one := appointment
			m := &one.Mandate
			m.Node, m.Place, m.Until = id, uint8(place+1), js.overlay.Date(now+appointment.Alone)
			js.overlay.Sign(m, &m.Author)
			js.overlay.Send(id, &one)
		}
	}
}

// appointed reports whether a node is one of the managers.
func (a *appointer) appointed(p wire.Peer) bool {
	return a != nil && slices.Contains(a.managers[p.Site], p.ID)
}

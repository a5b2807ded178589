package core

import (
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// partners returns, for each site of a sweep, the other sites with whose managers it may exchange tasks. Those are the
// sites that it reaches without the launcher. There are none if the tasks have their own input files, because a hub has
// only those of its partition.
func (a *appointer) partners() map[string][]wire.Partner {
	if a.hubsOnly {
		return nil
	}

	partners := make(map[string][]wire.Partner)
	for _, group := range a.groups() {
		var all []wire.Partner
		for _, site := range group {
			if site.Dropped {
				continue
			}
			all = append(all, wire.Partner{Site: site.Name, Managers: a.managers[site.Name], Timeout: site.Timeout})
		}
		for i, p := range all {
			partners[p.Site] = slices.Concat(all[i+1:], all[:i]) // so that the sites do not all ask the same partner first
		}
	}
	return partners
}

// watchSites tells a sweep when the launcher has last heard from each site. After a silence, a task may have a
// checkpoint from an attempt that the launcher does not know.
func (a *appointer) watchSites() {
	sweep := a.primary.Sweep()
	for _, site := range a.sites {
		managers := a.managers[site.Name]
		if len(managers) == 0 {
			continue
		}
		l := a.overlay.Link(managers[0])
		if l == nil {
			continue
		}

		if l.Peer.Role == wire.RoleHub {
			a.contacts[site.Name] = contact{heardAt: l.LastSeen()}
		}
		if sweep != nil {
			sweep.Heard(site.Name, l.LastSeen())
		}
	}
}

// withholdFromSilent tells a sweep which sites may be running their partitions by themselves. That ends when the
// launcher gives up the site's hub.
func (a *appointer) withholdFromSilent(now mono.Instant) {
	sweep := a.primary.Sweep()
	if sweep == nil {
		return
	}

	for i, site := range a.sites {
		if a.isSilent(site.Name) && a.overlay.Describe(a.hubs[site.Name]).Site != "" {
			sweep.SiteSilent(now, i)
		}
		if a.awaitsOrphans(site.Name) || a.awaitsHub(now, site.Name) {
			sweep.SiteAwaitsHub(now, i)
		}
	}
	sweep.CheckPilots(now, a.overlay.SilentPilots)

	isReconnecting := func(site string) bool { return a.terms(site).Reconnecting || a.awaitsSearch(now, site) }
	a.earlier = slices.DeleteFunc(a.earlier, func(site string) bool { return !a.hubs[site].IsZero() && !isReconnecting(site) })
	sweep.SetReconnecting(slices.ContainsFunc(a.earlier, isReconnecting))
}

// receiveLoan handles a Borrow or a Lend. A node that does not manage the sweep ignores it.
func (js *jobs) receiveLoan(now mono.Instant, from wire.NodeID, site string, id wire.JobID, m wire.Message) {
	if p := js.primary(id); p != nil && p.Sweep() != nil {
		p.Sweep().Loan(now, from, site, m, js.out.jobEffects())
		js.absorbJob(now, p)
	}
}

// hasOpenTasks reports whether a sweep has tasks that this node must still run, or would have to take back from other sites.
// Such a sweep may want no workers for a moment after its only pilot has died. See TestHubOutlivesItsOnlyPilot.
func (p *primary) hasOpenTasks() bool {
	s := p.Sweep()
	if s == nil {
		return false
	}
	tasks := s.Dispatcher()
	return s.Lending() || (tasks.Stopped().IsZero() && tasks.Unanswered() > 0)
}

package core

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// partners returns the sites whose managers may lend each other tasks. There are none if the tasks have their own
// input files, because a hub has only those of its partition.
func (a *appointer) partners() (list []wire.Partner) {
	if a.hubsOnly || a.primary.Sweep() == nil {
		return nil
	}
	for _, site := range a.sites {
		managers := a.managers[site.Name]
		if site.Lease > 0 && len(managers) > 0 && len(list) < wire.MaxPartners {
			list = append(list, wire.Partner{Site: site.Name, Managers: managers})
		}
	}
	return list
}

// partnersOf returns the partners for the appointments of a site.
func partnersOf(site string, all []wire.Partner) []wire.Partner {
	i := slices.IndexFunc(all, func(p wire.Partner) bool { return p.Site == site })
	if i < 0 {
		return nil
	}
	return slices.Concat(all[i+1:], all[:i]) // so that the sites do not all ask the same partner first
}

// watchPartners tells the sweep when the launcher has last heard from each partner. That decides whose results the
// sweep accepts for the partner's tasks.
func (a *appointer) watchPartners() {
	for _, p := range a.partners() {
		if l := a.overlay.Link(p.Managers[0]); l != nil {
			a.primary.Sweep().Heard(p.Site, l.LastSeen())
		}
	}
}

// receiveLoan handles a Borrow or a Lend. A node that does not manage the sweep ignores it.
func (js *jobs) receiveLoan(now time.Duration, from wire.NodeID, site string, id wire.JobID, m wire.Message) {
	if p := js.primary(id); p != nil && p.Sweep() != nil {
		p.Sweep().Loan(now, from, site, m, js.jobEffects())
		js.absorbJob(now, p)
	}
}

// isLending reports whether other sites have tasks that this node would have to take back.
func (p *primary) isLending() bool { return p.Sweep() != nil && p.Sweep().Lending() }

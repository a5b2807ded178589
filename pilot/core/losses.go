package core

import (
	"cmp"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// reportLosses tells the user about finished work that runs again. A manager adds it up by site and kind of reason,
// until the launcher returns.
func (js *jobs) reportLosses(p *primary, losses []sweep.Loss) {
	for _, l := range losses {
		lost := wire.ResultsLost{Job: p.id, Site: l.Site, Count: uint32(l.Count), Reason: l.Reason}
		if !p.IsManager() {
			js.out.emit(ResultsLost(lost))
			continue
		}

		i := slices.IndexFunc(p.losses, func(old wire.ResultsLost) bool {
			return old.Site == l.Site && old.Reason.Code == l.Reason.Code
		})
		if i < 0 {
			p.losses = append(p.losses, lost)
		} else {
			p.losses[i].Count += lost.Count
		}
	}
}

// sendLosses sends a launcher the losses that this node has seen as the manager of a job. The node then resigns.
func (js *jobs) sendLosses(launcher wire.NodeID, id wire.JobID) {
	if p := js.primary(id); p != nil {
		for _, lost := range p.losses {
			js.overlay.Send(launcher, &lost)
		}
	}
}

// maxLossReports limits the [wire.ResultsLost] messages that a launcher accepts for a job. Each becomes a warning in the
// run's record.
const maxLossReports = 1024

// receiveLosses handles the losses that a manager at a site has seen. A guest is never a manager.
func (js *jobs) receiveLosses(site string, m *wire.ResultsLost) {
	p := js.primary(m.Job)
	if p == nil || p.IsManager() || p.lossReports == maxLossReports {
		return
	}
	if p.AllowsSite(site) && !wire.IsGuest(site) {
		p.lossReports++
		js.out.emit(ResultsLost(*m))
	}
}

// A contact records when a launcher last heard the hub of a site, and when it learned of that hub's death.
type contact struct {
	heardAt mono.Instant // 0 if the site has had no hub
	diedAt  mono.Instant // 0 if the hub is not known to be dead
}

// neverHeard returns the contact with a hub that only an earlier launcher has heard.
func neverHeard(now mono.Instant) contact { return contact{heardAt: now.Add(-wire.MaxTime)} }

// unheardBeats is the silence of a hub, in heartbeat intervals, after which it may have managed a job.
const unheardBeats = 3

// SuspectLosses reports that the hub of a site is gone, and that results may have been lost with it. If the site has worked
// without this launcher, nobody knows how much it has finished. The work that then starts again is reported as an upper limit,
// in a [ResultsLost] with the given reason. See TestEmptiedLoginNodeIsReported.
func (n *Node) SuspectLosses(now mono.Instant, site string, why wire.Reason) {
	for _, p := range n.jobs.primaries {
		if p.appointer != nil {
			p.appointer.suspectLosses(now, site, why)
		}
	}
}

func (a *appointer) suspectLosses(now mono.Instant, site string, why wire.Reason) {
	c := a.contacts[site]
	silence := cmp.Or(c.diedAt, now).Sub(c.heardAt)
	if c.heardAt == 0 || silence <= unheardBeats*a.primary.Beat() {
		return
	}

	index := slices.IndexFunc(a.sites, func(s job.ManagedSite) bool { return s.Name == site })
	a.primary.ExpectResults(site, a.primary.ShareOf(site, index), why)
}

package core

import (
	"slices"

	"github.com/zorilla-grid/zorilla/overlay/wire"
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

package core

import (
	"slices"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// A pilot deletes a result that the launcher has downloaded, and may then exit. The next appointment is up to five
// seconds away, and none is sent during a roll call. If the launcher left in between, a manager would find no trace of
// the work, and would start it again. The launcher therefore lists such results in a [wire.Delivered] message at once.
// See TestLauncherAnnouncesDeliveries and TestManagerSkipsDeliveredWork.

// noteDeliveries records the finished tasks and workers in the pending effects of the job.
func (a *appointer) noteDeliveries(jx *job.Effects) {
	if a == nil {
		return
	}

	for _, done := range jx.Done {
		for _, t := range done.Bundle.Ended {
			a.delivered = append(a.delivered, t.Index)
		}
	}
	if a.primary.Gang() == nil {
		return // a sweep has many results, which the next tick announces together
	}

	for _, u := range jx.Updates {
		if u.Change == job.Done {
			a.delivered = append(a.delivered, u.Key.Rank)
		}
	}
	a.announceDeliveries()
}

// announceDeliveries sends the recorded deliveries to the first manager of each site.
func (a *appointer) announceDeliveries() {
	if a == nil || len(a.delivered) == 0 {
		return
	}

	m := &wire.Delivered{Job: a.job, Done: wire.TaskSetOf(sweep.RangesOf(a.delivered))}
	a.delivered = nil
	for _, l := range a.overlay.Links() {
		if a.mayManage(l.Peer) {
			a.overlay.Send(l.Peer.ID, m)
		}
	}
}

// mayManage reports whether a node is the first manager of its site. A new launcher of a sweep chooses none until its roll
// call has ended, and the hubs of its predecessor stand by meanwhile. See TestDeliveryDuringRollCall.
func (a *appointer) mayManage(p *wire.Peer) bool {
	isEarlierHub := p.Role == wire.RoleHub && slices.Contains(a.earlier, p.Site)
	return isEarlierHub || a.hubs[p.Site] == p.ID
}

// receiveDelivered records on a standby manager which results its launcher has.
func (js *jobs) receiveDelivered(from wire.NodeID, m *wire.Delivered) {
	o := js.managerRole(m.Job)
	if o != nil && from == o.leader && js.overlay.RoleOf(from) == wire.RoleLauncher {
		o.delivered = append(o.delivered, m.Done.Ranges()...)
	}
}

// withDone returns a copy of table in which the given ranks are done.
func withDone(table *wire.Ranks, ranks []wire.Range) *wire.Ranks {
	updated := *table
	updated.Ranks = slices.Clone(table.Ranks)
	for _, r := range ranks {
		for i := r.First; i < min(r.First+r.Count, uint32(len(table.Ranks))); i++ {
			updated.Ranks[i].State = wire.RankDone
		}
	}
	return &updated
}

package core

import (
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/member"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// A node that manages a job keeps its own successors up to date, as the launcher does.

// informSuccessors updates the other managers of a job that this node manages, if that is due. Those of a gang get
// its ranks.
func (js *jobs) informSuccessors(now mono.Instant, role *managerRole, p *primary) {
	if now < role.informAt {
		return
	}

	role.informAt = now.Add(role.Beat / 2)
	if p.InRollCall() {
		return // this manager does not know the state of the job yet
	}

	if js.overlay.Config.Role == wire.RoleHub && !role.Inputs { // only hubs cache the tasks' own input files
		role.appointPilots(js.overlay, p.Primary)
	}
	if role.Gang == nil {
		return
	}

	ranks := p.Gang().Ranks(p.mandate)
	inform := func(managers []wire.NodeID, ranks *wire.Ranks) {
		for _, id := range managers {
			if !role.isDead(id) && id != js.overlay.Config.ID {
				js.overlay.Send(id, ranks)
			}
		}
	}
	inform(role.Gang.Leaders, ranks)

	// Results on a hub's disk outlive the hub, so its pilots must not repeat them. See TestSuccessorSkipsFinishedWorker.
	inform(role.successors, withDone(ranks, ranksAt(ranks, js.overlay.Config.ID)))
}

// ranksAt returns the live ranks that belong to a node.
func ranksAt(table *wire.Ranks, node wire.NodeID) (list []wire.Range) {
	for i, row := range table.Ranks {
		isLive := row.State == wire.RankLive || row.State == wire.RankResumed
		if isLive && table.Nodes[row.Node].ID == node {
			list = append(list, wire.Range{First: uint32(i), Count: 1})
		}
	}
	return list
}

// appointPilots makes some of a hub's pilots its successors. They may have started after the launcher left.
// Without this, such a job would stop when the hub dies. See TestHubAppointsNewPilots.
func (r *managerRole) appointPilots(overlay *member.Node, p *job.Primary) {
	var pilots []wire.NodeID
	for _, l := range overlay.Links() {
		if overlay.Serves(l) && l.Peer.Site == r.Mandate.Site {
			pilots = append(pilots, l.Peer.ID)
		}
	}
	r.successors = choosePilots(r.successors, pilots, p)
	r.successors = r.successors[:min(len(r.successors), wire.MaxManagers-1)]

	// The pilots follow this hub in the order of succession. In a gang they follow the first managers of all sites.
	predecessors := int(r.Place)
	if r.Gang != nil {
		predecessors = len(r.Gang.Leaders)
	}

	for i, id := range r.successors {
		a := *r.Appointment
		a.Place = uint8(predecessors + i + 1)
		if sweep := p.Sweep(); sweep != nil {
			a.Partition = r.partitionFor(id, sweep)
			a.Assigned = sweep.Assigned(a.Partition.Ranges())
			a.Assignees = sweep.Dispatcher().Shares.Assignees()
		}
		overlay.Send(id, &a)
	}
}

// partitionFor returns the tasks that a pilot runs if it succeeds this hub. With the launcher's whole partition, it would
// repeat the tasks of pilots that have left, whose results are on the hub's disk. See TestSuccessorSkipsFinishedTasks.
func (r *managerRole) partitionFor(pilot wire.NodeID, sweep *job.Sweep) wire.TaskSet {
	left := sweep.Dispatcher().LeftFor(pilot, r.Partition.Ranges())
	set := wire.TaskSetOf(left)
	if len(set.Ranges()) < len(left) {
		return r.Partition // the ranges do not fit into a message, and repeating tasks is better than omitting some
	}
	return set
}

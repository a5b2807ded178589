package core

import (
	"maps"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/member"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// This file has the state of a standby manager, and the rules that follow from that state alone.

// managerRole is this node's state as a standby manager of one job.
type managerRole struct {
	*wire.Appointment
	latest       job.Latest     // the newest advert of a launcher
	leader       wire.NodeID    // the launcher, or the manager earlier in the order of succession, that was heard last
	leaderSeenAt mono.Instant   // time of its last heartbeat
	age          time.Duration  // for how long heartbeats have arrived since the appointment was last renewed
	delivered    []wire.Range   // the tasks or ranks whose results have reached the launcher since the appointment
	cancelled    []wire.TaskSet // the cancelled tasks of a sweep; a new appointment does not replace them

	successors []wire.NodeID // the pilots that this node has appointed while it manages the job
	informAt   mono.Instant  // when it next updates the other managers

	// The following fields are used only for a gang.
	ranks   *wire.Ranks           // the state that the leader has sent; nil until it has arrived
	dead    map[wire.NodeID]death // the dead nodes among those in ranks and the appointment
	workers map[wire.NodeID]int   // on a hub: the workers of each pilot of the site; see [wire.SiteWorkers]
}

// A death records why and when a node was declared dead. The node may return.
type death struct {
	why wire.Reason
	at  mono.Instant
}

// updateAssigned records in the appointment which tasks the pilots have now.
func (r *managerRole) updateAssigned(sweep *job.Sweep) {
	a := *r.Appointment // the sender of the message may still use the original
	a.Assigned = sweep.Assigned(a.Partition.Ranges())
	a.Assignees = sweep.Dispatcher().Shares.Assignees()
	r.Appointment = &a
}

// takeOverAt returns when this node takes over the job. The first standby manager waits three heartbeat intervals. Each
// other one waits two more than its living predecessor, so that it hears that one's heartbeats in time.
func (r *managerRole) takeOverAt(overlay *member.Node) mono.Instant {
	place := int(r.Place) - r.deadPredecessors()
	at := r.leaderSeenAt.Add(time.Duration(1+2*place) * r.Beat)

	// A pilot that has lost its hub cannot tell which tasks of a sweep the other pilots have, and would repeat them. It
	// therefore waits for its site's timeout as well, and meanwhile runs the tasks that it has.
	if r.succeedsHub() {
		at = at.Add(overlay.Config.Timeout)
	}
	return at
}

// succeedsHub reports whether this node is a pilot that would manage a sweep in place of its hub.
func (r *managerRole) succeedsHub() bool { return r.Gang == nil && r.Place > 1 }

// silentNodes returns the nodes for which this manager withholds the tasks that were assigned before it took over.
func (r *managerRole) silentNodes(overlay *member.Node, sweep *job.Sweep) []wire.NodeID {
	if !r.succeedsHub() {
		return overlay.SilentPilots()
	}

	// A pilot may never hear from the other pilots, so its silent leader stands for those that it does not know.
	// See TestPilotsWithoutHubRepeatNothing.
	if len(r.Assignees) == 0 {
		return []wire.NodeID{r.leader}
	}

	// The wait ends when all have reported. Without this, a task that the hub had just recalled, or had failed to send,
	// would wait for the launcher. See TestLoansUnderFaults.
	return slices.DeleteFunc(slices.Clone(r.Assignees), sweep.Dispatcher().Takeover.HasReported)
}

// deadPredecessors counts the sites' first managers that precede this node and are known to be dead.
func (r *managerRole) deadPredecessors() (n int) {
	if r.Gang == nil {
		return 0
	}

	predecessors := r.Gang.Leaders[:min(len(r.Gang.Leaders), int(r.Place)-1)]
	for _, id := range predecessors {
		if r.isDead(id) {
			n++
		}
	}
	return n
}

func (r *managerRole) isDead(id wire.NodeID) bool {
	_, dead := r.dead[id]
	return dead
}

// mayStart reports whether this node may start a gang that has no workers. A predecessor that is only
// silent could start it too.
func (r *managerRole) mayStart() bool {
	allPredecessorsDead := r.deadPredecessors() == int(r.Place)-1
	return r.Gang.MayStart && allPredecessorsDead
}

// isIsolated reports whether this node has no links, and is not the first manager of its site. The site's hub
// may then have declared this node dead and replaced its workers. See TestIsolatedPilotDoesNotAct.
func (r *managerRole) isIsolated(overlay *member.Node) bool {
	return len(overlay.Links()) == 0 && !slices.Contains(r.Gang.Leaders, overlay.Config.ID)
}

// down records the deaths that matter if this node takes over a gang. Deaths are announced only once. Without this,
// a manager would never replace the workers of a pilot that has died before it took over. See TestGangWithoutLauncher.
func (r *managerRole) down(now mono.Instant, overlay *member.Node, e PeersDown) {
	if r.Gang == nil {
		return
	}
	for _, id := range e.IDs {
		delete(r.workers, id)
		if slices.Contains(r.Gang.Leaders, id) {
			r.dead[id] = death{e.Reason, now}
		}
	}
	if r.ranks == nil {
		return
	}

	for _, n := range r.ranks.Nodes {
		if slices.Contains(e.IDs, n.ID) && r.acceptsDeath(overlay, job.SiteOf(n, &r.Mandate), e.DecidingSite) {
			r.dead[n.ID] = death{e.Reason, now}
		}
	}
}

// acceptsDeath reports whether this manager accepts the death of a pilot at a site. A node at decidingSite has declared
// it. That is empty if the decision was a launcher's, or did not come from a failure detector.
//
// Another site cannot tell a death from a partition, behind which the pilot follows its own hub. Its decision counts
// only if the pilot's site is that of this manager, or has no living hub. See [job.Gang.CertainlyDead] and
// TestPartitionAfterPilotsChangedHubs.
func (r *managerRole) acceptsDeath(overlay *member.Node, site, decidingSite string) bool {
	// The hub of a site outside the mandate does not tell this manager which results it holds. Without this, a worker
	// that has finished there would run again when its pilot leaves. See TestHubLeavesOtherSitesWorkerAlone.
	if !r.Mandate.Covers(site) {
		return false
	}

	declaredByOtherSite := decidingSite != "" && decidingSite != site
	if !declaredByOtherSite || site == r.Mandate.Site {
		return true
	}

	// Without this, no worker would be replaced at a site whose hub has died. See TestGangWithoutLauncher.
	return !r.mayHaveHub(overlay, site)
}

// mayHaveHub reports whether a site of the gang may have a living hub. It has none if it has no first manager, or if
// that is known to be dead or to be a pilot.
func (r *managerRole) mayHaveHub(overlay *member.Node, site string) bool {
	i := slices.IndexFunc(r.Mandate.Sites, func(s wire.SiteLimit) bool { return s.Site == site })
	if i < 0 || i >= len(r.Gang.Leaders) {
		return false
	}

	first := r.Gang.Leaders[i]
	return !r.isDead(first) && overlay.Describe(first).Role != wire.RolePilot
}

// lists reports whether a node is one of a gang's first managers, or has one of its workers.
func (r *managerRole) lists(id wire.NodeID) bool {
	if slices.Contains(r.Gang.Leaders, id) {
		return true
	}
	return r.ranks != nil && slices.ContainsFunc(r.ranks.Nodes, func(n wire.RankNode) bool { return n.ID == id })
}

// setRanks stores the state of a gang, and forgets the deaths of the nodes that no longer have a part in it.
func (r *managerRole) setRanks(ranks *wire.Ranks) {
	r.ranks = ranks
	maps.DeleteFunc(r.dead, func(id wire.NodeID, _ death) bool { return !r.lists(id) })
}

// isComplete reports whether a table has one row for each rank of the gang.
func (r *managerRole) isComplete(table *wire.Ranks) bool {
	return len(table.Ranks) == int(r.Mandate.Size)
}

// isOutdated reports whether the leader is present, but no longer renews the appointment.
//
// The launcher and the hub may choose different pilots for a sweep. The one that was replaced must give up its role soon,
// or both would take over. See TestReplacedStandbyPilotResigns.
func (r *managerRole) isOutdated() bool {
	if r.succeedsHub() {
		return r.age > replacedBeats*r.Beat
	}
	return r.age > staleBeats*r.Beat
}

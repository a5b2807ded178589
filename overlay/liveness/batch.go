package liveness

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

const maxUndecided = 4096

// batches collects the nodes that die at about the same time, so that they are reported in one event.
type batches struct {
	dead      []wire.NodeID
	reason    wire.Reason // why the first of the collected nodes was declared dead
	since     time.Duration
	undecided map[wire.NodeID]time.Duration // nodes that any hub has announced as suspected of being dead, with the time of announcement
}

// declareDead declares nodes dead and announces that to all hubs and launchers. The nodes are either this
// node's own pilots, or hubs that a majority of hubs considers dead.
func (d *Detector) declareDead(dead, by []wire.NodeID, reason wire.Reason) {
	for part := range slices.Chunk(dead, wire.MaxSubjects) {
		d.publish()
		d.announce(func(n *wire.Notice) {
			n.Dead, n.Reason = part, reason
			n.By = by[:min(len(by), wire.MaxSubjects)]
		})
		d.publish()
	}
	d.recordDeaths(dead, reason)
}

// applyDeaths records the deaths that another node has announced in n, if that node has the authority to
// declare them.
func (d *Detector) applyDeaths(n *wire.Notice) {
	var dead []wire.NodeID
	origin := d.member(n.Origin)
	for _, id := range n.Dead {
		m := d.member(id)
		switch {
		case id == d.cfg.ID:
			d.fx.DeclaredDead = true
		case d.departed.has(id):
		case m == nil:
			dead = append(dead, id) // a pilot of another hub, which this node does not track
		case m.Role == wire.RoleLauncher || d.decides(m):
		case m.Role == wire.RoleHub:
			if d.hubs.isCorroborated(id, n.By) {
				dead = append(dead, id)
			}
		case m.Hub == n.Origin || origin != nil && origin.Site == m.Site || m.orphanDeadline != 0:
			dead = append(dead, id)
		}
	}
	d.recordDeaths(dead, n.Reason)
}

// recordDeaths stops tracking the dead nodes, and adds them to the deaths that will be reported together.
func (d *Detector) recordDeaths(dead []wire.NodeID, reason wire.Reason) {
	if len(dead) == 0 {
		return
	}
	b := &d.batch
	if len(b.dead) == 0 {
		b.since, b.reason = d.time, reason
	}
	for _, id := range dead {
		d.remove(id)
	}
	b.dead = append(b.dead, dead...)
	d.reportBatch()
}

// reportBatch reports the collected deaths of nodes as one change, unless it should wait briefly for a
// decision on other suspected nodes.
func (d *Detector) reportBatch() {
	b := &d.batch
	if len(b.dead) == 0 || d.time < b.due() {
		return
	}
	slices.SortFunc(b.dead, wire.NodeID.Compare)
	d.stats.Batches++
	d.fx.Deaths = append(d.fx.Deaths, Batch{Nodes: b.dead, Reason: b.reason})
	b.dead = nil
}

// due returns when the collected deaths of nodes should be reported, or 0 if there are none.
func (b *batches) due() time.Duration {
	switch {
	case len(b.dead) == 0:
		return 0
	case len(b.undecided) == 0:
		return b.since
	}
	return b.since + mergeWait
}

// addUndecided records that a hub has announced that it suspects the node id of being dead.
func (b *batches) addUndecided(id wire.NodeID, now time.Duration) {
	if b.undecided == nil {
		b.undecided = make(map[wire.NodeID]time.Duration)
	}
	if len(b.undecided) < maxUndecided {
		b.undecided[id] = now
	}
}

// removeUndecided records that a node that was suspected of being dead has been found alive or declared
// dead.
func (b *batches) removeUndecided(id wire.NodeID) { delete(b.undecided, id) }

// expireUndecided forgets the nodes that were last announced as possibly dead before the given time.
func (b *batches) expireUndecided(before time.Duration) {
	for id, at := range b.undecided {
		if at < before {
			delete(b.undecided, id)
		}
	}
}

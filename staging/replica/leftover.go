package replica

import (
	"slices"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A program may end while the launcher is away and no hub has its newest checkpoint. Its pilot then retains the
// checkpoint, and lists it when the launcher asks. See TestRetryGetsCheckpointOfPilot. It does the same if the launcher
// cannot store the checkpoint.

// A leftOver is a checkpoint of an ended program. It is served from its record, or from the store if it has none.
type leftOver struct {
	job wire.JobID
	seq uint64
	pilotRecord
}

// leaveCheckpoints passes the checkpoints of an ended program to the node, if the launcher may lack them. It removes
// the records otherwise. It returns the ticket of the checkpoint that must stay in the store, if any.
func (f *Follower) leaveCheckpoints() (retained wire.Ticket) {
	isNeeded := f.newest != nil && f.ending != endSucceeded && !f.launcherHasLast
	if !isNeeded || !f.cannotRelyOnLauncher() {
		f.removeRecords(func(pilotRecord) bool { return true })
		return retained
	}

	list := f.records.list
	f.records.list = nil
	isOnDisk := f.records.newest == f.newest.Checkpoint || f.deposited.has == f.newest.Checkpoint
	if !isOnDisk {
		list = append(list, pilotRecord{checkpoint: checkpointOf(f.newest)})
		retained = f.newest.Version.Ticket
	}

	n := f.node
	n.mu.Lock()
	for _, r := range list {
		n.leftOverCount++
		n.leftOvers = append(n.leftOvers, leftOver{f.Job, n.leftOverCount, r})
	}
	n.mu.Unlock()
	n.LeftOversChanged()
	return retained
}

// HasLeftOvers reports whether a pilot has checkpoints of ended programs that the launcher has not dropped.
func (n *Node) HasLeftOvers() bool {
	n.mu.Lock()
	defer n.mu.Unlock()
	return len(n.leftOvers) > 0
}

// manageLeftOvers is [Node.manageDepot] for a pilot, which accepts no checkpoints of other nodes.
func (n *Node) manageLeftOvers(o *wire.DepotOrder) (reply wire.VersionReply) {
	if o.Lease == 0 {
		n.dropLeftOvers(func(x leftOver) bool { return x.job == o.Job })
		return reply
	}

	n.mu.Lock()
	defer n.mu.Unlock()
	for _, x := range n.leftOvers {
		isNew := x.job == o.Job && x.seq > o.After
		if isNew && len(reply.Deposits) < wire.MaxDeposited {
			reply.Deposits = append(reply.Deposits, wire.Deposited{Seq: x.seq, From: n.Endpoint.ID(), Checkpoint: x.checkpoint})
		}
	}
	return reply
}

// dropLeftOvers deletes the checkpoints of ended programs that match.
func (n *Node) dropLeftOvers(match func(leftOver) bool) {
	var dropped []leftOver
	n.mu.Lock()
	n.leftOvers = slices.DeleteFunc(n.leftOvers, func(x leftOver) bool {
		if !match(x) {
			return false
		}
		dropped = append(dropped, x)
		return true
	})
	n.mu.Unlock()

	for _, x := range dropped {
		n.Drop(x.ticket())
		x.remove()
	}
	if len(dropped) > 0 {
		n.LeftOversChanged()
	}
}

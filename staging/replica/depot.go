package replica

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/snapshot"
)

const (
	maxDepositsPerRank = 3        // checkpoints that a hub stores per worker or task; more than one, so that there is a step for which every worker has a checkpoint
	maxDeposits        = 32 << 10 // checkpoints that a hub stores per job
	maxDepositing      = 4        // checkpoints that a hub downloads at once; few, because a hub runs on a login node
)

// A depot holds the checkpoints that pilots have sent to a hub for one job. The node's mutex guards it.
type depot struct {
	site     string
	lease    time.Duration
	renewed  time.Time
	deposits []wire.Deposited // stored checkpoints that the launcher has not acknowledged yet, oldest first
	count    uint64
	listed   uint64 // sequence number of the last checkpoint reported to the launcher, which may rely on the reported ones

	saved    []wire.Range    // see [wire.DepotOrder.Saved]
	missed   map[uint32]bool // the tasks whose newest checkpoint was announced to this hub, but is not stored here
	setbacks []uint32        // see [wire.VersionReply.Setbacks]
}

// depotFor returns the depot of a job, or nil if there is none that the peer may use. The caller holds n.mu.
func (n *Node) depotFor(job wire.JobID, from transport.Peer) *depot {
	if d := n.depots[job]; d != nil && d.site == from.Site {
		return d
	}
	return nil
}

var errNoDepot = errors.New("this node does not store checkpoints for the job")

// manageDepot opens, renews or closes a job's checkpoint storage on this hub, as the launcher orders. It
// returns the stored checkpoints that the launcher has not acknowledged.
func (n *Node) manageDepot(o *wire.DepotOrder) (reply wire.VersionReply) {
	defer n.updateLeases()
	n.mu.Lock()
	defer n.mu.Unlock()

	d := n.depots[o.Job]
	if d == nil {
		d = &depot{site: o.Site, count: o.After, missed: make(map[uint32]bool)}
		n.depots[o.Job], reply.Opened = d, true
	}
	d.lease, d.renewed, d.saved = o.Lease, time.Now(), o.Saved.Ranges()

	d.deposits = slices.DeleteFunc(d.deposits, func(x wire.Deposited) bool { return x.Seq <= o.After })
	for _, x := range d.deposits[:min(len(d.deposits), wire.MaxDeposited)] {
		reply.Deposits, d.listed = append(reply.Deposits, x), x.Seq
	}
	reply.Setbacks = slices.Clone(d.setbacks)
	return reply
}

// findDeposit answers a pilot's request for the checkpoint that a task starts from while the launcher is away. The
// reply has Wait set if a newer checkpoint may exist elsewhere.
func (n *Node) findDeposit(from transport.Peer, m *wire.CheckpointWanted) (reply wire.VersionReply, err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	d := n.depotFor(m.Job, from)
	if d == nil {
		return reply, errNoDepot
	}

	reply.Version, reply.Wait = d.resume(from.ID, m)
	reply.SameSite = true
	return reply, nil
}

// resume returns the checkpoint that an attempt starts from, or zero if the task has none. The attempt's pilot becomes
// the owner of the task's checkpoints, so that its own checkpoints evict them.
func (d *depot) resume(pilot wire.NodeID, m *wire.CheckpointWanted) (_ wire.FileVersion, wait bool) {
	task := m.Of.Rank
	var newest wire.Deposited
	for i, x := range d.deposits {
		if x.Checkpoint.Of.Rank == task && x.Checkpoint.Version != (wire.FileVersion{}) {
			newest, d.deposits[i].From = x, pilot
		}
	}

	c := newest.Checkpoint
	includesTask := func(r wire.Range) bool { return task >= r.First && task-r.First < r.Count }
	switch {
	case newest.Seq == 0:
		if slices.ContainsFunc(d.saved, includesTask) {
			return wire.FileVersion{}, true
		}
	case newest.Seq <= d.listed, // the launcher has been back, and may have got a newer checkpoint
		c.Of.Attempt >= m.Of.Attempt, // the checkpoints of the new attempt would seem older
		c.Version.Ticket == m.Failed:
		return wire.FileVersion{}, true
	}

	if d.missed[task] && len(d.setbacks) < wire.MaxDeposited {
		d.setbacks = append(d.setbacks, task)
	}
	return c.Version, false
}

// updateLeases deletes the stored checkpoints of each job whose lease at this hub has expired, and keeps
// the node running for the longest remaining lease.
func (n *Node) updateLeases() {
	var longest time.Duration
	var unwanted []wire.Deposited
	n.mu.Lock()
	for job, d := range n.depots {
		left := d.lease - time.Since(d.renewed)
		longest = max(longest, left)
		if left <= 0 {
			unwanted = append(unwanted, d.deposits...)
			delete(n.depots, job)
		}
	}
	n.mu.Unlock()
	n.dropDeposits(unwanted)
	n.Needed(longest)
}

func (n *Node) dropDeposits(list []wire.Deposited) {
	for _, x := range list {
		n.Drop(x.Checkpoint.Version.Ticket)
	}
}

// takeDeposit handles a pilot's request to store or delete a checkpoint on this hub.
func (n *Node) takeDeposit(ctx context.Context, from transport.Peer, m *wire.Deposit) (reply wire.VersionReply, err error) {
	c := m.Checkpoint
	n.mu.Lock()
	d := n.depotFor(m.Job, from)
	if d != nil {
		d.missed[c.Of.Rank] = true // until the checkpoint has arrived, or for good if it is being deleted
	}
	n.mu.Unlock()

	switch {
	case d == nil:
		return reply, errNoDepot
	case m.Done:
		n.evict(d, from.ID, c.Of.Rank, 0)
		n.recordWithdrawal(d, from.ID, c.Of)
		return reply, nil
	case c.Version.Root.IsZero():
		return reply, nil
	}

	select {
	case n.depositing <- struct{}{}:
		defer func() { <-n.depositing }()
	case <-ctx.Done():
		return reply, ctx.Err()
	}

	source := []wire.Address{{ID: from.ID}}
	v, err := n.Fetch(ctx, c.Version, source, snapshot.Filter{})
	if errors.Is(err, snapshot.ErrStore) && n.evict(d, from.ID, c.Of.Rank, 1) > 0 {
		v, err = n.Fetch(ctx, c.Version, source, snapshot.Filter{})
	}
	if err != nil {
		return reply, err
	}
	return reply, n.addDeposit(from.ID, m, v)
}

// recordWithdrawal lists for the launcher that the checkpoints of a finished attempt were deleted. Its result may still
// be lost with its pilot.
func (n *Node) recordWithdrawal(d *depot, from wire.NodeID, of wire.Attempt) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(d.deposits) < maxDeposits/2 { // leave room for checkpoints
		d.count++
		d.deposits = append(d.deposits, wire.Deposited{Seq: d.count, From: from, Checkpoint: wire.Checkpoint{Of: of}})
	}
}

// addDeposit takes ownership of v, the content of the checkpoint that m names, and serves it under the
// checkpoint's own ticket.
func (n *Node) addDeposit(from wire.NodeID, m *wire.Deposit, v *snapshot.Version) error {
	c := m.Checkpoint
	n.mu.Lock()
	d := n.depots[m.Job]
	if d == nil || len(d.deposits) == maxDeposits {
		n.mu.Unlock()
		v.Release()
		return errNoDepot
	}

	delete(d.missed, c.Of.Rank)
	if n.held[c.Version.Ticket] != nil { // the pilot has repeated its request
		n.mu.Unlock()
		v.Release()
		return nil
	}

	n.held[c.Version.Ticket] = v
	d.count, d.renewed = d.count+1, time.Now()
	d.deposits = append(d.deposits, wire.Deposited{Seq: d.count, From: from, Checkpoint: c})
	n.mu.Unlock()
	n.evict(d, from, c.Of.Rank, maxDepositsPerRank)
	n.updateLeases()
	return nil
}

// evict deletes checkpoints that a pilot has stored on this hub for one worker or task, and returns how
// many. It never deletes those already reported to the launcher. The argument keep is how many of the
// newest unreported ones remain.
func (n *Node) evict(d *depot, from wire.NodeID, rank uint32, keep int) int {
	var unwanted []wire.Deposited
	n.mu.Lock()
	for i, x := range slices.Backward(d.deposits) {
		if x.From != from || x.Checkpoint.Of.Rank != rank || x.Seq <= d.listed {
			continue
		}
		keep--
		if keep < 0 {
			unwanted, d.deposits = append(unwanted, x), slices.Delete(d.deposits, i, i+1)
		}
	}
	n.mu.Unlock()
	n.dropDeposits(unwanted)
	return len(unwanted)
}

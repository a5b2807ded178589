package replica

import (
	"context"
	"errors"
	"maps"
	"path/filepath"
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

// A depot holds the checkpoints of one job at a hub. The node's mutex guards it.
type depot struct {
	site     string
	lease    time.Duration
	renewed  time.Time
	deposits []deposit // in the order of their arrival
	count    uint64
	listed   uint64 // sequence number of the last checkpoint reported to the launcher, which may rely on the reported ones

	saved      []wire.Range    // see [wire.DepotOrder.Saved]
	missed     map[uint32]bool // the tasks whose newest checkpoint was announced to this hub, but is not stored here
	overflowed map[uint32]bool // the tasks whose checkpoints do not fit in the shared store
	setbacks   []uint32        // see [wire.VersionReply.Setbacks]
}

// A deposit is a stored checkpoint, or the record of a withdrawal.
type deposit struct {
	wire.Deposited
	foreign     bool // see [wire.Deposit.Foreign]
	unconfirmed bool // an earlier hub or a pilot has left the checkpoint, and the launcher has not said whether it is outdated
}

func (dep deposit) isWithdrawal() bool { return dep.Checkpoint.Version == wire.FileVersion{} }

// newest returns the last deposit of a worker or task, or zero if there is none.
func (d *depot) newest(rank uint32) deposit {
	for _, x := range slices.Backward(d.deposits) {
		if x.Checkpoint.Of.Rank == rank {
			return x
		}
	}
	return deposit{}
}

// depotFor returns the depot of a job, or nil if there is none that the peer may use. The caller holds n.mu.
func (n *Node) depotFor(job wire.JobID, from transport.Peer) *depot {
	d := n.depots[job]
	if d == nil || (d.site != from.Site && from.Role != wire.RoleLauncher) {
		return nil
	}
	return d
}

var (
	errNoDepot    = errors.New("this node does not store checkpoints for the job")
	errSuperseded = errors.New("the hub has received a later checkpoint")
)

// manageDepot opens, renews or closes a job's checkpoint storage on this hub, as the launcher orders. It
// returns the stored checkpoints that the launcher has not acknowledged.
func (n *Node) manageDepot(o *wire.DepotOrder) (reply wire.VersionReply) {
	paths := n.recordsFor(o.Job)

	defer n.updateLeases()
	n.mu.Lock()
	defer n.mu.Unlock()

	d := n.depots[o.Job]
	if d == nil {
		d = &depot{site: o.Site, count: o.After, missed: make(map[uint32]bool), overflowed: make(map[uint32]bool)}
		n.depots[o.Job] = d
		reply.Opened = !n.inherit(o.Job, d, paths)
	} else {
		isInherited := func(path string) bool { return n.keptIn[filepath.Dir(path)] > 0 }
		n.inherit(o.Job, d, slices.DeleteFunc(paths, isInherited))
	}
	d.lease = o.Lease
	d.renewed = time.Now()
	d.saved = o.Saved.Ranges()
	d.deposits = slices.DeleteFunc(d.deposits, func(x deposit) bool { return x.isWithdrawal() && x.Seq <= o.After })

	// The order is only about the checkpoints that the launcher knows. A later one may be the very checkpoint that the
	// launcher has just copied from its pilot. See TestDepotKnowsWhatIsOutdated.
	newer := o.Newer.Ranges()
	for i, x := range d.deposits {
		if x.Seq <= o.After {
			d.deposits[i].Outdated = includes(newer, x.Checkpoint.Of.Rank)
			d.deposits[i].unconfirmed = false
		} else if len(reply.Deposits) < wire.MaxDeposited {
			reply.Deposits = append(reply.Deposits, x.Deposited)
			d.listed = max(d.listed, x.Seq)
		}
	}
	reply.Setbacks = slices.Clone(d.setbacks)
	return reply
}

// forgetDropped removes the deposits whose checkpoints the node no longer holds.
func (n *Node) forgetDropped() {
	n.mu.Lock()
	defer n.mu.Unlock()
	isDropped := func(x deposit) bool {
		t := x.Checkpoint.Version.Ticket
		return !x.isWithdrawal() && n.held[t] == nil && n.kept[t] == nil
	}
	for _, d := range n.depots {
		d.deposits = slices.DeleteFunc(d.deposits, isDropped)
	}
}

// findDeposit answers a pilot's request for the checkpoint that a task starts from while the launcher is away, or for
// the list of tasks with checkpoints.
func (n *Node) findDeposit(from transport.Peer, m *wire.CheckpointWanted) (reply wire.VersionReply, err error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	d := n.depotFor(m.Job, from)
	if d == nil {
		return reply, errNoDepot
	}

	if m.List {
		return wire.VersionReply{Saved: d.checkpointedTasks()}, nil
	}
	return d.resume(from.ID, m), nil
}

// checkpointedTasks returns the value of [wire.VersionReply.Saved].
func (d *depot) checkpointedTasks() wire.TaskSet {
	tasks := slices.Collect(maps.Keys(d.missed))
	for _, x := range d.deposits {
		tasks = append(tasks, x.Checkpoint.Of.Rank)
	}
	return Cover(tasks, d.saved...)
}

// resume returns the checkpoint that an attempt starts from. The reply has Wait set if a newer checkpoint may exist
// elsewhere. The attempt's pilot becomes the owner of the task's checkpoints, so that its own checkpoints evict them.
// See TestDepotResumes.
func (d *depot) resume(pilot wire.NodeID, m *wire.CheckpointWanted) wire.VersionReply {
	task := m.Of.Rank
	for i, x := range d.deposits {
		if x.Checkpoint.Of.Rank == task {
			d.deposits[i].From = pilot
		}
	}

	newest := d.newest(task)
	c := newest.Checkpoint
	switch {
	case c.Version == wire.FileVersion{}:
		if includes(d.saved, task) {
			return wire.VersionReply{Wait: true}
		}
	case newest.Outdated, newest.unconfirmed, c.Version.Ticket == m.Failed:
		return wire.VersionReply{Wait: true}
	case c.Of.Attempt >= m.Of.Attempt:
		// A manager counts attempts from 1. The launcher would take the checkpoints of this attempt for older ones.
		return wire.VersionReply{Wait: true, Reused: true}
	}

	if d.missed[task] && len(d.setbacks) < wire.MaxDeposited {
		d.setbacks = append(d.setbacks, task)
	}
	return wire.VersionReply{Version: c.Version, SameSite: !newest.foreign}
}

// updateLeases deletes the depots that the launcher has closed, and keeps the node running for the longest remaining
// lease. The checkpoints of an open depot outlive its lease, on the disk.
func (n *Node) updateLeases() {
	var longest time.Duration
	var unwanted []deposit
	n.mu.Lock()
	for job, d := range n.depots {
		longest = max(longest, d.lease-time.Since(d.renewed))
		if d.lease == 0 {
			unwanted = append(unwanted, d.deposits...)
			delete(n.depots, job)
		}
	}
	n.mu.Unlock()
	n.dropDeposits(unwanted)
	n.Needed(longest)
}

func (n *Node) dropDeposits(list []deposit) {
	for _, x := range list {
		n.Drop(x.Checkpoint.Version.Ticket)
	}
}

// takeDeposit handles a request to store or delete a checkpoint on this hub.
func (n *Node) takeDeposit(ctx context.Context, from transport.Peer, m *wire.Deposit) (reply wire.VersionReply, err error) {
	c := m.Checkpoint
	fromPilot := from.Role != wire.RoleLauncher
	n.mu.Lock()
	d := n.depotFor(m.Job, from)
	if d != nil && fromPilot {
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

	// The launcher limits its own transfers, which are slow and must not hold up those of the pilots.
	if fromPilot {
		select {
		case n.depositing <- struct{}{}:
			defer func() { <-n.depositing }()
		case <-ctx.Done():
			return reply, ctx.Err()
		}
		if done, err := n.depositShared(ctx, d, from, m); done {
			return reply, err
		}
	}

	source := []wire.Address{{ID: from.ID}}
	v, err := n.Fetch(ctx, c.Version, source, snapshot.Filter{})
	if fromPilot && errors.Is(err, snapshot.ErrStore) && n.evict(d, from.ID, c.Of.Rank, 1) > 0 {
		v, err = n.Fetch(ctx, c.Version, source, snapshot.Filter{})
	}
	if err != nil {
		return reply, err
	}
	return reply, n.addDeposit(from, m, v)
}

// recordWithdrawal lists for the launcher that the checkpoints of a finished attempt were deleted. Its result may still
// be lost with its pilot.
func (n *Node) recordWithdrawal(d *depot, from wire.NodeID, of wire.Attempt) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if len(d.deposits) < maxDeposits/2 { // leave room for checkpoints
		d.add(deposit{Deposited: wire.Deposited{From: from, Checkpoint: wire.Checkpoint{Of: of}}})
	}
}

// add gives x the next sequence number, and appends it.
func (d *depot) add(x deposit) {
	d.count++
	x.Seq = d.count
	d.deposits = append(d.deposits, x)
}

// addDeposit takes ownership of v, the content of the checkpoint that m names, and serves it under the
// checkpoint's own ticket.
func (n *Node) addDeposit(from transport.Peer, m *wire.Deposit, v *snapshot.Version) error {
	defer v.Release()
	d, err := n.register(from, m, v)
	if err != nil {
		return err
	}

	if from.Role != wire.RoleLauncher { // the launcher relies on the checkpoints that it has sent
		n.evict(d, from.ID, m.Checkpoint.Of.Rank, maxDepositsPerRank)
	}
	n.updateLeases()
	return nil
}

// register adds the checkpoint that m names to its depot, with a clone of v, and returns that depot.
func (n *Node) register(from transport.Peer, m *wire.Deposit, v *snapshot.Version) (*depot, error) {
	n.mu.Lock()
	defer n.mu.Unlock()
	d := n.depots[m.Job]
	if d == nil || len(d.deposits) == maxDeposits {
		return nil, errNoDepot
	}

	c := m.Checkpoint
	supplied := from.Role == wire.RoleLauncher
	if n.held[c.Version.Ticket] == nil { // otherwise the request is a repetition
		// Without this, a slow transfer from the launcher could end after the task has started and has stored a newer
		// checkpoint. The older one would then count as the newest. See TestLateSupplyIsRefused.
		if supplied && d.newest(c.Of.Rank).Seq > m.After {
			return nil, errSuperseded
		}

		x := wire.Deposited{From: from.ID, Checkpoint: c, Supplied: supplied}
		if !supplied && n.KeptDir != nil { // an inherited record may be the pilot's, which it now removes
			path, err := n.keep(keptRecord{m.Job, d.site, x}, v)
			if err != nil {
				return nil, err
			}
			n.addKept(c.Version.Ticket, path)
		}

		n.held[c.Version.Ticket] = v.Clone()
		d.add(deposit{Deposited: x, foreign: m.Foreign})
		d.renewed = time.Now()
	}
	delete(d.missed, c.Of.Rank)
	return d, nil
}

// evict deletes checkpoints that a pilot has stored on this hub for one worker or task, and returns how
// many. It never deletes those already reported to the launcher. The argument keep is how many of the
// newest unreported ones remain.
func (n *Node) evict(d *depot, from wire.NodeID, rank uint32, keep int) int {
	var unwanted []deposit
	n.mu.Lock()
	for i, x := range slices.Backward(d.deposits) {
		if x.From != from || x.Checkpoint.Of.Rank != rank || x.Seq <= d.listed {
			continue
		}
		keep--
		if keep < 0 {
			unwanted = append(unwanted, x)
			d.deposits = slices.Delete(d.deposits, i, i+1)
		}
	}
	n.mu.Unlock()
	n.dropDeposits(unwanted)
	return len(unwanted)
}

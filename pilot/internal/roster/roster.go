package roster

import (
	"context"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

const (
	// lateTimeout is the longest expected delay between two pilots receiving the same update of the worker
	// locations.
	lateTimeout = 5 * time.Second
	// directWait is how long the first stream to a pilot of the same site waits for an answer to its dials
	// for a direct connection; see [transport.Endpoint.Approach].
	directWait = time.Second
)

// A Roster tracks the workers of one job, on one node. Its methods may be called from any goroutine.
type Roster struct {
	id     wire.JobID
	ep     *transport.Endpoint
	ctx    context.Context
	cancel context.CancelFunc
	hello  func() hello // the same for every primary, so that the pilot's port does not change

	// Used only by the agent's loop.
	watched bool // this node runs workers of the job
	leading bool // this node is the job's primary

	mu            sync.Mutex
	source        *source
	terms         terms
	merged        *Table // the table of the source that was last merged into table
	table         *Table
	firstOpenedAt map[wire.NodeID]time.Time // when the first stream to a node was opened
}

func newRoster(ctx context.Context, ep *transport.Endpoint, id wire.JobID) *Roster {
	j := &Roster{
		id:            id,
		ep:            ep,
		table:         new(Table),
		firstOpenedAt: make(map[wire.NodeID]time.Time),
	}
	j.ctx, j.cancel = context.WithCancel(ctx)
	j.source = newSource(j.ctx, ep, id, ep.ID())
	return j
}

// ID returns the job's identity.
func (r *Roster) ID() wire.JobID { return r.id }

// Self returns this node's identity.
func (r *Roster) Self() wire.NodeID { return r.ep.ID() }

// Context returns a context that ends when the job ends on this node.
func (r *Roster) Context() context.Context { return r.ctx }

// Primary returns the job's primary.
func (r *Roster) Primary() wire.NodeID { return r.currentSource().primary }

func (r *Roster) currentSource() *source {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.source
}

// replaceSource ends all streams that carry the old primary's table, and starts an empty source for the new one.
func (r *Roster) replaceSource(primary wire.NodeID) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.update()
	r.source.close()
	r.source = newSource(r.ctx, r.ep, r.id, primary)
}

// Table returns the current table of worker locations, and a channel that is closed when there may be a newer
// table.
func (r *Roster) Table() (*Table, <-chan struct{}) {
	r.mu.Lock()
	defer r.mu.Unlock()
	changed := r.update()
	return r.table, changed
}

// require makes the roster ignore tables that contradict the terms.
func (r *Roster) require(t terms) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.terms = t
}

// update merges the source's table into r.table, if the job's terms allow it. r.mu must be held.
func (r *Roster) update() (changed <-chan struct{}) {
	t, changed := r.source.Table()
	if t != r.merged && r.terms.allow(t) {
		r.table = t.completedFrom(r.table)
		r.merged = t
	}
	return changed
}

// grow extends members to at least size entries.
func grow(members []Member, size int) []Member {
	return append(members, make([]Member, max(0, size-len(members)))...)
}

// Wait returns the first table for which ok is true. If ctx or the job ends first, it returns the newest
// table and an error.
func (r *Roster) Wait(ctx context.Context, ok func(*Table) bool) (*Table, error) {
	return wait(ctx, r.ctx, r.Table, ok)
}

// wait returns the first table from current for which ok is true, unless one of the contexts ends first.
func wait(ctx, owner context.Context, current func() (*Table, <-chan struct{}), ok func(*Table) bool) (*Table, error) {
	for {
		t, changed := current()
		if t.Network != "" && ok(t) {
			return t, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return t, context.Cause(ctx)
		case <-owner.Done():
			return t, owner.Err()
		}
	}
}

// Soon is like [Roster.Wait] with a timeout of a few seconds. Use it to wait for a change of the table
// that another pilot may already have received.
func (r *Roster) Soon(ctx context.Context, ok func(*Table) bool) (*Table, bool) {
	ctx, cancel := context.WithTimeout(ctx, lateTimeout)
	defer cancel()
	t, err := r.Wait(ctx, ok)
	return t, err == nil
}

// Open opens a stream to another pilot of the job, or to the job's primary.
func (r *Roster) Open(ctx context.Context, node wire.NodeID, kind wire.StreamKind) (*transport.Stream, error) {
	self := r.Self()

	r.mu.Lock()
	r.update()
	table := r.table
	if r.firstOpenedAt[node].IsZero() {
		r.firstOpenedAt[node] = time.Now()
	}
	wait := directWait - time.Since(r.firstOpenedAt[node])
	r.mu.Unlock()

	from := table.pilot(self)
	to := table.pilot(node)
	if from != nil && to != nil {
		if !to.Hub.IsZero() {
			r.ep.SetHubs(node, []wire.NodeID{to.Hub})
		}
		if from.Site == to.Site { // try a direct connection, to reduce the load on the head node
			r.ep.Approach(ctx, node, wait)
		}
	}
	return r.ep.OpenStream(ctx, node, kind)
}

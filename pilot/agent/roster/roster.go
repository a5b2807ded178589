package roster

import (
	"context"
	"crypto/ed25519"
	"slices"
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
	key    func() ed25519.PrivateKey // signs the tables if this node is the primary

	unfollow context.CancelFunc // stops receiving updates from the job's managing node; nil if none are received; used only by the agent's loop

	mu            sync.Mutex
	primary       wire.NodeID
	network       wire.Network
	members       []Member
	version       uint64                 // number of changes that the primary has made to the table
	required      uint64                 // on the primary, the version of the latest change that every pilot must receive
	signature     func() []byte          // the signature of a received table; nil on the primary
	followers     map[string][]*follower // by site, oldest first; empty except on the primary
	pilots        map[wire.NodeID]*Pilot
	table         *Table // cached snapshot of network and members; nil if none was made since the last change
	changed       chan struct{}
	firstOpenedAt map[wire.NodeID]time.Time // when the first stream to a node was opened
}

func newRoster(id wire.JobID) *Roster {
	return &Roster{
		id:            id,
		key:           sync.OnceValue(newKey),
		followers:     make(map[string][]*follower),
		pilots:        make(map[wire.NodeID]*Pilot),
		firstOpenedAt: make(map[wire.NodeID]time.Time),
	}
}

func newKey() ed25519.PrivateKey {
	_, key, _ := ed25519.GenerateKey(nil) // the default source of randomness cannot fail
	return key
}

// ID returns the job's identity.
func (j *Roster) ID() wire.JobID { return j.id }

// Self returns this node's identity.
func (j *Roster) Self() wire.NodeID { return j.ep.ID() }

// Context returns a context that ends when the job ends on this node.
func (j *Roster) Context() context.Context { return j.ctx }

// Primary returns the node that manages the job.
func (j *Roster) Primary() wire.NodeID {
	j.mu.Lock()
	defer j.mu.Unlock()
	return j.primary
}

// Table returns the current table of worker locations, and a channel that is closed when there is a newer
// table.
func (j *Roster) Table() (*Table, <-chan struct{}) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.table == nil {
		t := &Table{Network: j.network, Members: slices.Clone(j.members), version: j.version, required: j.required, signature: j.signature}
		if t.signature == nil {
			t.signature = sync.OnceValue(func() []byte { return ed25519.Sign(j.key(), t.digest()) })
		}
		j.table = t
		j.changed = make(chan struct{})
	}
	return j.table, j.changed
}

// change runs f, which changes the primary's table, under the lock. f reports whether every pilot must
// receive the change.
func (j *Roster) change(f func() (required bool)) {
	j.mu.Lock()
	defer j.mu.Unlock()
	j.version++
	if f() {
		j.required = j.version
	}
	j.signature = nil
	j.notify()
}

// setPrimary records the job's primary. Each primary numbers the versions of its table from the start.
func (j *Roster) setPrimary(node wire.NodeID) {
	j.mu.Lock()
	defer j.mu.Unlock()
	if j.primary != node {
		j.primary, j.version = node, 0
		j.notify()
	}
}

// notify discards the cached snapshot and wakes the goroutines that wait for a change. j.mu must be held.
func (j *Roster) notify() {
	if j.table != nil {
		j.table = nil
		close(j.changed)
	}
}

// grow extends members to at least size entries.
func grow(members []Member, size int) []Member {
	return append(members, slices.Repeat([]Member{{Pilot: new(Pilot)}}, max(0, size-len(members)))...)
}

// Wait returns the first table for which ok is true. If ctx or the job ends first, it returns the newest
// table and an error.
func (j *Roster) Wait(ctx context.Context, ok func(*Table) bool) (*Table, error) {
	for {
		t, changed := j.Table()
		if t.Network != "" && ok(t) {
			return t, nil
		}
		select {
		case <-changed:
		case <-ctx.Done():
			return t, context.Cause(ctx)
		case <-j.ctx.Done():
			return t, j.ctx.Err()
		}
	}
}

// Soon is like [Roster.Wait] with a timeout of a few seconds. Use it to wait for a change of the table
// that another pilot may already have received.
func (j *Roster) Soon(ctx context.Context, ok func(*Table) bool) (*Table, bool) {
	ctx, cancel := context.WithTimeout(ctx, lateTimeout)
	defer cancel()
	t, err := j.Wait(ctx, ok)
	return t, err == nil
}

// Open opens a stream to another pilot of the job, or to the node that manages the job.
func (j *Roster) Open(ctx context.Context, node wire.NodeID, kind wire.StreamKind) (*transport.Stream, error) {
	self := j.Self()
	j.mu.Lock()
	from, to := j.pilots[self], j.pilots[node]
	if j.firstOpenedAt[node].IsZero() {
		j.firstOpenedAt[node] = time.Now()
	}
	wait := directWait - time.Since(j.firstOpenedAt[node])
	j.mu.Unlock()
	if from != nil && to != nil {
		if !to.Hub.IsZero() {
			j.ep.SetHubs(node, []wire.NodeID{to.Hub})
		}
		if from.Site == to.Site { // try a direct connection, to reduce the load on the head node
			j.ep.Approach(ctx, node, wait)
		}
	}
	return j.ep.OpenStream(ctx, node, kind)
}

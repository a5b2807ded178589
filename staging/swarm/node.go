package swarm

import (
	"context"
	"io"
	"math/rand/v2"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/transport/throttle"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
)

// Timeouts and intervals.
const (
	heartbeatInterval = 5 * time.Second  // interval between heartbeats on a stream that has no data to send
	idleTimeout       = 30 * time.Second // a download from a peer that sends nothing for this long is abandoned
	rosterWait        = 5 * time.Second  // how long a pilot waits for a connecting pilot to appear in its list of assigned peers; the other pilot may get its own list first
	pieceTimeout      = 2 * time.Minute  // a pilot stops downloading from its peers after this long without receiving any part of the file set
	statusInterval    = time.Second
)

// maxFrame is the size limit, in bytes, of the control messages between nodes that exchange a file set.
const maxFrame = 32 << 10

// A Peer is the other end of a stream, as identified by its certificate.
type Peer struct {
	ID   wire.NodeID
	Site string
}

// A Node holds one process's state in all swarms, the groups of nodes that pass a file set on to each
// other. It is safe for concurrent use.
type Node struct {
	sending, receiving *buffers // separate buffer pools, because with one pool two nodes that send to each other could deadlock

	mu      sync.Mutex
	members map[key]*Member
	jobs    map[wire.JobID]*offeredJob
	limits  map[string]limit   // bandwidth limits, by site name
	upload  *throttle.Throttle // limits the upload rate to all sites together
	own     string             // the site of this node, if it has one
}

type key struct {
	job  wire.JobID
	root wire.Digest
}

// New returns a Node that neither offers nor downloads any files yet.
func New() *Node {
	return &Node{sending: newBuffers(), receiving: newBuffers(), members: make(map[key]*Member), jobs: make(map[wire.JobID]*offeredJob)}
}

// Serve answers a peer's requests for a file set on one stream until the stream ends, and closes it. The
// function granted reports whether this node has assigned work of the given job to the peer.
func (n *Node) Serve(ctx context.Context, s staging.Stream, from Peer, granted func(wire.JobID) bool) error {
	defer s.Close()
	defer context.AfterFunc(ctx, func() { s.Close() })()
	join, err := transport.ReadRequest[wire.SwarmJoin](ctx, s, wire.StreamSwarm)
	if err != nil {
		return err
	}

	n.mu.Lock()
	m := n.members[key{join.Job, join.Root}]
	job := n.jobs[join.Job]
	n.mu.Unlock()
	if m != nil && !join.Tracker {
		return m.serve(ctx, s, from, join)
	}

	if job == nil {
		return staging.ErrNotHeld
	}
	export := job.export.Load()
	if export != nil && join.Fetch {
		return n.ServeFetch(ctx, s, from, func(wire.JobID) (staging.Source, error) { return export, nil })
	}
	allowed := func() bool { return export != nil || granted(join.Job) }
	limit, remote := job.sites[account(from.Site)]
	if join.Fetch || !remote || !allowed() {
		return staging.ErrNotHeld
	}

	o := job.origin(join.Root)
	if o == nil {
		return staging.ErrNotHeld
	}
	defer context.AfterFunc(job.ctx, func() { s.Close() })()
	if join.Tracker {
		return o.track(ctx, s, wire.Neighbour{ID: from.ID, Site: from.Site, Hub: join.Hub}, allowed)
	}

	count := job.counter("", from.Site)
	u := upload{buffers: n.sending, pieces: o.pieces, source: o.set, count: count, have: o.have, allowed: allowed,
		choose: func(asked wire.PieceWanted) int { return o.choose(from.Site, asked) }}
	return u.run(ctx, &meter{Stream: s, wrote: limit.counting(func() *counter { return count })}, join.Compress)
}

// read reads a message of one type.
func read[M wire.Message](r io.Reader) (M, error) { return wire.ReadAs[M](r, maxFrame) }

func newRand() *rand.Rand { return rand.New(rand.NewPCG(rand.Uint64(), rand.Uint64())) }

package replica

import (
	"context"
	"crypto/rand"
	"errors"
	"slices"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/snapshot"
	"github.com/zorilla-grid/zorilla/staging/store"
)

const (
	maxInline    = wire.MaxVersionCall - 1<<10 // maximum bytes of --live files that are embedded in a request instead of being downloaded separately
	fetchTimeout = 20 * time.Second            // how long a download may receive nothing from one source node
	// TransferTimeout is the timeout of a request that is answered only after a checkpoint, or an update
	// of --live files, has been transferred.
	TransferTimeout = 6 * time.Hour
)

// A Node stores and serves copies of running programs' files ([snapshot.Version]) in one pilot, hub or
// launcher. It is safe for concurrent use.
type Node struct {
	Store *store.Store
	// Shared is nil except at the hub of a cluster. It must be set before the first stream arrives.
	Shared *SharedStore
	// Endpoint must be set before the first stream arrives.
	Endpoint *transport.Endpoint
	// Needed is called with the time for which the node must keep running, even without contact with the
	// launcher, because it stores checkpoints for pilots.
	Needed func(time.Duration)
	// IsLauncherSilent reports whether the node's heartbeats show that no launcher is reachable. It must be set
	// before a [Follower] starts.
	IsLauncherSilent func() bool
	// Hub returns the hub of this pilot's site, or zero if there is none. It must be set before a [Follower] starts.
	Hub func() wire.NodeID
	// KeptDir returns the path of a new directory for a checkpoint, on the file system of Store. It is nil except at a hub.
	KeptDir func() string
	// KeptRecords returns the paths of the records in such directories, including those of earlier hubs and of pilots.
	KeptRecords func() []string
	// PilotRecords is like KeptRecords, but returns only those of pilots.
	PilotRecords func() []string
	// Disk is nil except at a pilot that has a disk from which a hub can read its checkpoints.
	Disk *PilotDisk
	// IsPilot makes the node answer a [wire.DepotOrder] with the checkpoints of its own ended programs.
	IsPilot bool
	// LeftOversChanged is called when the result of [Node.HasLeftOvers] may have changed.
	LeftOversChanged func()

	depositing chan struct{} // semaphore that limits concurrent downloads of pilots' checkpoints

	mu     sync.Mutex
	depots map[wire.JobID]*depot
	held   map[wire.Ticket]*snapshot.Version
	pinned map[wire.Ticket]bool // true if the snapshot has been dropped; see [Node.pin]
	lists  map[wire.JobID]*checkpointList

	kept   map[wire.Ticket]keptCheckpoint // the checkpoints that outlive this hub, including those of earlier hubs
	keptIn map[string]int                 // the number of their records, by directory

	leftOvers     []leftOver // the oldest first
	leftOverCount uint64
}

// New returns a node that stores its chunks in dir. The directory is created when first needed.
func New(dir string) *Node {
	return &Node{
		Store:            store.OpenLazy(dir, disk.Free),
		Needed:           func(time.Duration) {},
		LeftOversChanged: func() {},
		KeptRecords:      func() []string { return nil },
		PilotRecords:     func() []string { return nil },
		kept:             make(map[wire.Ticket]keptCheckpoint),
		keptIn:           make(map[string]int),
		depositing:       make(chan struct{}, maxDepositing),
		depots:           make(map[wire.JobID]*depot),
		held:             make(map[wire.Ticket]*snapshot.Version),
		pinned:           make(map[wire.Ticket]bool),
		lists:            make(map[wire.JobID]*checkpointList),
	}
}

// Hold takes ownership of the file snapshot v, and gives it a new random ID, the Ticket field of the
// result. The node serves v to any peer that knows that ID.
func (n *Node) Hold(v *snapshot.Version) wire.FileVersion {
	name := wire.FileVersion{Root: v.Name.Root, Times: v.Name.Times}
	rand.Read(name.Ticket[:])
	n.HoldAs(name.Ticket, v)
	return name
}

// HoldAs is like [Node.Hold], but serves the file snapshot v under the given ID t. It releases the
// snapshot that had that ID before.
func (n *Node) HoldAs(t wire.Ticket, v *snapshot.Version) {
	n.mu.Lock()
	if _, isPinned := n.pinned[t]; isPinned && v == nil {
		n.pinned[t] = true
		n.mu.Unlock()
		return
	}

	old := n.held[t]
	n.held[t] = v
	if v == nil {
		delete(n.held, t)
	}
	n.mu.Unlock()
	old.Release()
}

// Drop stops serving the file snapshot with ID t and releases it, if the node has it.
func (n *Node) Drop(t wire.Ticket) {
	n.HoldAs(t, nil)
	n.dropKept(t)
}

// Held returns the file snapshot that the node serves under the ID t, or nil.
func (n *Node) Held(t wire.Ticket) *snapshot.Version {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.held[t]
}

// pin defers the effect of [Node.Drop] on the snapshot with ID t until unpin is called. It returns nil if the node does
// not hold that snapshot. A snapshot must not be pinned twice at a time.
func (n *Node) pin(t wire.Ticket) (unpin func()) {
	n.mu.Lock()
	defer n.mu.Unlock()
	if n.held[t] == nil {
		return nil
	}

	n.pinned[t] = false
	return func() {
		n.mu.Lock()
		dropped := n.pinned[t]
		delete(n.pinned, t)
		n.mu.Unlock()
		if dropped {
			n.Drop(t)
		}
	}
}

func (n *Node) request(name wire.FileVersion, from []wire.Address) staging.Request {
	r := staging.Request{Job: wire.JobID(name.Ticket), Set: staging.Name{Root: name.Root, Times: name.Times}, Streams: 1, Timeout: fetchTimeout,
		Open: func(ctx context.Context, id wire.NodeID) (staging.Stream, error) {
			return n.Endpoint.OpenStream(ctx, id, wire.StreamReplica)
		}}
	// Allow one timeout per source node, so that an unresponsive one leaves time to try the next.
	r.Timeout *= time.Duration(len(from))
	r.Stall = fetchTimeout
	for _, at := range from {
		if at.ID == n.Endpoint.ID() {
			continue // do not download from this node itself, because its chunks are already in the store
		}
		r.Holders = append(r.Holders, at.ID)
		if len(at.Hubs) > 0 {
			n.Endpoint.SetHubs(at.ID, at.Hubs)
		}
	}
	return r
}

// Fetch downloads a snapshot of a program's files, such as a checkpoint, from the first of the given nodes
// that can serve it. The caller must release the result.
func (n *Node) Fetch(ctx context.Context, name wire.FileVersion, from []wire.Address, filter snapshot.Filter) (*snapshot.Version, error) {
	if v := n.Held(name.Ticket); v != nil && v.Intact(ctx, filter) {
		return v.Clone(), nil
	}
	return snapshot.Fetch(ctx, n.Store, n.request(name, from), filter)
}

// ErrUnknownAttempt is returned by a launcher's [AnswerFunc] if, as far as the launcher knows, the peer
// does not run the attempt that its message names.
var ErrUnknownAttempt = errors.New("the node is not known to run this attempt")

// An AnswerFunc answers one message of a peer.
type AnswerFunc func(ctx context.Context, from transport.Peer, m wire.Message) (wire.VersionReply, error)

// HandleRequest answers, on a pilot or hub, a request to store or find a checkpoint, or a launcher's order
// about checkpoints. It is an [AnswerFunc].
func (n *Node) HandleRequest(ctx context.Context, from transport.Peer, m wire.Message) (wire.VersionReply, error) {
	switch m := m.(type) {
	case *wire.Deposit:
		return n.takeDeposit(ctx, from, m)
	case *wire.CheckpointWanted:
		return n.findDeposit(from, m)
	}

	order, ok := m.(*wire.Replicate)
	if !ok || from.Role != wire.RoleLauncher {
		return wire.VersionReply{}, errors.New("only a launcher may send replication requests")
	}

	for _, t := range order.Drop {
		n.Drop(t)
	}
	n.dropLeftOvers(func(x leftOver) bool { return slices.Contains(order.Drop, x.ticket()) })
	n.forgetDropped()

	switch {
	case order.Depot == nil:
		return wire.VersionReply{}, nil
	case n.IsPilot:
		return n.manageLeftOvers(order.Depot), nil
	}
	return n.manageDepot(order.Depot), nil
}

// Handle adds two stream handlers to the map handlers. One serves the checkpoints and --live files that
// this node stores. The other passes peers' requests to the function answer.
func (n *Node) Handle(handlers map[wire.StreamKind]transport.Handler, answer AnswerFunc) {
	handlers[wire.StreamReplica] = func(ctx context.Context, s *transport.Stream) {
		if staging.Serve(ctx, s, n.lookup) != nil {
			s.Reset()
		}
	}
	handlers[wire.StreamVersions] = transport.HandleStream(func(ctx context.Context, s *transport.Stream, m *wire.Message) {
		serve(ctx, s, *m, answer)
	})
}

func (n *Node) lookup(ticket wire.JobID) (staging.Source, error) {
	if v := n.Held(wire.Ticket(ticket)); v != nil {
		return v, nil
	}

	n.mu.Lock()
	defer n.mu.Unlock()
	if kept := n.kept[wire.Ticket(ticket)]; kept != nil {
		return kept, nil
	}
	for _, x := range n.leftOvers {
		if x.ticket() == wire.Ticket(ticket) && x.path != "" {
			return keptCheckpoint{x.path}, nil
		}
	}
	return nil, staging.ErrNotHeld
}

// serve answers one call. The work is cancelled when the caller closes the stream.
func serve(ctx context.Context, s *transport.Stream, m wire.Message, answer AnswerFunc) {
	ctx, cancel := timing.WithTimeout(ctx, TransferTimeout)
	defer cancel()
	var reader sync.WaitGroup
	defer reader.Wait()
	defer s.Close()
	reader.Go(func() {
		s.Read(make([]byte, 1)) //nolint:errcheck // returns only when the stream ends or the peer violates the protocol
		cancel()
	})
	reply, err := answer(ctx, s.Peer(), m)
	if ctx.Err() != nil {
		return // send no reply after a cancellation, because the peer would take an error for a refusal
	}
	if err != nil {
		reply = wire.VersionReply{Error: wire.Text(err.Error()), Unknown: errors.Is(err, ErrUnknownAttempt)}
	}
	transport.Reply(s, &reply)
}

// call sends a message to a node and waits for its reply. An error means that no reply arrived in time.
func (n *Node) call(ctx context.Context, to wire.NodeID, m wire.Message, timeout time.Duration) (*wire.VersionReply, error) {
	ctx, cancel := timing.WithTimeout(ctx, timeout)
	defer cancel()
	return transport.Call[wire.VersionReply](ctx, n.Endpoint, to, wire.StreamVersions, m)
}

// Request sends a message to a node and waits up to timeout for the reply. It also returns an error if the
// node refuses the request.
func (n *Node) Request(ctx context.Context, to wire.NodeID, m wire.Message, timeout time.Duration) (*wire.VersionReply, error) {
	reply, err := n.call(ctx, to, m, timeout)
	if err == nil && reply.Error != "" {
		err = errors.New(reply.Error)
	}
	return reply, err
}

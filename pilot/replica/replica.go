// Package replica holds versions of files on a node, and moves them between nodes.
//
//	pilot ── NewVersion ──► launcher ── Replicate ──► a node of another site
//	  ▲                        │                              │
//	  └────────── fetch ───────┴──────────── fetch ───────────┘
//
// The one rule: a version is served to whoever knows its ticket, and only the launcher passes
// tickets on. A node holds a version until the launcher has it dropped, or until the node leaves.
package replica

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/worker"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/versions"
)

const (
	requestTimeout = 30 * time.Second // for the message that opens a stream
	fetchPatience  = 20 * time.Second // without a single chunk
	// TransferTimeout bounds a call that waits while a version is fetched.
	TransferTimeout = 6 * time.Hour
)

// A Node is the part of an agent that holds versions. It is safe for concurrent use.
type Node struct {
	Store *versions.Store
	// Endpoint is set before the first stream comes.
	Endpoint *transport.Endpoint

	mu   sync.Mutex
	held map[wire.Ticket]*versions.Version
}

// New returns a node that has its chunks in a directory, which it makes when it needs it.
func New(dir string) *Node {
	return &Node{Store: versions.NewStore(dir, worker.DiskFree), held: make(map[wire.Ticket]*versions.Version)}
}

// Hold takes a version over, and serves it under a new ticket.
func (n *Node) Hold(v *versions.Version) wire.FileVersion {
	name := wire.FileVersion{Root: v.Name.Root, Times: v.Name.Times}
	rand.Read(name.Ticket[:])
	n.hold(name.Ticket, v)
	return name
}

func (n *Node) hold(t wire.Ticket, v *versions.Version) {
	n.mu.Lock()
	old := n.held[t]
	if n.held[t] = v; v == nil {
		delete(n.held, t)
	}
	n.mu.Unlock()
	old.Release()
}

// Drop releases a version, if the node holds it.
func (n *Node) Drop(t wire.Ticket) { n.hold(t, nil) }

// Held returns a version, or nil.
func (n *Node) Held(t wire.Ticket) *versions.Version {
	n.mu.Lock()
	defer n.mu.Unlock()
	return n.held[t]
}

// Fetch gets a version from the first of some nodes that can serve it. The caller releases it.
func (n *Node) Fetch(ctx context.Context, name wire.FileVersion, from []wire.Address, filter versions.Filter) (*versions.Version, error) {
	r := staging.Request{Job: wire.JobID(name.Ticket), Set: staging.Name{Root: name.Root, Times: name.Times}, Streams: 1, Patience: fetchPatience,
		Open: func(ctx context.Context, id wire.NodeID) (staging.Stream, error) {
			return n.Endpoint.OpenStream(ctx, id, wire.StreamReplica)
		}}
	r.Patience *= time.Duration(len(from)) // a silent one must leave time for the next
	r.Stall = fetchPatience
	for _, at := range from {
		if at.ID == n.Endpoint.ID() {
			continue // the store has what it has
		}
		if r.Holders = append(r.Holders, at.ID); len(at.Hubs) > 0 {
			n.Endpoint.SetHubs(at.ID, at.Hubs)
		}
	}
	if v := n.Held(name.Ticket); v != nil && v.Intact(ctx, filter) {
		return v.Clone(), nil
	}
	return n.Store.Fetch(ctx, r, filter)
}

// Obey does what a launcher orders.
func (n *Node) Obey(ctx context.Context, m *wire.Replicate, filter versions.Filter) error {
	for _, t := range m.Drop {
		n.Drop(t)
	}
	if m.Version.Root.IsZero() {
		return nil
	}
	v, err := n.Fetch(ctx, m.Version, m.From, filter)
	if err == nil {
		n.hold(m.Version.Ticket, v)
	}
	return err
}

// An AnswerFunc answers one message of a peer.
type AnswerFunc func(ctx context.Context, from transport.Peer, m wire.Message) (wire.VersionReply, error)

// Orders is the [AnswerFunc] of pilots and hubs.
func (n *Node) Orders(ctx context.Context, from transport.Peer, m wire.Message) (wire.VersionReply, error) {
	order, ok := m.(*wire.Replicate)
	if !ok || from.Role != wire.RoleLauncher {
		return wire.VersionReply{}, errors.New("only a launcher says what this node holds")
	}
	return wire.VersionReply{}, n.Obey(ctx, order, versions.Filter{})
}

// Handle adds the node's streams to the handlers of an endpoint.
func (n *Node) Handle(handlers map[wire.StreamKind]transport.Handler, answer AnswerFunc) {
	handlers[wire.StreamReplica] = func(ctx context.Context, s *transport.Stream) {
		if staging.Serve(ctx, s, n.lookup) != nil {
			s.Reset()
		}
	}
	handlers[wire.StreamVersions] = func(ctx context.Context, s *transport.Stream) { serve(ctx, s, answer) }
}

func (n *Node) lookup(ticket wire.JobID) (staging.Source, error) {
	if v := n.Held(wire.Ticket(ticket)); v != nil {
		return v, nil
	}
	return nil, staging.ErrNotHeld
}

// serve answers one call. The work ends when the caller hangs up.
func serve(ctx context.Context, s *transport.Stream, answer AnswerFunc) {
	ctx, cancel := context.WithTimeout(ctx, TransferTimeout)
	defer cancel()
	var reader sync.WaitGroup
	defer reader.Wait()
	w := staging.Watch(ctx, s, requestTimeout)
	defer w.Stop()
	m, err := wire.ReadFrame(s, 64<<10)
	if err != nil || !w.Pause() {
		return
	}
	reader.Go(func() {
		s.Read(make([]byte, 1)) //nolint:errcheck // nothing more may come
		cancel()
	})
	reply, err := answer(ctx, s.Peer(), m)
	if err != nil {
		reply = wire.VersionReply{Error: wire.Reason(err.Error())}
	}
	wire.WriteFrame(s, &reply) //nolint:errcheck // the caller asks again
}

// Call sends a message to a node and waits for its reply. An error means that none came in time.
func (n *Node) Call(ctx context.Context, to wire.NodeID, m wire.Message, within time.Duration) (*wire.VersionReply, error) {
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	s, err := n.Endpoint.OpenStream(ctx, to, wire.StreamVersions)
	if err != nil {
		return nil, err
	}
	defer s.Close()
	defer context.AfterFunc(ctx, func() { s.Close() })()
	if err := wire.WriteFrame(s, m); err != nil {
		return nil, err
	}
	frame, err := wire.ReadFrame(s, 0)
	reply, ok := frame.(*wire.VersionReply)
	if err == nil && !ok {
		err = fmt.Errorf("%w: %T instead of a reply", wire.ErrInvalid, frame)
	}
	return reply, err
}

package transport

import (
	"errors"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Errors that callers branch on.
var (
	// ErrNoRoute means that there is no direct connection to a node, and no route to it through hubs.
	ErrNoRoute = errors.New("no route")
	// ErrOverflow means that the queue of messages for a peer was full. The link to that peer is closed.
	ErrOverflow = errors.New("the send queue is full")
	// ErrRefused is wrapped by the error for a refusal by the peer or by a hub on the route. The error's
	// text gives the reason.
	ErrRefused = ca.ErrRefused
	// ErrReset means that the peer, or a failure on the path to it, aborted a stream.
	ErrReset = errors.New("stream reset")
	// ErrClosed means that the endpoint or the stream is closed on this side.
	ErrClosed = errors.New("closed")
	// ErrSilent means that a connection received no bytes for [Config].DeadAfter.
	ErrSilent = errors.New("the peer has sent no data")
	// ErrVanished means that the peer's host has ended a working TCP connection without the end of its TLS.
	// A host does that when the process has died.
	ErrVanished = errors.New("the peer's host closed the connection")
	// ErrNotAdmitted means that this node has no identity yet.
	ErrNotAdmitted = errors.New("the node has not joined the session yet")
)

// Peer is a node at the other end of a link or stream, as its certificate
// names it.
type Peer struct {
	ID     wire.NodeID
	Role   wire.Role
	Site   string
	Direct bool      // the peer is connected directly, without a hub in between
	Path   wire.Path // how the connection to the peer was made
}

func peerOf(m ca.Member) Peer { return Peer{ID: m.ID, Role: m.Role, Site: m.Site} }

// An Event is a [LinkUp], [LinkDown], [Received], [Joined] or [LimitReached]. The events of one peer are in order: LinkUp,
// any number of Received, LinkDown.
type Event interface{ event() }

// LinkUp reports that a link to a peer is in use. A later change of path, from a hub to a direct
// connection or back, is not reported. [Endpoint.Peers] returns the current path.
type LinkUp struct{ Peer Peer }

// LinkDown reports that there is no longer a link to a peer. Without a preceding LinkUp, it reports that a
// link needed by Send could not be opened. Messages that were queued or in transit are lost. The next Send
// tries again.
type LinkDown struct {
	ID  wire.NodeID
	Err error // the cause; nil if the peer closed the link gracefully
}

// Received is a message from a peer.
type Received struct {
	From    wire.NodeID
	Message wire.Message
}

// Joined reports that this node, which was waiting for a certificate, has received one.
type Joined struct {
	Identity *ca.Identity
	Signer   *ca.Signer // admits other nodes to the session; nil unless this node asked for that right
}

// LimitReached reports that the endpoint has refused or dropped something because of a limit. It occurs at most once a
// minute for each limit.
type LimitReached wire.LimitReached

func (LimitReached) event() {}
func (LinkUp) event()       {}
func (LinkDown) event()     {}
func (Received) event()     {}
func (Joined) event()       {}

const (
	maxEvents     = 256         // buffered events; when the buffer is full, no more messages are read from peers
	limitInterval = time.Minute // minimum time between two events about one limit
)

// An eventQueue delivers events to the endpoint's user. It is safe for concurrent use.
type eventQueue struct {
	tasks *taskGroup
	c     chan Event

	mu              sync.Mutex
	limitReportedAt [wire.LastLimit + 1]time.Time
}

func newEventQueue(tasks *taskGroup) *eventQueue {
	return &eventQueue{tasks: tasks, c: make(chan Event, maxEvents)}
}

// emit delivers an event. It blocks while the queue is full, and must be called from a goroutine that the task
// group waits for.
func (q *eventQueue) emit(ev Event) {
	select {
	case q.c <- ev:
	case <-q.tasks.ctx.Done():
	}
}

// reportLimit emits a [LimitReached] event, unless there was a recent one for that limit. It does not block.
func (q *eventQueue) reportLimit(reached wire.LimitReached) {
	q.mu.Lock()
	defer q.mu.Unlock()

	last := &q.limitReportedAt[reached.Limit]
	if time.Since(*last) < limitInterval {
		return
	}
	*last = time.Now()
	q.tasks.spawn(func() { q.emit(LimitReached(reached)) })
}

package transport

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sort"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/liveness"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

const (
	maxQueue     = 1 << 20          // bytes queued for one peer
	maxBatch     = 32 << 10         // bytes written at once
	maxLinks     = 8                // control streams to one peer, of which one is in use
	closeTimeout = 2 * time.Second  // how long a closing endpoint waits for its links
	drainTimeout = 30 * time.Second // how long to wait for the peer to close its side of a control stream that is no longer in use
)

// A linkTable keeps one link in use to each peer. It opens links on demand, writes the queued messages to them,
// and emits their events in order. It is safe for concurrent use.
type linkTable struct {
	tasks   *taskGroup
	events  *eventQueue
	once    *onceLog
	self    *credentials
	router  *router
	streams *streamMaker
	broke   func(wire.NodeID) // called without the lock when a direct link has ended with an error

	mu     sync.Mutex
	closed bool
	nodes  map[wire.NodeID]*linkedNode
}

// A linkedNode is the state of the links to one peer. It exists while there is a link or a queued message. It is
// guarded by the mutex of its [linkTable].
type linkedNode struct {
	id       wire.NodeID
	links    []*link
	pending  int   // number of control streams being set up, which the peer may already be using
	link     *link // the control stream to which messages are written
	queue    [][]byte
	queued   int // total bytes in queue
	dialling bool
	changed  chan struct{} // closed and replaced whenever the link or dialling field changes
	epoch    *epoch

	vanishedAt time.Time // when the peer's host last ended a connection; see [ErrVanished]
}

// An epoch is the period in which this node can send messages to a peer, from a [LinkUp] event to the next
// [LinkDown]. Its events are emitted in order.
type epoch struct {
	before  *epoch
	ended   bool
	up      chan struct{} // closed after LinkUp is emitted; nil if there was never a link
	down    chan struct{} // closed after LinkDown is emitted
	failure error         // why the connection to the peer was lost; reported in place of the stream's own error
}

// A link is one authenticated control stream.
type link struct {
	*Stream
	n         *linkedNode
	epoch     *epoch
	first     bool          // this is the first control stream to the peer, so its reader emits the [LinkUp] event
	opener    bool          // this node opened the control stream
	wake      chan struct{} // wakes the goroutine that writes queued messages to the peer
	writeDone chan struct{} // closed when the writer is done
	closing   bool          // write the queued messages, then close gracefully
	readDone  chan struct{} // closed when the reader is done
}

func (t *linkTable) nodeLocked(id wire.NodeID) *linkedNode {
	n := t.nodes[id]
	if n == nil {
		n = &linkedNode{id: id, changed: make(chan struct{})}
		t.nodes[id] = n
	}
	return n
}

// pruneLocked forgets the peer n if there is no link to it, none is being opened, and all its events are emitted.
func (t *linkTable) pruneLocked(n *linkedNode) {
	unused := len(n.links) == 0 && !n.linkedOrLinking()
	reported := n.epoch == nil || isClosed(n.epoch.down)
	if unused && reported {
		delete(t.nodes, n.id)
	}
}

// linkedOrLinking reports whether a link to the peer is in use or is being set up.
func (n *linkedNode) linkedOrLinking() bool { return n.link != nil || n.dialling || n.pending > 0 }

func isClosed(c chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

func (n *linkedNode) change() {
	close(n.changed)
	n.changed = make(chan struct{})
}

// use selects the control stream to which messages for the peer are written.
func (n *linkedNode) use(l *link) {
	n.link = l
	n.change()
	for _, any := range n.links {
		any.wakeWriter()
	}
}

func (n *linkedNode) closeLinks() {
	for _, l := range n.links {
		l.closing = true
		l.wakeWriter()
	}
}

func (l *link) wakeWriter() {
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// attach starts using a new control stream (a link) to a peer. Both ends write to the newest direct link,
// or else to the newest link. Only the end with the smaller ID closes the other links, and its peer
// follows. The two ends therefore agree on one link eventually, and no queued or written message is lost.
func (t *linkTable) attach(s *Stream, opener bool) error {
	err := t.attachLink(s, opener)
	if err != nil {
		s.raw.Reset() // Reset may block on the connection, so it must run without the lock
	}
	return err
}

func (t *linkTable) attachLink(s *Stream, opener bool) error {
	t.mu.Lock()
	defer t.mu.Unlock()

	if t.closed {
		return ErrClosed
	}

	n := t.nodeLocked(s.peer.ID)
	if len(n.links) >= maxLinks {
		t.events.reportLimit(wire.LimitReached{Limit: wire.LimitConnections, Max: maxLinks})
		t.pruneLocked(n)
		return fmt.Errorf("%w: too many links to one node (limit %d)", ErrRefused, maxLinks)
	}

	l := &link{Stream: s, n: n, opener: opener, wake: make(chan struct{}, 1), writeDone: make(chan struct{}), readDone: make(chan struct{})}
	if n.epoch == nil || n.epoch.ended {
		n.epoch = &epoch{before: n.epoch, up: make(chan struct{}), down: make(chan struct{})}
		l.first = true
	}

	l.epoch = n.epoch
	n.links = append(n.links, l)
	keepCurrent := n.link != nil && n.link.peer.Direct && !l.peer.Direct
	if !keepCurrent {
		n.use(l)
	}

	// The task group stops only after the table has closed, so both goroutines start.
	t.tasks.spawn(func() { t.readLink(l) })
	t.tasks.spawn(func() { t.writeLink(l) })
	return nil
}

// readLink turns frames into events until the link ends.
func (t *linkTable) readLink(l *link) {
	ep := l.epoch
	if l.first {
		if ep.before != nil {
			t.tasks.await(ep.before.down)
			ep.before = nil
		}
		t.events.emit(LinkUp{l.peer})
		close(ep.up)
	}

	t.tasks.await(ep.up)
	var err error
	for {
		var m wire.Message
		if m, err = wire.ReadFrame(l.conn, 0); err != nil {
			break
		}
		t.events.emit(Received{l.peer.ID, m})
	}

	if err == io.EOF {
		err = nil // graceful close
	} else if errors.Is(err, wire.ErrInvalid) {
		t.once.warn("link closed after an invalid message", l.Stream, err)
		l.raw.Reset()
	}
	t.endLink(l, err)
}

// endLink removes a link whose reader has stopped.
func (t *linkTable) endLink(l *link, err error) {
	t.mu.Lock()
	n := l.n
	n.links = slices.DeleteFunc(n.links, func(x *link) bool { return x == l })
	if n.link == l {
		n.link = nil
		for _, other := range n.links {
			if n.link == nil || other.peer.Direct {
				n.link = other
			}
		}
		n.use(n.link)
	}

	close(l.readDone)
	if l.peer.Direct && time.Since(n.vanishedAt) < liveness.Period {
		err = ErrVanished
	}

	down := t.endEpochLocked(n, err)
	t.mu.Unlock()

	l.wakeWriter()
	if err != nil {
		l.Stream.Reset()
		if l.peer.Direct {
			t.broke(n.id)
		}
		down()
		return
	}
	down()

	// The writer may have taken messages from the queue, and the peer still reads them.
	timer := time.AfterFunc(drainTimeout, l.raw.Reset)
	defer timer.Stop()
	t.tasks.await(l.writeDone)
	_ = l.Stream.Close()
}

// endEpochLocked ends the period in which messages can be sent to the peer n, if no control stream to it
// exists or is being set up. It returns a function that emits the [LinkDown] event, which the caller must
// call without the lock. If messages were queued for a stream that failed to open, a LinkDown is emitted
// without a preceding [LinkUp].
func (t *linkTable) endEpochLocked(n *linkedNode, err error) (down func()) {
	if len(n.links) > 0 || n.pending > 0 {
		return func() {}
	}

	if n.epoch == nil || n.epoch.ended {
		if len(n.queue) == 0 || n.dialling {
			return func() {}
		}
		n.failLocked()
	}

	ep := n.epoch
	ep.ended = true
	n.queue = nil
	n.queued = 0
	if ep.failure != nil {
		err = ep.failure
	}

	ep.failure = err
	n.change()
	return func() {
		if ep.up == nil && ep.before != nil {
			t.tasks.await(ep.before.down)
		}
		if err != nil {
			err = fmt.Errorf("link to %s: %w", n.id.Short(), err)
		}
		t.events.emit(LinkDown{n.id, err})

		t.mu.Lock()
		defer t.mu.Unlock()
		close(ep.down)
		ep.before = nil
		t.pruneLocked(n)
	}
}

// failLocked prepares a [LinkDown] event without a preceding [LinkUp], to report that a control stream to
// the peer could not be opened.
func (n *linkedNode) failLocked() {
	n.epoch = &epoch{before: n.epoch, down: make(chan struct{})}
}

// expect records that a link to a peer is being set up. The caller must call the returned function with
// the outcome.
func (t *linkTable) expect(id wire.NodeID) (done func(error)) {
	t.mu.Lock()
	defer t.mu.Unlock()

	n := t.nodeLocked(id)
	n.pending++
	return func(err error) {
		t.mu.Lock()
		n.pending--
		down := t.endEpochLocked(n, err)
		t.pruneLocked(n)
		n.change()
		t.mu.Unlock()
		down()
	}
}

// writeLink writes the peer's queued messages while the link is in use.
func (t *linkTable) writeLink(l *link) {
	defer close(l.writeDone)

	decides := t.self.id().Compare(l.peer.ID) < 0
	if l.opener {
		if err := accept(l.Stream); err != nil {
			l.raw.Reset()
			return
		}
	}

	var batch []byte
	for {
		batch = batch[:0]
		t.mu.Lock()
		n := l.n
		inUse := n.link == l
		if inUse {
			batch = n.take(batch)
		}
		replaced := !inUse && decides
		flushed := l.closing && len(batch) == 0
		done := replaced || flushed || isClosed(l.readDone)
		t.mu.Unlock()

		if len(batch) > 0 {
			if _, err := l.Stream.Write(batch); err != nil {
				l.raw.Reset() // the reader reports the error
				return
			}
			if cap(batch) > 2*maxBatch {
				batch = nil
			}
			continue
		}

		if done {
			break
		}
		select {
		case <-l.wake:
		case <-t.tasks.ctx.Done():
			return
		}
	}

	if err := l.Stream.CloseWrite(); err != nil {
		l.raw.Reset()
		return
	}

	timer := time.NewTimer(drainTimeout)
	defer timer.Stop()
	select {
	case <-l.readDone:
	case <-t.tasks.ctx.Done():
	case <-timer.C:
		l.raw.Reset()
	}
}

// take moves queued messages for the peer to batch, until it has at least maxBatch bytes or the queue is
// empty, and returns batch.
func (n *linkedNode) take(batch []byte) []byte {
	var i int
	for i < len(n.queue) && len(batch) < maxBatch {
		batch = append(batch, n.queue[i]...)
		n.queued -= len(n.queue[i])
		n.queue[i] = nil
		i++
	}
	n.queue = n.queue[i:]
	if len(n.queue) == 0 {
		n.queue = nil
	}
	return batch
}

// send implements [Endpoint.Send].
func (t *linkTable) send(dst wire.NodeID, m wire.Message) error {
	frame := frameOf(m)
	t.mu.Lock()
	defer t.mu.Unlock()

	n, err := t.ensureLinkLocked(dst)
	if err != nil {
		return fmt.Errorf("send to %s: %w", dst.Short(), err)
	}

	if n.queued+len(frame) > maxQueue {
		t.events.reportLimit(wire.LimitReached{Limit: wire.LimitLinkQueue, Max: maxQueue})
		n.queue = nil
		n.queued = 0
		if n.epoch != nil {
			n.epoch.failure = ErrOverflow
		}
		for _, l := range n.links {
			t.tasks.spawn(l.raw.Reset)
		}
		return fmt.Errorf("send to %s: %w", dst.Short(), ErrOverflow)
	}

	n.queue = append(n.queue, frame)
	n.queued += len(frame)
	if n.link != nil {
		n.link.wakeWriter()
	}
	return nil
}

// hangUp resets the links to a node that go through hubs.
func (t *linkTable) hangUp(id wire.NodeID) {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.nodes[id]
	if n == nil {
		return
	}
	for _, l := range n.links {
		if !l.peer.Direct {
			t.tasks.spawn(l.raw.Reset)
		}
	}
}

// frameOf returns a message encoded as a frame.
func frameOf(m wire.Message) []byte {
	var b bytes.Buffer
	_ = wire.WriteFrame(&b, m) // writing to a buffer cannot fail
	return b.Bytes()
}

// ensureLinkLocked returns the state of a node, and starts opening a link to it if there is none.
func (t *linkTable) ensureLinkLocked(dst wire.NodeID) (*linkedNode, error) {
	self, _ := t.self.get()
	switch {
	case t.closed:
		return nil, ErrClosed
	case self == nil:
		return nil, ErrNotAdmitted
	case dst == self.ID:
		return nil, errors.New("the destination is this node")
	}

	if n := t.nodes[dst]; n != nil && n.linkedOrLinking() {
		return n, nil
	}
	if _, ok := t.router.find(dst, wire.StreamLink); !ok {
		return nil, ErrNoRoute
	}

	n := t.nodeLocked(dst)
	n.dialling = true
	t.tasks.spawn(func() { t.dial(n) })
	return n, nil
}

// dial opens a link to a node for its queued messages, and reports a failure with a [LinkDown].
func (t *linkTable) dial(n *linkedNode) {
	err := t.open(t.tasks.ctx, n.id)

	t.mu.Lock()
	n.dialling = false
	n.change()
	if err == nil || len(n.links) > 0 || n.pending > 0 {
		if len(n.queue) == 0 {
			t.pruneLocked(n) // the new link may have ended already
		}
		t.mu.Unlock()
		return
	}

	if n.epoch == nil || n.epoch.ended {
		n.failLocked()
	}

	down := t.endEpochLocked(n, err)
	t.mu.Unlock()
	down()
}

// await implements [Endpoint.Link].
func (t *linkTable) await(ctx context.Context, dst wire.NodeID) error {
	t.mu.Lock()
	n, err := t.ensureLinkLocked(dst)
	for err == nil && n.link == nil {
		changed := n.changed
		t.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("link to %s: %w", dst.Short(), ctx.Err())
		case <-t.tasks.ctx.Done():
			return fmt.Errorf("link to %s: %w", dst.Short(), ErrClosed)
		}
		t.mu.Lock()
		if !n.linkedOrLinking() {
			err = ErrRefused
			if n.epoch != nil && n.epoch.failure != nil {
				err = n.epoch.failure
			}
		}
	}
	t.mu.Unlock()

	if err != nil {
		return fmt.Errorf("link to %s: %w", dst.Short(), err)
	}
	return nil
}

// peers returns the nodes to which there is a link, sorted by ID.
func (t *linkTable) peers() []Peer {
	t.mu.Lock()
	defer t.mu.Unlock()
	var peers []Peer
	for _, n := range t.nodes {
		if n.link != nil {
			peers = append(peers, n.link.peer)
		}
	}
	sort.Slice(peers, func(i, j int) bool { return peers[i].ID.Compare(peers[j].ID) < 0 })
	return peers
}

// open opens a link to a node over the current route, and starts using it.
func (t *linkTable) open(ctx context.Context, id wire.NodeID) error {
	s, err := t.streams.openTo(ctx, id, wire.StreamLink)
	if err != nil {
		return err
	}
	if err := s.confirmed(); err != nil {
		s.raw.Reset()
		return err
	}
	return t.attach(s, true)
}

// isRelayed reports whether the link to a node goes through hubs.
func (t *linkTable) isRelayed(id wire.NodeID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.nodes[id]
	return n != nil && n.link != nil && !n.link.peer.Direct
}

// isDirect reports whether the link in use to a node is a direct one.
func (t *linkTable) isDirect(id wire.NodeID) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	n := t.nodes[id]
	return n != nil && n.link != nil && n.link.peer.Direct
}

// noteVanished records that the host of a node has ended a connection. A direct link that ends soon afterwards
// reports [ErrVanished].
func (t *linkTable) noteVanished(id wire.NodeID, now time.Time) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if n := t.nodes[id]; n != nil {
		n.vanishedAt = now
	}
}

// interruptTransit ends the links that belong to a [transit].
func (t *linkTable) interruptTransit() {
	t.mu.Lock()
	defer t.mu.Unlock()

	for _, n := range t.nodes {
		for _, l := range n.links {
			if l.inTransit {
				_ = l.raw.SetReadDeadline(time.Now()) // a reset could block on the stalled connection
			}
		}
	}
}

// close refuses new links and messages. It waits up to closeTimeout until the queued messages are written and
// the links are closed gracefully.
func (t *linkTable) close() {
	t.mu.Lock()
	t.closed = true
	var writers []chan struct{}
	for _, n := range t.nodes {
		for _, l := range n.links {
			writers = append(writers, l.writeDone)
		}
		n.closeLinks()
	}

	t.mu.Unlock()

	timer := time.NewTimer(closeTimeout)
	defer timer.Stop()
	for _, wrote := range writers {
		select {
		case <-wrote:
		case <-timer.C:
			return
		}
	}
}

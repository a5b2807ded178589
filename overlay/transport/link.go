package transport

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/liveness"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

const (
	maxQueue     = 1 << 20          // bytes queued for one peer
	maxBatch     = 32 << 10         // bytes written at once
	drainTimeout = 30 * time.Second // how long to wait for the peer to close its side of a control stream that is no longer in use
)

// A node is an endpoint's state for one peer. It exists while there is a connection, a link or a queued
// message. It is guarded by the endpoint's mutex.
type node struct {
	id       wire.NodeID
	carriers []*carrier
	next     int // round-robin counter that selects the connection for the next bulk stream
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
	n         *node
	epoch     *epoch
	first     bool          // this is the first control stream to the peer, so its reader emits the [LinkUp] event
	opener    bool          // this node opened the control stream
	wake      chan struct{} // wakes the goroutine that writes queued messages to the peer
	writeDone chan struct{} // closed when the writer is done
	closing   bool          // write the queued messages, then close gracefully
	readDone  chan struct{} // closed when the reader is done
}

func (e *Endpoint) nodeLocked(id wire.NodeID) *node {
	n := e.nodes[id]
	if n == nil {
		n = &node{id: id, changed: make(chan struct{})}
		e.nodes[id] = n
	}
	return n
}

// pruneLocked forgets the peer n if there is no connection or control stream to it, and none is being
// opened.
func (e *Endpoint) pruneLocked(n *node) {
	if len(n.carriers) == 0 && len(n.links) == 0 && n.pending == 0 && !n.dialling && (n.epoch == nil || isClosed(n.epoch.down)) {
		delete(e.nodes, n.id)
	}
}

func isClosed(c chan struct{}) bool {
	select {
	case <-c:
		return true
	default:
		return false
	}
}

// carrier picks a multiplexed connection to the node, skipping closed ones. For bulk streams it uses the
// connections reserved for bulk data in turn.
func (n *node) carrier(bulk bool) *carrier {
	if bulk {
		for range n.carriers {
			n.next++
			if c := n.carriers[n.next%len(n.carriers)]; c.bulk && !c.mux.Session.IsClosed() {
				return c
			}
		}
	}
	// Prefer the newest connection, because an older one may have failed unnoticed.
	for _, c := range slices.Backward(n.carriers) {
		if !c.bulk && !c.mux.Session.IsClosed() {
			return c
		}
	}
	for _, c := range n.carriers {
		if !c.mux.Session.IsClosed() {
			return c
		}
	}
	return nil
}

func (n *node) change() {
	close(n.changed)
	n.changed = make(chan struct{})
}

// use selects the control stream to which messages for the peer are written.
func (n *node) use(l *link) {
	n.link = l
	n.change()
	for _, any := range n.links {
		any.wakeWriter()
	}
}

func (n *node) closeLinks() {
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
func (e *Endpoint) attach(s *Stream, opener bool) error {
	err := e.attachLink(s, opener)
	if err != nil {
		s.raw.Reset() // Reset may block on the connection, so it must run without the lock
	}
	return err
}

func (e *Endpoint) attachLink(s *Stream, opener bool) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.closed {
		return ErrClosed
	}
	n := e.nodeLocked(s.peer.ID)
	if len(n.links) >= maxLinks {
		e.reportLimitLocked(wire.LimitReached{Limit: wire.LimitConnections, Max: maxLinks})
		e.pruneLocked(n)
		return fmt.Errorf("%w: too many links to one node (limit %d)", ErrRefused, maxLinks)
	}
	l := &link{Stream: s, n: n, opener: opener, wake: make(chan struct{}, 1), writeDone: make(chan struct{}), readDone: make(chan struct{})}
	if n.epoch == nil || n.epoch.ended {
		n.epoch = &epoch{before: n.epoch, up: make(chan struct{}), down: make(chan struct{})}
		l.first = true
	}
	l.epoch = n.epoch
	n.links = append(n.links, l)
	if n.link == nil || l.peer.Direct || !n.link.peer.Direct {
		n.use(l)
	}
	e.wg.Go(func() { e.readLink(l) })
	e.wg.Go(func() { e.writeLink(l) })
	return nil
}

// readLink turns frames into events until the link ends.
func (e *Endpoint) readLink(l *link) {
	ep := l.epoch
	if l.first {
		if ep.before != nil {
			e.await(ep.before.down)
			ep.before = nil
		}
		e.emit(LinkUp{l.peer})
		close(ep.up)
	}
	e.await(ep.up)
	var err error
	for {
		var m wire.Message
		if m, err = wire.ReadFrame(l.conn, 0); err != nil {
			break
		}
		e.emit(Received{l.peer.ID, m})
	}
	if err == io.EOF {
		err = nil // graceful close
	} else if errors.Is(err, wire.ErrInvalid) {
		e.once.warn("link closed after an invalid message", l.Stream, err)
		l.raw.Reset()
	}
	e.endLink(l, err)
}

func (e *Endpoint) await(c chan struct{}) {
	select {
	case <-c:
	case <-e.ctx.Done():
	}
}

// endLink removes a link whose reader has stopped.
func (e *Endpoint) endLink(l *link, err error) {
	e.mu.Lock()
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
	down := e.endEpochLocked(n, err)
	e.mu.Unlock()
	l.wakeWriter()
	if err != nil {
		l.Stream.Reset()
		down()
		return
	}
	down()
	// The writer may have taken messages from the queue, and the peer still reads them.
	timer := time.AfterFunc(drainTimeout, l.raw.Reset)
	defer timer.Stop()
	e.await(l.writeDone)
	_ = l.Stream.Close()
}

// endEpochLocked ends the period in which messages can be sent to the peer n, if no control stream to it
// exists or is being set up. It returns a function that emits the [LinkDown] event, which the caller must
// call without the lock. If messages were queued for a stream that failed to open, a LinkDown is emitted
// without a preceding [LinkUp].
func (e *Endpoint) endEpochLocked(n *node, err error) (down func()) {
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
	n.queue, n.queued = nil, 0
	if ep.failure != nil {
		err = ep.failure
	}
	ep.failure = err
	n.change()
	return func() {
		if ep.up == nil && ep.before != nil {
			e.await(ep.before.down)
		}
		if err != nil {
			err = fmt.Errorf("link to %s: %w", n.id.Short(), err)
		}
		e.emit(LinkDown{n.id, err})
		e.mu.Lock()
		defer e.mu.Unlock()
		close(ep.down)
		ep.before = nil
		e.pruneLocked(n)
	}
}

// failLocked prepares a [LinkDown] event without a preceding [LinkUp], to report that a control stream to
// the peer could not be opened.
func (n *node) failLocked() {
	n.epoch = &epoch{before: n.epoch, down: make(chan struct{})}
}

// expect records that a link to a peer is being set up. The caller must call the returned function with
// the outcome.
func (e *Endpoint) expect(id wire.NodeID) (done func(error)) {
	e.mu.Lock()
	defer e.mu.Unlock()
	n := e.nodeLocked(id)
	n.pending++
	return func(err error) {
		e.mu.Lock()
		n.pending--
		down := e.endEpochLocked(n, err)
		e.pruneLocked(n)
		n.change()
		e.mu.Unlock()
		down()
	}
}

// writeLink writes the peer's queued messages while the link is in use.
func (e *Endpoint) writeLink(l *link) {
	defer close(l.writeDone)
	self := e.ID()
	decides := self.Compare(l.peer.ID) < 0
	if l.opener {
		if err := accept(l.Stream); err != nil {
			l.raw.Reset()
			return
		}
	}
	var batch []byte
	for {
		batch = batch[:0]
		e.mu.Lock()
		n := l.n
		inUse := n.link == l
		if inUse {
			batch = n.take(batch)
		}
		done := !inUse && decides || l.closing && len(batch) == 0 || isClosed(l.readDone)
		e.mu.Unlock()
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
		case <-e.ctx.Done():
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
	case <-e.ctx.Done():
	case <-timer.C:
		l.raw.Reset()
	}
}

// take moves queued messages for the peer to batch, until it has at least maxBatch bytes or the queue is
// empty, and returns batch.
func (n *node) take(batch []byte) []byte {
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

// Send queues a message for a node and returns at once. If there is no link, it opens one in the
// background. Messages to one node arrive in order while the link is up. After a [LinkDown], some may have
// been lost.
//
// The error matches [ErrNoRoute] if there is no route. If more than 1 MiB is queued, Send closes the link
// and the error matches [ErrOverflow].
func (e *Endpoint) Send(dst wire.NodeID, m wire.Message) error {
	frame := frameOf(m)
	e.mu.Lock()
	defer e.mu.Unlock()
	n, err := e.ensureLinkLocked(dst)
	if err != nil {
		return fmt.Errorf("send to %s: %w", dst.Short(), err)
	}
	if n.queued+len(frame) > maxQueue {
		e.reportLimitLocked(wire.LimitReached{Limit: wire.LimitLinkQueue, Max: maxQueue})
		n.queue, n.queued = nil, 0
		if n.epoch != nil {
			n.epoch.failure = ErrOverflow
		}
		for _, l := range n.links {
			e.wg.Go(l.raw.Reset)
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

// HangUp closes the links to a node that go through hubs. Direct links are not affected. Use it when the
// node has become silent: if a hub's whole machine fails, the endpoint takes up to Config.DeadAfter to
// notice. A [LinkDown] follows, and the next message opens a link over the route that is current then.
func (e *Endpoint) HangUp(id wire.NodeID) {
	e.mu.Lock()
	defer e.mu.Unlock()
	n := e.nodes[id]
	if n == nil {
		return
	}
	for _, l := range n.links {
		if !l.peer.Direct {
			e.wg.Go(l.raw.Reset)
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
func (e *Endpoint) ensureLinkLocked(dst wire.NodeID) (*node, error) {
	switch {
	case e.closed:
		return nil, ErrClosed
	case e.identity == nil:
		return nil, ErrNotAdmitted
	case dst == e.identity.ID:
		return nil, errors.New("the destination is this node")
	}
	if n := e.nodes[dst]; n != nil && (n.link != nil || n.dialling || n.pending > 0) {
		return n, nil
	}
	if _, ok := e.findLocked(dst, wire.StreamLink); !ok {
		return nil, ErrNoRoute
	}
	n := e.nodeLocked(dst)
	n.dialling = true
	e.wg.Go(func() { e.dial(n) })
	return n, nil
}

// dial opens a link to a node.
func (e *Endpoint) dial(n *node) {
	s, err := e.openTo(e.ctx, n.id, wire.StreamLink)
	if err == nil {
		if err = s.confirmed(); err != nil {
			s.raw.Reset()
		} else {
			err = e.attach(s, true)
		}
	}
	e.mu.Lock()
	n.dialling = false
	n.change()
	if err == nil || len(n.links) > 0 || n.pending > 0 {
		e.mu.Unlock()
		return
	}
	if n.epoch == nil || n.epoch.ended {
		n.failLocked()
	}
	down := e.endEpochLocked(n, err)
	e.mu.Unlock()
	down()
}

// Link waits until there is a link to a node, and opens one if necessary. The error matches [ErrNoRoute]
// if there is no route.
func (e *Endpoint) Link(ctx context.Context, dst wire.NodeID) error {
	e.mu.Lock()
	n, err := e.ensureLinkLocked(dst)
	for err == nil && n.link == nil {
		changed := n.changed
		e.mu.Unlock()
		select {
		case <-changed:
		case <-ctx.Done():
			return fmt.Errorf("link to %s: %w", dst.Short(), ctx.Err())
		case <-e.ctx.Done():
			return fmt.Errorf("link to %s: %w", dst.Short(), ErrClosed)
		}
		e.mu.Lock()
		if n.link == nil && !n.dialling && n.pending == 0 {
			err = ErrRefused
			if n.epoch != nil && n.epoch.failure != nil {
				err = n.epoch.failure
			}
		}
	}
	e.mu.Unlock()
	if err != nil {
		return fmt.Errorf("link to %s: %w", dst.Short(), err)
	}
	return nil
}

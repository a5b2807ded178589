package transport

import (
	"cmp"
	"context"
	"crypto/rand"
	"fmt"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport/mux"
	"github.com/zorilla-grid/zorilla/overlay/transport/throttle"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A streamMaker opens and accepts streams on carriers. It authenticates their ends, and gives each kind of
// stream its framing. It is safe for concurrent use.
type streamMaker struct {
	tasks    *taskGroup
	once     *onceLog
	self     *credentials
	expelled *expulsions
	router   *router
	flows    *flowTable
	throttle *throttle.Throttle // may be nil
}

// openTo opens a stream of any kind to a node, over the current route.
func (m *streamMaker) openTo(ctx context.Context, dst wire.NodeID, kind wire.StreamKind) (*Stream, error) {
	id, _ := m.self.get()
	if id == nil {
		return nil, ErrNotAdmitted
	}
	w, ok := m.router.find(dst, kind)
	if !ok || dst == id.ID {
		return nil, ErrNoRoute
	}
	ctx, cancel := timing.WithTimeout(ctx, dialTimeout)
	defer cancel()
	return m.open(ctx, w.carrier, id, w.open(dst, id.ID, kind))
}

// open opens a stream on the multiplexed connection c.
func (m *streamMaker) open(ctx context.Context, c *carrier, id *ca.Identity, o *wire.Open) (*Stream, error) {
	st, err := c.mux.OpenStream()
	if err != nil {
		return nil, fmt.Errorf("open a stream: %w", err)
	}

	s, err := m.openOn(ctx, c, st, id, o)
	if err != nil {
		st.Reset()
		if cause := context.Cause(ctx); cause != nil {
			err = fmt.Errorf("%w (%w)", cause, err)
		}
		return nil, err
	}
	return s, nil
}

func (m *streamMaker) openOn(ctx context.Context, c *carrier, st *mux.Stream, id *ca.Identity, o *wire.Open) (*Stream, error) {
	dst := o.Dst
	if isBulk(o.Stream) {
		o.Flow = make([]byte, wire.FlowSize)
		rand.Read(o.Flow)
	}

	stop := context.AfterFunc(ctx, st.Reset)
	defer stop()
	offered, err := beginOffer(st, o)
	if err != nil {
		return nil, err
	}

	ch, err := c.authenticate(ctx, offered, o, id, true)
	if err := cmp.Or(offered.answer(), err); err != nil { // a refusal also makes the handshake fail
		return nil, err
	}
	ch.pipe = st
	if !dst.IsZero() && ch.peer.ID != dst {
		return nil, fmt.Errorf("%w: node %s answered instead of node %s", ca.ErrUntrusted, ch.peer.ID.Short(), dst.Short())
	}

	s, err := m.newStream(c, ch, o, id, true)
	if err != nil {
		return nil, err
	}
	if !stop() {
		return nil, ctx.Err()
	}
	return s, nil
}

// acceptOn accepts a stream and authenticates its two ends.
func (m *streamMaker) acceptOn(c *carrier, p pipe, o *wire.Open, id *ca.Identity) (*Stream, error) {
	ch, err := m.acceptPipe(c, p, o, id)
	if err != nil {
		return nil, err
	}
	_ = p.SetDeadline(time.Time{})
	return m.newStream(c, ch, o, id, false)
}

// acceptPipe accepts a pipe and authenticates its two ends. It leaves a deadline set on the pipe.
func (m *streamMaker) acceptPipe(c *carrier, p pipe, o *wire.Open, id *ca.Identity) (channel, error) {
	if err := accept(p); err != nil {
		return channel{}, fmt.Errorf("accept a stream: %w", err)
	}
	_ = p.SetDeadline(time.Now().Add(dialTimeout)) // the handshake needs a round trip through all hubs
	ctx, cancel := timing.WithTimeout(m.tasks.ctx, dialTimeout)
	defer cancel()
	return c.authenticate(ctx, p, o, id, false)
}

// newStream wraps an authenticated byte stream in a [Stream].
func (m *streamMaker) newStream(c *carrier, ch channel, o *wire.Open, id *ca.Identity, opener bool) (*Stream, error) {
	if wire.IsGuest(ch.peer.Site) && m.expelled.has(ch.peer) {
		return nil, errExpelled
	}

	s := &Stream{
		raw:       ch.pipe,
		peer:      ch.peer,
		self:      id.ID,
		site:      id.Site,
		kind:      o.Stream,
		gone:      make(chan struct{}),
		inTransit: isTransit(o.Stream, c.currentPeer(), ch.peer.ID),
		spawn:     m.tasks.spawn,
		log:       m.once,
	}

	switch {
	case isBulk(o.Stream):
		f, err := m.flows.start(ch, o, id, opener)
		if err != nil {
			return nil, err
		}
		s.raw = f
		s.conn = f
		s.limit = m.throttle
	case ch.tls != nil:
		s.conn = tlsStream{ch.tls}
	default:
		s.conn = newPlainConn(ch.pipe)
	}

	return s, nil
}

// confirmed waits for the acceptor to confirm, inside the secured stream, that it trusts this end too. In
// TLS 1.3 the client finishes its handshake before the server has seen its certificate.
func (s *Stream) confirmed() error {
	timer := time.AfterFunc(dialTimeout, s.raw.Reset)
	defer timer.Stop()
	return readAccepted(s.conn)
}

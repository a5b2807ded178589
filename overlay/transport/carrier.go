package transport

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"net/netip"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport/mux"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// authTimeout is how long a multiplexed connection may exist before its peer has authenticated.
const authTimeout = 30 * time.Second

// Reasons why an incoming stream is refused.
var (
	errFirstFrame      = errors.New("cannot read the first frame of a stream")
	errUnauthenticated = errors.New("the connection is not authenticated")
	errNoHandler       = errors.New("the node does not serve streams of kind")
)

// A carrier is one multiplexed connection to another process.
type carrier struct {
	e             *Endpoint
	kind          CarrierKind
	conn          net.Conn
	metered       *meteredConn // conn as the multiplexer uses it
	mux           *mux.Mux
	authenticated chan struct{} // closed when the peer has authenticated
	gone          chan struct{} // closed when the connection has ended

	// Guarded by the endpoint's mutex.
	peer        Peer
	bulk        bool
	punched     bool           // the connection was made by NAT hole punching that this node started
	acceptor    netip.AddrPort // address of the listener that this end dialled
	rtt         time.Duration  // smoothed round-trip time to the peer; zero before it is measured
	lanes       map[*lane]struct{}
	laneRetryAt time.Time                                         // no separate data connection is requested before this time
	dial        func(context.Context) (io.ReadWriteCloser, error) // opens a further connection; nil if only the peer can

	once   sync.Once
	reason error
	setups chan struct{}
}

// startCarrier starts multiplexing a connection and accepting streams. The peer is nil if it has not been
// authenticated yet.
func (e *Endpoint) startCarrier(conn net.Conn, kind CarrierKind, client bool, window uint32, peer *Peer) (*carrier, error) {
	metered := &meteredConn{Conn: conn}
	m, err := mux.New(metered, client, window)
	if err != nil {
		return nil, err
	}
	c := &carrier{e: e, kind: kind, conn: conn, metered: metered, mux: m, authenticated: make(chan struct{}), gone: make(chan struct{}),
		setups: make(chan struct{}, maxSetups)}
	e.mu.Lock()
	if e.closed {
		e.mu.Unlock()
		m.Close()
		return nil, ErrClosed
	}
	e.carriers[c] = struct{}{}
	e.wg.Go(c.watch)
	e.mu.Unlock()
	if peer != nil {
		if err := e.setPeer(c, *peer, false); err != nil {
			c.close(err)
			return nil, err
		}
	}
	if !e.spawn(c.acceptLoop) { // start accepting only after setPeer, or the first streams would count as unauthenticated
		c.close(ErrClosed)
		return nil, ErrClosed
	}
	return c, nil
}

// close ends the multiplexed connection and all streams on it. It does not wait.
func (c *carrier) close(reason error) {
	c.once.Do(func() {
		c.reason = reason
		// Use a goroutine because yamux waits for its own goroutines, and the caller may be one of them.
		go func() {
			_ = c.mux.Close()
			c.endLanes()
			c.e.removeCarrier(c)
			close(c.gone)
		}()
	})
}

// cause returns why the connection has ended. It is valid after the channel c.gone is closed.
func (c *carrier) cause() error { return c.reason }

// currentPeer returns the node at the other end of the connection, or the zero Peer if it has not been
// authenticated yet.
func (c *carrier) currentPeer() Peer {
	c.e.mu.Lock()
	defer c.e.mu.Unlock()
	return c.peer
}

// setPeer records the authenticated peer of the connection c. A connection's peer never changes.
func (e *Endpoint) setPeer(c *carrier, p Peer, bulk bool) error {
	p.Direct = true
	if c.kind == Local {
		p.Path = wire.PathLocal
		if made, ok := c.conn.(*pathConn); ok {
			p.Path = made.path
		}
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	switch {
	case e.identity != nil && p.ID == e.identity.ID:
		return errors.New("the node has connected to itself")
	case e.isExpelledLocked(p):
		return errExpelled
	case !c.peer.ID.IsZero() && c.peer.ID != p.ID:
		return fmt.Errorf("%w: the connection of node %s was used by node %s", ca.ErrUntrusted, c.peer.ID.Short(), p.ID.Short())
	}
	select {
	case <-c.mux.Session.CloseChan():
		return mux.ErrCarrierClosed
	default:
	}
	c.bulk = c.bulk || bulk
	if !c.peer.ID.IsZero() {
		return nil
	}
	n := e.nodeLocked(p.ID)
	if len(n.carriers) >= maxCarriers {
		e.reportLimitLocked(wire.LimitReached{Limit: wire.LimitConnections, Max: maxCarriers})
		return fmt.Errorf("%w: too many connections to one node (limit %d)", ErrRefused, maxCarriers)
	}
	c.peer = p
	if m := e.metersLocked(p.ID); m != nil {
		m.path = p.Path
		c.metered.meter.Store(&m.direct)
	}
	n.carriers = append(n.carriers, c)
	close(c.authenticated)
	return nil
}

// removeCarrier removes a multiplexed connection that has ended from the endpoint.
func (e *Endpoint) removeCarrier(c *carrier) {
	e.mu.Lock()
	defer e.mu.Unlock()
	delete(e.carriers, c)
	if n := e.nodes[c.peer.ID]; n != nil {
		for i, other := range n.carriers {
			if other == c {
				n.carriers = append(n.carriers[:i:i], n.carriers[i+1:]...)
				break
			}
		}
		e.pruneLocked(n)
	}
}

// watch keeps the connection alive with pings. It closes the connection if nothing arrives for too long,
// or if the peer does not authenticate in time.
func (c *carrier) watch() {
	var pings sync.WaitGroup
	defer pings.Wait()
	tick := time.NewTimer(c.e.untilCheck(c.e.config.Keepalive))
	defer tick.Stop()
	late := time.NewTimer(authTimeout)
	defer late.Stop()
	authenticated := c.authenticated
	asked := make(chan struct{}, 1)
	ask := func() {
		select {
		case asked <- struct{}{}:
			pings.Go(func() { c.ping(); <-asked })
		default: // the previous ping is still unanswered
		}
	}
	for {
		select {
		case <-c.mux.Session.CloseChan():
			c.close(mux.ErrCarrierClosed)
			return
		case <-authenticated:
			late.Stop()
			authenticated = nil
			ask()
		case <-late.C:
			c.e.once.warn("unauthenticated connection closed", c.conn, errors.New("the peer did not authenticate in time"))
			c.close(errors.New("the peer did not authenticate in time"))
		case <-tick.C:
			keepalive, deadAfter := c.timeouts()
			tick.Reset(c.e.untilCheck(keepalive))
			switch silence := c.mux.Pipe.Silence(); {
			case silence >= deadAfter:
				c.close(fmt.Errorf("%w for %v", ErrSilent, silence.Round(time.Second)))
			case silence >= keepalive:
				ask()
			}
		}
	}
}

// ping checks that the peer is alive and measures the round-trip time.
func (c *carrier) ping() {
	if rtt, err := c.mux.Ping(); err == nil {
		c.recordRTT(rtt)
	}
}

// acceptLoop serves the streams that the peer opens.
func (c *carrier) acceptLoop() {
	var wg sync.WaitGroup
	defer wg.Wait()
	for {
		select {
		case c.setups <- struct{}{}:
		case <-c.mux.Session.CloseChan():
			return
		}
		st, err := c.mux.AcceptStream()
		if err != nil {
			c.close(err)
			return
		}
		wg.Go(func() {
			if err := c.serve(st); err != nil {
				c.e.once.warn("stream refused", c.conn, err)
			}
		})
	}
}

// open opens a stream on the multiplexed connection c.
func (c *carrier) open(ctx context.Context, id *ca.Identity, o *wire.Open) (*Stream, error) {
	st, err := c.mux.OpenStream()
	if err != nil {
		return nil, fmt.Errorf("open a stream: %w", err)
	}
	s, err := c.openOn(ctx, st, id, o)
	if err != nil {
		st.Reset()
		if cause := context.Cause(ctx); cause != nil {
			err = fmt.Errorf("%w (%w)", cause, err)
		}
		return nil, err
	}
	return s, nil
}

func (c *carrier) openOn(ctx context.Context, st *mux.Stream, id *ca.Identity, o *wire.Open) (*Stream, error) {
	dst := o.Dst
	if isBulk(o.Stream) {
		o.Flow = make([]byte, wire.FlowSize)
		rand.Read(o.Flow)
	}
	stop := context.AfterFunc(ctx, st.Reset)
	defer stop()
	if err := offerStream(st, o); err != nil {
		return nil, err
	}
	ch, err := c.authenticate(ctx, st, o, id, true)
	if err != nil {
		return nil, err
	}
	if !dst.IsZero() && ch.peer.ID != dst {
		return nil, fmt.Errorf("%w: node %s answered instead of node %s", ca.ErrUntrusted, ch.peer.ID.Short(), dst.Short())
	}
	s, err := c.newStream(ch, o, id, true)
	if err != nil {
		return nil, err
	}
	if !stop() {
		return nil, ctx.Err()
	}
	return s, nil
}

// authenticate authenticates the two ends of a stream that runs on p. If they are the two ends of the
// multiplexed connection c, and c's protection covers p, nothing more is needed. Otherwise it runs TLS on
// p. If p is a separate data connection, it is covered when c is local (a Unix socket or SSH), but not by
// the TLS of a TCP connection.
func (c *carrier) authenticate(ctx context.Context, p pipe, o *wire.Open, id *ca.Identity, client bool) (channel, error) {
	_, isLane := p.(*lane)
	peer := c.currentPeer()
	direct := !peer.ID.IsZero() && o.Src == peer.ID
	if client {
		direct = o.Dst.IsZero() || o.Dst == peer.ID
	}
	if direct && isLane == (c.kind == Local) && !peer.ID.IsZero() {
		return channel{pipe: p, peer: peer}, nil
	}
	begin := time.Now()
	conn, other, err := secure(ctx, id, p, o.Stream, client)
	if err != nil {
		return channel{}, err
	}
	other.Direct, other.Path = other.ID == peer.ID, wire.PathRouted
	metered := &meteredTLS{Conn: conn}
	if other.Direct {
		other.Path = peer.Path
	} else if !peer.ID.IsZero() { // a stream that authenticates c itself is not relayed
		metered.meter = c.e.relayedMeter(other.ID)
	}
	return channel{pipe: p, tls: metered, peer: other, rtt: time.Since(begin)}, nil
}

// newStream wraps an authenticated byte stream in a [Stream].
func (c *carrier) newStream(ch channel, o *wire.Open, id *ca.Identity, opener bool) (*Stream, error) {
	if c.e.isExpelled(ch.peer) {
		return nil, errExpelled
	}
	s := &Stream{raw: ch.pipe, peer: ch.peer, self: id.ID, site: id.Site, kind: o.Stream, spawn: c.e.spawn, log: c.e.once, gone: make(chan struct{})}
	s.inTransit = isTransit(o.Stream, c.currentPeer(), ch.peer.ID)
	switch {
	case isBulk(o.Stream):
		f, err := c.e.newFlow(ch, o, id, opener)
		if err != nil {
			return nil, err
		}
		s.raw, s.conn, s.limit = f, f, c.e.throttle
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

// serve handles one stream that the other end has opened.
func (c *carrier) serve(st *mux.Stream) (err error) {
	var once sync.Once
	release := func() { once.Do(func() { <-c.setups }) }
	defer release()
	_ = st.SetDeadline(time.Now().Add(openTimeout))
	o, err := wire.ReadAs[*wire.Open](st, maxOpen)
	if err != nil {
		st.Reset()
		if c.mux.Session.IsClosed() {
			return nil
		}
		return fmt.Errorf("%w: %w", errFirstFrame, err)
	}
	st.Bulk = isBulk(o.Stream)
	id, signer := c.e.self()
	if id == nil && o.Stream != wire.StreamAdmit {
		id, signer = c.e.afterAdmission()
	}
	local := o.Dst.IsZero() || (id != nil && o.Dst == id.ID)

	switch {
	case c.e.config.NoRelay && (!local || o.Stream == wire.StreamJoin):
		refuse(st, errNoRelay)
		return nil
	case local && o.Stream == wire.StreamJoin:
		return c.serveJoin(st, o, signer)
	case local && o.Stream == wire.StreamAdmit:
		return c.serveAdmission(st)
	case id == nil:
		refuse(st, ErrNotAdmitted)
		return nil
	case local && (o.Stream == wire.StreamLink || o.Stream == wire.StreamBulk):
		return c.serveLink(st, o, id)
	}

	// All other kinds of stream need an authenticated connection. Wait for that, because the control
	// stream that authenticates the peer may still be in its handshake.
	timer := time.NewTimer(openTimeout)
	defer timer.Stop()
	select {
	case <-c.authenticated:
	case <-timer.C:
		refuse(st, errUnauthenticated)
		return fmt.Errorf("%w: %w", ErrRefused, errUnauthenticated)
	case <-c.mux.Session.CloseChan():
		st.Reset()
		return nil
	}
	releaseQuota, full := c.e.quotas.take(c.currentPeer(), o)
	if full != nil {
		c.e.reportLimit(*full)
		tooMany := fmt.Errorf("too many open streams (limit %d)", full.Max)
		refuse(st, tooMany)
		return fmt.Errorf("%w: %w", ErrRefused, tooMany)
	}
	defer releaseQuota()

	var p pipe = st
	if len(o.Ticket) > 0 {
		l, err := c.acceptLane(st, o)
		if err != nil {
			refuse(st, err)
			return nil
		}
		_ = st.Close()
		p = l
	}
	switch {
	case !local:
		release()
		if err := c.e.relay(c.e.ctx, c, p, o); err != nil {
			refuse(p, err)
		}
		return nil // an unreachable destination is routine and is not logged
	case o.Stream == wire.StreamStripe:
		if err := c.serveStripe(p, o, id, release); err != nil {
			p.Reset()
			return fmt.Errorf("accept an additional data connection for a stream: %w", err)
		}
		return nil
	}
	return c.serveStream(p, o, id, release)
}

// serveStream runs the handler of a stream to this node.
func (c *carrier) serveStream(p pipe, o *wire.Open, id *ca.Identity, release func()) error {
	handler := c.e.config.Handlers[o.Stream]
	if handler == nil && o.Stream == wire.StreamReach {
		handler = c.e.puncher.serveReach
	}
	if handler == nil {
		refuse(p, fmt.Errorf("%w %d", errNoHandler, o.Stream))
		return nil
	}
	s, err := c.acceptOn(p, o, id)
	if err != nil {
		p.Reset()
		return err
	}
	release()
	if s.peer.mayOpen(o.Stream) {
		handler(c.e.ctx, s)
	} else {
		c.e.once.warn("stream refused", s, fmt.Errorf("a %v may not open streams of kind %d", s.peer.Role, o.Stream))
		s.Reset()
	}
	_ = s.Close()
	<-s.gone
	return nil
}

// acceptOn accepts a stream and authenticates its two ends.
func (c *carrier) acceptOn(p pipe, o *wire.Open, id *ca.Identity) (*Stream, error) {
	ch, err := c.acceptPipe(p, o, id)
	if err != nil {
		return nil, err
	}
	_ = p.SetDeadline(time.Time{})
	return c.newStream(ch, o, id, false)
}

// acceptPipe accepts a pipe and authenticates its two ends. It leaves a deadline set on the pipe.
func (c *carrier) acceptPipe(p pipe, o *wire.Open, id *ca.Identity) (channel, error) {
	if err := accept(p); err != nil {
		return channel{}, fmt.Errorf("accept a stream: %w", err)
	}
	_ = p.SetDeadline(time.Now().Add(dialTimeout)) // the handshake needs a round trip through all hubs
	ctx, cancel := context.WithTimeout(c.e.ctx, dialTimeout)
	defer cancel()
	return c.authenticate(ctx, p, o, id, false)
}

// serveLink accepts a stream for control messages (a link), or the stream that reserves the connection c
// for bulk data. A link without a destination comes from the peer of c, and authenticates that peer.
func (c *carrier) serveLink(st *mux.Stream, o *wire.Open, id *ca.Identity) error {
	s, err := c.acceptOn(st, o, id)
	if err != nil {
		st.Reset()
		return err
	}
	if o.Dst.IsZero() || o.Stream == wire.StreamBulk {
		if err := c.e.setPeer(c, s.peer, o.Stream == wire.StreamBulk); err != nil {
			refuse(s, err)
			return err
		}
		s.peer = c.currentPeer()
	}
	if o.Stream == wire.StreamBulk {
		defer s.Close()
		return accept(s.conn)
	}
	done := c.e.expect(s.peer.ID)
	if err = accept(s.conn); err == nil {
		err = s.confirmed()
	}
	if err != nil {
		st.Reset()
		err = fmt.Errorf("accept a link: %w", err)
	} else {
		err = c.e.attach(s, false)
	}
	done(err)
	return err
}

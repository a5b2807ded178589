package transport

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/gat/backoff"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport/mux"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Serve accepts connections until the listener fails, ctx ends or the endpoint is closed. It then closes
// the listener, and returns an error only if the listener failed. A connection that does not authenticate
// within 5 seconds is closed. See [listenerLimits] for the limits on such connections. Accepted connections
// outlive Serve, but not the endpoint.
func (e *Endpoint) Serve(ctx context.Context, l net.Listener, kind CarrierKind) error {
	defer l.Close()
	defer context.AfterFunc(ctx, func() { l.Close() })()
	defer context.AfterFunc(e.ctx, func() { l.Close() })()
	algorithm := disableListenerPacing(l)
	from := e.siteLimits
	if kind == Public {
		from = e.publicLimits
	}
	for {
		conn, err := l.Accept()
		if err != nil {
			switch {
			case ctx.Err() != nil || e.ctx.Err() != nil:
				return nil
			case isTemporary(err):
				if errors.Is(err, syscall.EMFILE) || errors.Is(err, syscall.ENFILE) {
					e.reportLimit(wire.LimitReached{Limit: wire.LimitOpenFiles})
				}
				if !backoff.Sleep(ctx, 50*time.Millisecond) {
					return nil
				}
				continue
			}
			return fmt.Errorf("accept on %s: %w", l.Addr(), err)
		}
		v := newIncoming(e.ctx, conn)
		if v.move(e.ctx, from.silent) != nil {
			conn.Close()
			continue
		}
		if !e.spawn(func() {
			defer func() { v.leave() }()
			restorePacing(unwrapConn(conn), algorithm)
			if err := e.serveIncoming(v, kind, from); err != nil {
				conn.Close()
				e.once.warn("incoming connection refused", conn, v.explain(err))
			}
		}) {
			v.leave()
			conn.Close()
			return nil
		}
	}
}

// isTemporary reports whether Accept may succeed again, for example after running out of file descriptors,
// or after a connection was aborted before it was accepted.
func isTemporary(err error) bool {
	t, ok := errors.AsType[interface {
		error
		Temporary() bool
	}](err)
	return ok && t.Temporary()
}

// listenerLimits bounds the unauthenticated connections of one kind of listener. Each connection passes
// through up to three pools: one until its TLS hello has arrived, one for the handshake, and one for a
// request to join the session. Silent connections, which are cheap to make, therefore never compete with a
// handshake. The rate limit bounds the processor time that unauthenticated clients can use.
type listenerLimits struct {
	silent, handshakes *connPool
	rate               rateLimit
}

const (
	// evictionRate is how many silent connections a full pool closes per second. The kernel's queue of a
	// listener holds 4,096 connections, so a member waits there for about 2 seconds at most.
	evictionRate = 2000
	// handshakeGrace is how long a connection in a TLS handshake, or one that asks to join the session,
	// cannot be closed to make room for other connections.
	handshakeGrace = 3 * time.Second
)

func newListenerLimits(size int, rate float64) *listenerLimits {
	return &listenerLimits{
		silent:     newConnPool(size, time.Duration(size)*time.Second/evictionRate),
		handshakes: newConnPool(size, handshakeGrace),
		rate:       rateLimit{perSecond: rate, burst: float64(size)},
	}
}

// An incoming is an accepted connection that has not authenticated yet. In each phase of its setup it
// counts against the limit of one [connPool].
type incoming struct {
	conn   net.Conn
	parent context.Context // ends when the endpoint closes
	ctx    context.Context // ends when the connection is closed to make room for others, or completes its current setup phase
	leave  func()          // releases the connection's entry in its current [connPool]
}

func newIncoming(parent context.Context, conn net.Conn) *incoming {
	return &incoming{conn: conn, parent: parent, ctx: parent, leave: func() {}}
}

// move waits for room in the pool of the connection's next setup phase, until ctx ends, and then leaves
// the current pool.
func (v *incoming) move(ctx context.Context, to *connPool) error {
	ctx, cancel := context.WithTimeout(ctx, openTimeout)
	defer cancel()
	inPool, leave, err := to.enter(ctx, v.parent, v.conn)
	if err != nil {
		return err
	}
	v.leave()
	v.ctx, v.leave = inPool, leave
	return nil
}

// explain returns the reason for the eviction if the connection was evicted, and otherwise err.
func (v *incoming) explain(err error) error {
	cause := context.Cause(v.ctx)
	if cause == nil || errors.Is(cause, context.Canceled) {
		return err
	}
	return cause
}

// rateLimit is a token bucket. It is safe for concurrent use.
type rateLimit struct {
	perSecond, burst float64
	mu               sync.Mutex
	tokens           float64
	at               time.Time
}

// take takes a token, and returns how long the caller must wait before using it.
func (r *rateLimit) take(now time.Time) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.at.IsZero() {
		r.tokens = r.burst
	} else {
		r.tokens = min(r.burst, r.tokens+now.Sub(r.at).Seconds()*r.perSecond)
	}
	r.at = now
	r.tokens--
	if r.tokens >= 0 {
		return 0
	}
	return time.Duration(-r.tokens / r.perSecond * float64(time.Second))
}

// refund returns a token that was not used.
func (r *rateLimit) refund() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.tokens++
}

// serveConn serves a connection that did not come from a listener of [Endpoint.Serve].
func (e *Endpoint) serveConn(conn net.Conn, kind CarrierKind) error {
	v := newIncoming(e.ctx, conn)
	defer func() { v.leave() }()
	return e.serveIncoming(v, kind, e.siteLimits)
}

// serveIncoming serves an accepted connection. Depending on its first bytes, it becomes a multiplexed
// connection or a separate data connection, or carries one request, such as a request to join the session.
func (e *Endpoint) serveIncoming(v *incoming, kind CarrierKind, from *listenerLimits) error {
	conn := v.conn
	if kind == Local {
		if err := checkOwner(conn); err != nil {
			return err
		}
		conn, err := e.classifyConn(conn, Local)
		if conn == nil {
			return err
		}
		v.leave()
		_, err = e.startCarrier(conn, Local, false, mux.LocalWindow, nil)
		return err
	}
	origin, raw := conn, unwrapConn(conn)
	conn, err := e.classifyConn(raw, TCP)
	if conn == nil {
		return err
	}
	tuneTCP(raw)
	if first, ok := conn.(*firstConn); ok && first.first[0] == 'G' && e.config.Request != nil {
		defer conn.Close()
		first.protect = v.leave
		return e.config.Request(conn)
	}
	_ = conn.SetDeadline(time.Now().Add(openTimeout))
	conn, protocols, err := peekHello(conn)
	if err != nil {
		return err
	}
	id, signer := e.self()
	if id == nil {
		return ErrNotAdmitted
	}
	if err := v.move(v.ctx, from.handshakes); err != nil {
		return err
	}
	if wait := from.rate.take(time.Now()); wait > 0 && !backoff.Sleep(v.ctx, wait) {
		from.rate.refund()
		return context.Cause(v.ctx)
	}
	_ = conn.SetDeadline(time.Now().Add(openTimeout))
	if slices.Contains(protocols, alpnObserve) {
		return e.puncher.serveObserve(conn, id, kind, v.leave)
	}
	byLauncher := slices.Contains(protocols, ca.LauncherProtocol)
	if byLauncher || slices.Contains(protocols, ca.JoinProtocol) {
		joins := e.launcherJoins
		if !byLauncher {
			joins = e.siteJoins
		}
		if !byLauncher && kind == Public {
			return fmt.Errorf("%w: only the launcher admits nodes on a hub's public address", ca.ErrRefused)
		}
		if err := v.move(v.ctx, joins); err != nil {
			return fmt.Errorf("too many concurrent requests to join the session (limit %d): %w", joins.size, err)
		}
		_ = conn.SetDeadline(time.Time{})
		if signer != nil && (!byLauncher || signer.Launcher()) {
			return e.admit(v.ctx, signer, conn)
		}
		defer conn.Close()
		return e.pipeJoin(v.ctx, conn, wire.NodeID{}, wire.MaxHops, func(error) {})
	}
	start := time.Now()
	tcp := e.newVanishConn(conn)
	c := tls.Server(tcp, carrierConfig(id))
	if err := c.HandshakeContext(e.ctx); err != nil {
		return err
	}
	m, err := id.Verify(c.ConnectionState(), alpnCarrier)
	p := peerOf(m)
	if err == nil {
		err = checkListenerAccess(m, kind)
	}
	if err == nil {
		err = checkPeerPath(origin, &p)
	}
	if err != nil {
		return err
	}
	v.leave()
	_ = conn.SetDeadline(time.Time{})
	tcp.peer.Store(new(p.ID))
	_, err = e.startCarrier(c, TCP, false, mux.WindowFor(time.Since(start)), &p)
	return err
}

// checkListenerAccess rejects members on a public listener unless the launcher itself has admitted them. Otherwise a
// site could insert its own pilots into other sites.
func checkListenerAccess(m ca.Member, kind CarrierKind) error {
	if kind == Public && m.ByHub {
		return fmt.Errorf("%w: a hub of site %s admitted node %s, but a public hub accepts only nodes that the launcher admitted", ca.ErrUntrusted, m.Site, m.ID.Short())
	}
	return nil
}

// dialCarrier secures and starts multiplexing a connection that this end has dialled.
func (e *Endpoint) dialCarrier(ctx context.Context, conn net.Conn, kind CarrierKind, id *ca.Identity) (*carrier, error) {
	if kind == Local {
		return e.startCarrier(conn, Local, true, mux.LocalWindow, nil)
	}
	tuneTCP(unwrapConn(conn))
	start := time.Now()
	tcp := e.newVanishConn(&replayConn{Conn: conn, r: bufio.NewReaderSize(conn, readAhead)})
	c := tls.Client(tcp, carrierConfig(id))
	if err := c.HandshakeContext(ctx); err != nil {
		return nil, err
	}
	m, err := id.Verify(c.ConnectionState(), alpnCarrier)
	p := peerOf(m)
	if err == nil {
		err = checkPeerPath(conn, &p)
	}
	if err != nil {
		return nil, err
	}
	tcp.peer.Store(new(p.ID))
	return e.startCarrier(c, TCP, true, mux.WindowFor(time.Since(start)), &p)
}

// alpnCarrier is the TLS protocol name (ALPN) of a multiplexed connection. A stream's ALPN name includes
// its kind, so that a hub cannot substitute one kind for another.
const alpnCarrier = "zorilla/1"

func alpnStream(k wire.StreamKind) string { return fmt.Sprintf("zorilla-stream-%d/1", k) }

func carrierConfig(id *ca.Identity) *tls.Config {
	config := id.TLSConfig(alpnCarrier)
	config.DynamicRecordSizingDisabled = true
	return config
}

var (
	errPeeked = errors.New("handshake stopped after the TLS hello")
	errNotTLS = errors.New("not a TLS client")
)

// peekHello reads the protocols that a TLS client offers. It returns a connection that replays the bytes
// read so far.
func peekHello(conn net.Conn) (net.Conn, []string, error) {
	var seen bytes.Buffer
	var protocols []string
	err := tls.Server(helloConn{conn, io.TeeReader(io.LimitReader(conn, maxHello), &seen)}, &tls.Config{
		GetConfigForClient: func(hello *tls.ClientHelloInfo) (*tls.Config, error) {
			protocols = slices.Clone(hello.SupportedProtos)
			return nil, errPeeked
		},
	}).Handshake()
	if !errors.Is(err, errPeeked) {
		return nil, nil, fmt.Errorf("%w: %w", errNotTLS, err)
	}
	return &replayConn{Conn: conn, r: bufio.NewReaderSize(io.MultiReader(&seen, conn), readAhead)}, protocols, nil
}

// readAhead is the size of the read buffer below TLS. Without it, crypto/tls makes one system call for
// each record.
const readAhead = 64 << 10

// maxHello bounds a TLS client's first message, in bytes.
const maxHello = 16 << 10

// A helloConn lets a TLS server read, and discards its writes.
type helloConn struct {
	net.Conn
	r io.Reader
}

func (c helloConn) Read(p []byte) (int, error)  { return c.r.Read(p) }
func (c helloConn) Write(p []byte) (int, error) { return len(p), nil }
func (c helloConn) Close() error                { return nil }

// A replayConn is a connection whose reads come from r.
type replayConn struct {
	net.Conn
	r io.Reader
}

func (c *replayConn) Read(p []byte) (int, error) { return c.r.Read(p) }

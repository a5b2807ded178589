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

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/errno"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport/mux"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Limits on connections that have not authenticated.
const (
	maxPending  = 1000 // connections in each phase of their setup; see [listenerLimits]
	acceptRate  = 500  // sustained handshakes per second
	maxPublic   = 64   // maxPending of public listeners
	publicRate  = 50   // acceptRate of public listeners
	publicJoins = 16   // requests to join the session that are forwarded to the launcher at a time
)

// An acceptor serves incoming connections until they have authenticated, and limits their number and rate. It
// is safe for concurrent use.
type acceptor struct {
	tasks     *taskGroup
	events    *eventQueue
	once      *onceLog
	self      *credentials
	tickets   *ticketTable
	connector *connector
	admission *admission
	request   func(net.Conn) error // see Config.Request
	limits    acceptLimits
}

// acceptLimits are the pools of an [acceptor].
type acceptLimits struct {
	site          *listenerLimits // for the session's own listeners
	public        *listenerLimits // for public listeners
	siteJoins     *connPool       // requests to join the session that a hub of the site may serve
	launcherJoins *connPool       // requests to join the session that only the launcher may serve
	observed      chan struct{}   // connections held open to keep other nodes' NAT port mappings alive
}

func newAcceptLimits() acceptLimits {
	return acceptLimits{
		site:          newListenerLimits(maxPending, acceptRate),
		public:        newListenerLimits(maxPublic, publicRate),
		siteJoins:     newConnPool(ca.MaxJoins-publicJoins, handshakeGrace),
		launcherJoins: newConnPool(publicJoins, handshakeGrace),
		observed:      make(chan struct{}, maxObserved),
	}
}

// serve implements [Endpoint.Serve].
func (a *acceptor) serve(ctx context.Context, l net.Listener, kind CarrierKind) error {
	defer l.Close()
	defer context.AfterFunc(ctx, func() { l.Close() })()
	defer context.AfterFunc(a.tasks.ctx, func() { l.Close() })()

	from := a.limits.site
	if kind == Public {
		from = a.limits.public
	}

	for {
		conn, err := l.Accept()
		if err != nil {
			switch {
			case ctx.Err() != nil || a.tasks.ctx.Err() != nil:
				return nil
			case isTemporary(err):
				if errno.Is(err, syscall.EMFILE, syscall.ENFILE) {
					a.events.reportLimit(wire.LimitReached{Limit: wire.LimitOpenFiles})
				}
				if !backoff.Sleep(ctx, 50*time.Millisecond) {
					return nil
				}
				continue
			}
			return fmt.Errorf("accept on %s: %w", l.Addr(), err)
		}

		v := newIncoming(a.tasks.ctx, conn)
		if v.move(a.tasks.ctx, from.silent) != nil {
			conn.Close()
			continue
		}
		if !a.tasks.spawn(func() {
			defer func() { v.leave() }()
			if err := a.serveIncoming(v, kind, from); err != nil {
				conn.Close()
				a.once.warn("incoming connection refused", conn, v.explain(err))
			}
		}) {
			v.leave()
			conn.Close()
			return nil
		}
	}
}

// serveConn serves a connection that did not come from a listener of [acceptor.serve].
func (a *acceptor) serveConn(conn net.Conn, kind CarrierKind) error {
	v := newIncoming(a.tasks.ctx, conn)
	defer func() { v.leave() }()
	return a.serveIncoming(v, kind, a.limits.site)
}

// serveIncoming serves an accepted connection. Depending on its first bytes, it becomes a multiplexed
// connection or a separate data connection, or carries one request, such as a request to join the session.
func (a *acceptor) serveIncoming(v *incoming, kind CarrierKind, from *listenerLimits) error {
	conn := v.conn
	if kind == Local {
		if err := checkOwner(conn); err != nil {
			return err
		}
		conn, err := a.tickets.classifyConn(conn, Local)
		if conn == nil {
			return err
		}
		v.leave()
		_, err = a.connector.start(conn, Local, false, mux.LocalWindow, nil)
		return err
	}

	origin := conn
	raw := unwrapConn(conn)
	conn, err := a.tickets.classifyConn(raw, TCP)
	if conn == nil {
		return err
	}

	tuneTCP(raw)
	first, ok := conn.(*firstConn)
	isHTTP := ok && first.first[0] == 'G'
	if isHTTP && a.request != nil {
		defer conn.Close()
		first.protect = v.leave
		return a.request(conn)
	}

	_ = conn.SetDeadline(time.Now().Add(openTimeout))
	conn, protocols, err := peekHello(conn)
	if err != nil {
		return err
	}

	id, signer := a.self.get()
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
		return a.serveObserve(conn, id, kind, v.leave)
	}

	byLauncher := slices.Contains(protocols, ca.LauncherProtocol)
	if byLauncher || slices.Contains(protocols, ca.JoinProtocol) {
		return a.serveJoin(v, conn, kind, signer, byLauncher)
	}
	return a.connector.secureAccepted(conn, origin, kind, id, v.leave)
}

// serveJoin serves or forwards the request to join the session that v carries. It reads from conn. If
// byLauncher is set, only the launcher may serve the request.
func (a *acceptor) serveJoin(v *incoming, conn net.Conn, kind CarrierKind, signer *ca.Signer, byLauncher bool) error {
	if !byLauncher && kind == Public {
		return fmt.Errorf("%w: only the launcher admits nodes on a hub's public address", ca.ErrRefused)
	}

	joins := a.limits.siteJoins
	if byLauncher {
		joins = a.limits.launcherJoins
	}
	if err := v.move(v.ctx, joins); err != nil {
		return fmt.Errorf("too many concurrent requests to join the session (limit %d): %w", joins.size, err)
	}

	_ = conn.SetDeadline(time.Time{})
	if signer != nil && (!byLauncher || signer.Launcher()) {
		return a.admission.admit(v.ctx, signer, conn)
	}
	defer conn.Close()
	return a.admission.forward(v.ctx, conn, wire.NodeID{}, wire.MaxHops, func(error) {})
}

// serveObserve sends a member of the session the address from which it connects. It then holds the
// connection for as long as NAT hole punching may take, to keep the NAT's port mapping alive. It calls the
// function authenticated once the member has authenticated.
func (a *acceptor) serveObserve(conn net.Conn, id *ca.Identity, kind CarrierKind, authenticated func()) error {
	defer conn.Close()
	defer context.AfterFunc(a.tasks.ctx, func() { conn.Close() })()
	c := tls.Server(conn, id.TLSConfig(alpnObserve))
	if err := c.HandshakeContext(a.tasks.ctx); err != nil {
		return err
	}

	m, err := id.Verify(c.ConnectionState(), alpnObserve)
	if err == nil {
		err = checkListenerAccess(m, kind)
	}
	if err != nil {
		return err
	}

	authenticated()
	seen := endpointOf(conn)
	if !seen.IsValid() || seen.Port() == 0 || seen.Addr().Zone() != "" {
		return errors.New("the client's address is not a valid TCP endpoint")
	}
	if err := wire.WriteFrame(c, &wire.Observed{Endpoint: seen}); err != nil {
		return err
	}

	select {
	case a.limits.observed <- struct{}{}:
		defer func() { <-a.limits.observed }()
	default:
		return nil
	}

	_ = conn.SetDeadline(time.Now().Add(observeHold))
	_, _ = c.Read(make([]byte, 1)) // wait until the other end closes the connection
	return nil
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
func (i *incoming) move(ctx context.Context, to *connPool) error {
	ctx, cancel := timing.WithTimeout(ctx, openTimeout)
	defer cancel()
	inPool, leave, err := to.enter(ctx, i.parent, i.conn)
	if err != nil {
		return err
	}
	i.leave()
	i.ctx = inPool
	i.leave = leave
	return nil
}

// explain returns the reason for the eviction if the connection was evicted, and otherwise err.
func (i *incoming) explain(err error) error {
	cause := context.Cause(i.ctx)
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

// checkListenerAccess rejects members on a public listener unless the launcher itself has admitted them. Otherwise a
// site could insert its own pilots into other sites.
func checkListenerAccess(m ca.Member, kind CarrierKind) error {
	if kind == Public && m.ByHub {
		return fmt.Errorf("%w: a hub of site %s admitted node %s, but a public hub accepts only nodes that the launcher admitted", ca.ErrUntrusted, m.Site, m.ID.Short())
	}
	return nil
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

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
	"time"

	"github.com/zorilla-grid/zorilla/gat/backoff"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport/mux"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Serve accepts connections until the listener fails, ctx ends or the endpoint is closed. It then closes
// the listener, and returns an error only if the listener failed. A connection that does not authenticate
// within 5 seconds is closed. See [callers] for the limits on such connections. Accepted connections
// outlive Serve, but not the endpoint.
func (e *Endpoint) Serve(ctx context.Context, l net.Listener, kind CarrierKind) error {
	defer l.Close()
	defer context.AfterFunc(ctx, func() { l.Close() })()
	defer context.AfterFunc(e.life, func() { l.Close() })()
	usual := unpaceListener(l)
	from := e.callers
	if kind == Public {
		from = e.public
	}
	for {
		conn, err := l.Accept()
		if err != nil {
			switch {
			case ctx.Err() != nil || e.life.Err() != nil:
				return nil
			case isTemporary(err):
				if !backoff.Sleep(ctx, 50*time.Millisecond) {
					return nil
				}
				continue
			}
			return fmt.Errorf("accept on %s: %w", l.Addr(), err)
		}
		v := newVisit(e.life, conn)
		if v.move(e.life, from.silent) != nil {
			conn.Close()
			continue
		}
		if !e.spawn(func() {
			defer func() { v.leave() }()
			settle(bare(conn), usual)
			if err := e.serveVisit(v, kind, from); err != nil {
				conn.Close()
				e.once.warn("connection refused", conn, v.explain(err))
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

// callers bounds the connections of one kind of listener that have not authenticated.
// Each passes through up to three rooms: one until its TLS hello has arrived, one for the
// handshake, and one for a join. So silent connections, which are cheap to make, never
// compete with a handshake. The rate limit bounds the processor time that strangers cost.
type callers struct {
	silent, handshakes *room
	rate               rateLimit
}

const (
	// evictionRate is how many silent connections a full room closes per second. The kernel's
	// queue of a listener has 4,096 places, so a member waits there for 2 seconds at most.
	evictionRate = 2000
	// handshakeGrace is how long a handshake or a join is safe from eviction.
	handshakeGrace = 3 * time.Second
)

func newCallers(size int, rate float64) *callers {
	return &callers{
		silent:     newRoom(size, time.Duration(size)*time.Second/evictionRate),
		handshakes: newRoom(size, handshakeGrace),
		rate:       rateLimit{per: rate, burst: float64(size)},
	}
}

// A visit tracks an accepted connection as it moves through the rooms.
type visit struct {
	conn  net.Conn
	life  context.Context // ends when the endpoint closes
	stay  context.Context // ends when the connection is evicted from its room, or leaves it
	leave func()          // leaves the current room
}

func newVisit(life context.Context, conn net.Conn) *visit {
	return &visit{conn: conn, life: life, stay: life, leave: func() {}}
}

// move waits for a place in the next room, until ctx ends, and then leaves the current one.
func (v *visit) move(ctx context.Context, to *room) error {
	ctx, cancel := context.WithTimeout(ctx, openTimeout)
	defer cancel()
	stay, leave, err := to.enter(ctx, v.life, v.conn)
	if err != nil {
		return err
	}
	v.leave()
	v.stay, v.leave = stay, leave
	return nil
}

// explain returns the reason for the eviction, if that has caused an error.
func (v *visit) explain(err error) error {
	cause := context.Cause(v.stay)
	if cause == nil || errors.Is(cause, context.Canceled) {
		return err
	}
	return cause
}

// rateLimit is a token bucket. It is safe for concurrent use.
type rateLimit struct {
	per, burst float64
	mu         sync.Mutex
	left       float64
	at         time.Time
}

// take takes a token, and returns how long the caller must wait before using it.
func (r *rateLimit) take(now time.Time) time.Duration {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.at.IsZero() {
		r.left = r.burst
	} else {
		r.left = min(r.burst, r.left+now.Sub(r.at).Seconds()*r.per)
	}
	r.at = now
	r.left--
	if r.left >= 0 {
		return 0
	}
	return time.Duration(-r.left / r.per * float64(time.Second))
}

// refund returns a token that was not used.
func (r *rateLimit) refund() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.left++
}

// welcome serves a connection that did not come from a listener of [Endpoint.Serve].
func (e *Endpoint) welcome(conn net.Conn, kind CarrierKind) error {
	v := newVisit(e.life, conn)
	defer func() { v.leave() }()
	return e.serveVisit(v, kind, e.callers)
}

// serveVisit makes a carrier of an accepted connection, or serves a join.
func (e *Endpoint) serveVisit(v *visit, kind CarrierKind, from *callers) error {
	conn := v.conn
	if kind == Local {
		if err := checkOwner(conn); err != nil {
			return err
		}
		conn, err := e.sortOut(conn, Local)
		if conn == nil {
			return err
		}
		v.leave()
		_, err = e.startCarrier(conn, Local, false, mux.LocalWindow, nil)
		return err
	}
	origin, raw := conn, bare(conn)
	conn, err := e.sortOut(raw, TCP)
	if conn == nil {
		return err
	}
	tuneTCP(raw)
	if first, ok := conn.(*firstConn); ok && first.first[0] == 'G' && e.config.Request != nil {
		defer conn.Close()
		first.proven = v.leave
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
	if err := v.move(v.stay, from.handshakes); err != nil {
		return err
	}
	if wait := from.rate.take(time.Now()); wait > 0 && !backoff.Sleep(v.stay, wait) {
		from.rate.refund()
		return context.Cause(v.stay)
	}
	_ = conn.SetDeadline(time.Now().Add(openTimeout))
	if slices.Contains(protocols, alpnObserve) {
		return e.puncher.serveObserve(conn, id, kind, v.leave)
	}
	byLauncher := slices.Contains(protocols, ca.LauncherProtocol)
	if byLauncher || slices.Contains(protocols, ca.JoinProtocol) {
		joins := e.farJoins
		if !byLauncher {
			joins = e.siteJoins
		}
		if !byLauncher && kind == Public {
			return fmt.Errorf("%w: this hub admits nobody on its public address; the launcher does", ca.ErrRefused)
		}
		if err := v.move(v.stay, joins); err != nil {
			return fmt.Errorf("%d joins at once: %w", joins.size, err)
		}
		_ = conn.SetDeadline(time.Time{})
		if signer != nil && (!byLauncher || signer.Launcher()) {
			return e.admit(v.stay, signer, conn)
		}
		defer conn.Close()
		return e.pipeJoin(v.stay, conn, wire.NodeID{}, wire.MaxHops, func(error) {})
	}
	start := time.Now()
	c := tls.Server(conn, carrierConfig(id))
	if err := c.HandshakeContext(e.life); err != nil {
		return err
	}
	m, err := id.Verify(c.ConnectionState(), alpnCarrier)
	p := peerOf(m)
	if err == nil {
		err = mayCall(m, kind)
	}
	if err == nil {
		err = vouch(origin, &p)
	}
	if err != nil {
		return err
	}
	v.leave()
	_ = conn.SetDeadline(time.Time{})
	_, err = e.startCarrier(c, TCP, false, mux.WindowFor(time.Since(start)), &p)
	return err
}

// mayCall rejects members on a public listener unless the launcher itself has admitted them. Otherwise a
// site could insert its own pilots into other sites.
func mayCall(m ca.Member, kind CarrierKind) error {
	if kind == Public && m.ByHub {
		return fmt.Errorf("%w: a hub of %s has admitted %s, not the launcher", ca.ErrUntrusted, m.Site, m.ID.Short())
	}
	return nil
}

// dialCarrier starts a carrier as the end that has dialled.
func (e *Endpoint) dialCarrier(ctx context.Context, conn net.Conn, kind CarrierKind, id *ca.Identity) (*carrier, error) {
	if kind == Local {
		return e.startCarrier(conn, Local, true, mux.LocalWindow, nil)
	}
	tuneTCP(bare(conn))
	start := time.Now()
	c := tls.Client(&replayConn{Conn: conn, r: bufio.NewReaderSize(conn, readAhead)}, carrierConfig(id))
	if err := c.HandshakeContext(ctx); err != nil {
		return nil, err
	}
	m, err := id.Verify(c.ConnectionState(), alpnCarrier)
	p := peerOf(m)
	if err == nil {
		err = vouch(conn, &p)
	}
	if err != nil {
		return nil, err
	}
	return e.startCarrier(c, TCP, true, mux.WindowFor(time.Since(start)), &p)
}

// alpnCarrier is the ALPN name of a carrier's TLS connection. A stream's ALPN name includes its kind, so
// that a hub cannot substitute one kind for another.
const alpnCarrier = "zorilla/1"

func alpnStream(k wire.StreamKind) string { return fmt.Sprintf("zorilla-stream-%d/1", k) }

func carrierConfig(id *ca.Identity) *tls.Config {
	config := id.TLSConfig(alpnCarrier)
	config.DynamicRecordSizingDisabled = true
	return config
}

var errPeeked = errors.New("peeked")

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
		return nil, nil, fmt.Errorf("not a TLS client: %w", err)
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

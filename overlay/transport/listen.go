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

	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport/mux"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Serve accepts connections until the listener fails, ctx ends or the endpoint
// is closed, closes the listener, and returns why; nil for the last two. A
// connection that does not prove itself within 5 seconds is closed; at most
// 1,000 such wait at a time, and no more than 500 a second are looked at; of
// those that come to [Public] listeners 64 and 50. Connections outlive Serve, not
// the endpoint.
func (e *Endpoint) Serve(ctx context.Context, l net.Listener, kind CarrierKind) error {
	defer l.Close()
	defer context.AfterFunc(ctx, func() { l.Close() })()
	defer context.AfterFunc(e.life, func() { l.Close() })()
	usual := unpaceListener(l)
	from := &e.callers
	if kind == Public {
		from = &e.public
	}
	for {
		conn, err := l.Accept()
		if err != nil {
			switch {
			case ctx.Err() != nil || e.life.Err() != nil:
				return nil
			case isTemporary(err):
				if !pause(ctx, e.life, 50*time.Millisecond) {
					return nil
				}
				continue
			}
			return fmt.Errorf("accept on %s: %w", l.Addr(), err)
		}
		if wait := from.rate.take(time.Now()); wait > 0 && !pause(ctx, e.life, wait) {
			conn.Close()
			return nil
		}
		select {
		case from.pending <- struct{}{}:
		default:
			conn.Close()
			e.once.warn("connection refused", conn, fmt.Errorf("%d unproven connections", cap(from.pending)))
			continue
		}
		if !e.spawn(func() {
			defer func() { <-from.pending }()
			settle(bare(conn), usual)
			if err := e.welcome(conn, kind); err != nil {
				conn.Close()
				e.once.warn("connection refused", conn, err)
			}
		}) {
			conn.Close()
			return nil
		}
	}
}

// pause waits; false when either context ends first.
func pause(a, b context.Context, d time.Duration) bool {
	timer := time.NewTimer(d)
	defer timer.Stop()
	select {
	case <-timer.C:
		return true
	case <-a.Done():
	case <-b.Done():
	}
	return false
}

// isTemporary reports whether accepting may work again: out of descriptors, or
// a connection that was gone before it was taken.
func isTemporary(err error) bool {
	t, ok := errors.AsType[interface {
		error
		Temporary() bool
	}](err)
	return ok && t.Temporary()
}

// callers are connections that have not proven themselves.
type callers struct {
	pending chan struct{} // a semaphore
	rate    rateLimit
}

// rateLimit is a token bucket; it is for one goroutine per listener and locks.
type rateLimit struct {
	per, burst float64
	mu         sync.Mutex
	left       float64
	at         time.Time
}

// take takes one, and returns how long to wait first.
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

// welcome makes a carrier of an accepted connection, or serves a join.
func (e *Endpoint) welcome(conn net.Conn, kind CarrierKind) error {
	if kind == Local {
		if err := checkOwner(conn); err != nil {
			return err
		}
		conn, err := e.sortOut(conn, Local)
		if conn == nil {
			return err
		}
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
	if slices.Contains(protocols, alpnObserve) {
		return e.puncher.serveObserve(conn, id, kind)
	}
	byLauncher := slices.Contains(protocols, ca.LauncherProtocol)
	if byLauncher || slices.Contains(protocols, ca.JoinProtocol) {
		switch {
		case byLauncher:
			select {
			case e.strangers <- struct{}{}:
				defer func() { <-e.strangers }()
			default:
				return fmt.Errorf("%w: %d joins at once from anywhere", ca.ErrRefused, publicJoins)
			}
		case kind == Public:
			return fmt.Errorf("%w: this hub admits nobody on its public address; the launcher does", ca.ErrRefused)
		}
		_ = conn.SetDeadline(time.Time{})
		if signer != nil && (!byLauncher || signer.Launcher()) {
			return e.admit(e.life, signer, conn)
		}
		defer conn.Close()
		return e.pipeJoin(e.life, conn, wire.NodeID{}, wire.MaxHops, func(error) {})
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
	_ = conn.SetDeadline(time.Time{})
	_, err = e.startCarrier(c, TCP, false, mux.WindowFor(time.Since(start)), &p)
	return err
}

// mayCall refuses members on a public listener that the launcher has not admitted
// itself: a site must not get its own pilots into others.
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

// alpnCarrier names the TLS connection of a carrier. A stream's TLS names its kind,
// so that a hub cannot pass one off as another.
const alpnCarrier = "zorilla/1"

func alpnStream(k wire.StreamKind) string { return fmt.Sprintf("zorilla-stream-%d/1", k) }

func carrierConfig(id *ca.Identity) *tls.Config {
	config := id.TLSConfig(alpnCarrier)
	config.DynamicRecordSizingDisabled = true
	return config
}

var errPeeked = errors.New("peeked")

// peekHello reads which protocols a TLS client offers and returns a connection
// that gives the bytes read so far once more.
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

// readAhead is how many bytes below TLS are read at once: crypto/tls asks for
// a record at a time, which costs a system call each.
const readAhead = 64 << 10

// maxHello bounds a TLS client's first message, in bytes.
const maxHello = 16 << 10

// helloConn lets a TLS server read and say nothing.
type helloConn struct {
	net.Conn
	r io.Reader
}

func (c helloConn) Read(p []byte) (int, error)  { return c.r.Read(p) }
func (c helloConn) Write(p []byte) (int, error) { return len(p), nil }
func (c helloConn) Close() error                { return nil }

// replayConn reads by r.
type replayConn struct {
	net.Conn
	r io.Reader
}

func (c *replayConn) Read(p []byte) (int, error) { return c.r.Read(p) }

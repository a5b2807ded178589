package ssh

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	gossh "golang.org/x/crypto/ssh"

	"github.com/zorilla-grid/zorilla/gat"
)

// readAhead is the size of the network read buffer. Without it, the SSH library alternates between reading
// 4 KiB and the rest of a 32 KiB packet, which costs two system calls per packet.
const readAhead = 256 << 10

// A connector makes connections with the credentials of one login.
type connector struct {
	backend  Backend // with its defaults filled in
	home     string  // the directory that contains .ssh
	identity string  // the one key that the URL names, or empty
	target   gat.Target
	shared   *Shared
}

// A link is one authenticated connection to an SSH server.
type link struct {
	server    endpoint
	authInfo  string // describes how the login was authenticated
	client    *gossh.Client
	conn      *bufferedConn
	reconnect func(context.Context) (*link, error) // makes another connection to the same server; nil if the user had to answer a server's prompt
}

// dial opens a connection from the server to address.
func (l *link) dial(ctx context.Context, network, address string) (net.Conn, error) {
	return l.client.DialContext(ctx, network, address)
}

// close closes the connection without notifying the server. It never blocks.
func (l *link) close() {
	l.conn.Close()
}

// closeLinks closes links in the reverse of the order they were made in.
func closeLinks(links []*link) {
	for i := len(links) - 1; i >= 0; i-- {
		links[i].close()
	}
}

// A bufferedConn is a network connection with a read buffer and a count of received bytes.
type bufferedConn struct {
	net.Conn
	r        *bufio.Reader
	received atomic.Uint64 // bytes
	ended    func()        // called when a read fails or reaches EOF
	once     sync.Once
	err      error
}

func newBufferedConn(c net.Conn, ended func()) *bufferedConn {
	w := &bufferedConn{Conn: c, ended: ended}
	w.r = bufio.NewReaderSize(counter{w}, readAhead)
	return w
}

func (c *bufferedConn) Read(p []byte) (int, error) { return c.r.Read(p) }

// Close closes the connection once.
func (c *bufferedConn) Close() error {
	c.once.Do(func() { c.err = c.Conn.Close() })
	return c.err
}

type counter struct{ w *bufferedConn }

func (c counter) Read(p []byte) (int, error) {
	n, err := c.w.Conn.Read(p)
	c.w.received.Add(uint64(n))
	if err != nil {
		c.w.ended()
	}
	return n, err
}

// A stepTimer closes a connection when a step exceeds its timeout. It is paused while the user is being
// prompted.
type stepTimer struct {
	mu       sync.Mutex
	timer    *time.Timer
	deadline time.Time
	fired    bool
}

func newStepTimer(d time.Duration, ring func()) *stepTimer {
	a := &stepTimer{deadline: time.Now().Add(d)}
	a.timer = time.AfterFunc(d, func() {
		a.mu.Lock()
		a.fired = true
		a.mu.Unlock()
		ring()
	})
	return a
}

// set restarts the timer with the timeout d for the next step of the login.
func (t *stepTimer) set(d time.Duration) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.timer.Stop() {
		t.deadline = time.Now().Add(d)
		t.timer.Reset(d)
	}
}

// pause stops the clock until resume is called.
func (t *stepTimer) pause() (resume func()) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if !t.timer.Stop() {
		return func() {}
	}
	left := max(time.Until(t.deadline), time.Second)
	return func() {
		t.mu.Lock()
		defer t.mu.Unlock()
		t.deadline = time.Now().Add(left)
		t.timer.Reset(left)
	}
}

// stop cancels the timer and reports whether it had fired.
func (t *stepTimer) stop() bool {
	t.timer.Stop()
	t.mu.Lock()
	defer t.mu.Unlock()
	return t.fired
}

// connect connects to a server, exchanges keys and authenticates. It dials and authenticates only once,
// whatever the outcome.
func (c *connector) connect(ctx context.Context, h *hop, dial gat.DialFunc) (*link, error) {
	end, err := c.shared.Handshakes.Begin(ctx, h.addr(), c.target.Pause)
	if err != nil {
		return nil, err
	}
	k, err := c.handshake(ctx, h, dial)
	end(err)
	return k, err
}

// handshake does the work of connect, once the handshake may start.
func (c *connector) handshake(ctx context.Context, h *hop, dial gat.DialFunc) (*link, error) {
	dialCtx, cancel := context.WithTimeout(ctx, h.timeout)
	var conn net.Conn
	var err error
	if h.proxied {
		conn, err = startProxy(h.config.ProxyCommand)
	} else if conn, err = dial(dialCtx, h.network, h.addr()); err != nil {
		err = dialError(ctx, h.endpoint, err)
	}
	cancel()
	if err != nil {
		return nil, err
	}

	// Prompts are cancelled when the server disconnects.
	asking, hungUp := context.WithCancelCause(ctx)
	defer hungUp(nil)
	w := newBufferedConn(conn, func() { hungUp(errHungUp) })
	clock := newStepTimer(h.timeout, func() { w.Close() })
	unwatch := context.AfterFunc(ctx, func() { w.Close() })

	// The state that the callbacks record shows at which step a handshake failed.
	verifier, err := c.verifier(ctx, h, conn.RemoteAddr(), clock)
	var config *gossh.ClientConfig
	if err == nil {
		config, err = algorithms(h.config, verifier.known.algorithms(h))
	}
	if err != nil {
		clock.stop()
		unwatch()
		w.Close()
		return nil, err
	}

	try := h.ring.authentication(asking, h.endpoint, clock)
	try.call = ctx
	config.User = h.user
	config.AuthCallback = try.next
	config.ClientVersion = "SSH-2.0-Zorilla"
	config.HostKeyCallback = func(_ string, _ net.Addr, key gossh.PublicKey) error {
		first := verifier.trusted == nil
		err := verifier.check(key)
		if err == nil && first {
			clock.set(3 * max(h.timeout, c.backend.Timeout))
		}
		return err
	}

	sc, chans, reqs, err := gossh.NewClientConn(w, h.addr(), config)
	timedOut := clock.stop()
	if err != nil {
		err = &untrustedError{err}
	}
	if !unwatch() && err == nil {
		sc.Close()
		err = context.Cause(ctx)
	}

	if err == nil {
		k := &link{server: h.endpoint, authInfo: try.describe(h, verifier), client: gossh.NewClient(sc, chans, reqs), conn: w}
		if !try.answered && try.rounds == 0 {
			k.reconnect = func(ctx context.Context) (*link, error) { return c.connect(ctx, h, dial) }
		}
		return k, nil
	}

	w.Close()
	switch {
	case verifier.err != nil:
		return nil, verifier.err
	case verifier.trusted != nil:
		return nil, try.failure(ctx, timedOut, err)
	}
	if neg, ok := errors.AsType[*gossh.AlgorithmNegotiationError](err); ok && neg.What == "host key" {
		if f := verifier.known.noCommonKey(h, neg); f != nil {
			return nil, fmt.Errorf("SSH handshake with %s: %w", h.addr(), f)
		}
	}
	if p, ok := conn.(*proxyConn); ok && ctx.Err() == nil {
		return nil, p.failure(h, timedOut, err)
	}
	return nil, handshakeError(ctx, h, timedOut, err)
}

// untrustedError wraps an error that contains text from a server, and makes that text safe to display.
type untrustedError struct{ error }

func (e *untrustedError) Error() string { return strings.Join(lines(e.error.Error()), " ") }
func (e *untrustedError) Unwrap() error { return e.error }

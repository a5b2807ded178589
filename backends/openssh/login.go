package openssh

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/backends/shell"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/gat/x/shellquote"
)

// A login is one shared connection and all operations over it.
type login struct {
	*shell.Login
	c    *connector
	line *line
}

func newLogin(c *connector, url string, n *line) *login {
	return &login{shell.New(n, shell.Config{URL: url, Host: c.to.String(), Sessions: c.b.Sessions}), c, n}
}

// How implements [gat.Described].
func (l *login) How() string {
	if l.line.own == nil {
		return "your open ControlMaster"
	}
	// The last match is for the destination; earlier ones are for jump hosts.
	all := authenticated.FindAllStringSubmatch(l.line.own.stderr.String(), -1)
	if len(all) == 0 {
		return "the system's ssh"
	}
	return all[len(all)-1][1] + ", using the system's ssh"
}

// authenticated matches the line in which ssh reports its authentication method.
var authenticated = lazyregexp.New(`(?m)^Authenticated to .* using "([a-z0-9-]{1,40})"`)

// Forward implements [gat.Forwarder]. For a unix socket and OpenSSH before 9.4, it returns an error that
// matches [gat.ErrCannot]. Those versions can forward to a socket only through a local listener, which
// would not show whether anything listens on the host.
func (l *login) Forward(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := l.forward(ctx, network, address)
	if err != nil {
		return nil, l.Fault(gat.OpForward, l.Lost(err))
	}
	return conn, nil
}

// forward makes the master connect to address from the remote host. It is a [gat.DialFunc].
func (l *login) forward(ctx context.Context, network, address string) (net.Conn, error) {
	host := address
	port := uint32(muxUnix)
	switch network {
	case "unix":
		if l.c.p.version.before(socketForwardVersion) {
			return nil, problem(gat.Permanent, "", fmt.Errorf("connect to %s: %w: OpenSSH %v cannot forward to a Unix socket, which needs version %v", address, gat.ErrCannot, l.c.p.version, socketForwardVersion))
		}
	case "tcp":
		h, p, err := net.SplitHostPort(address)
		if err == nil {
			var n uint64
			n, err = strconv.ParseUint(p, 10, 16)
			host = h
			port = uint32(n)
		}
		if err != nil {
			return nil, problem(gat.Invalid, "", fmt.Errorf("connect to %s: %w", address, err))
		}
	default:
		return nil, problem(gat.Invalid, "", fmt.Errorf("connect to %s: network %q is neither tcp nor unix", address, network))
	}

	conn, err := l.line.forward(ctx, host, port)
	if err != nil {
		return nil, fmt.Errorf("connect to %s: %w", address, err)
	}
	conn.remote = address
	return conn, nil
}

// forward asks the master for a connection from the remote host to host and port.
func (l *line) forward(ctx context.Context, host string, port uint32) (*pipes, error) {
	m, err := l.dial(ctx)
	if err != nil {
		return nil, err
	}

	mark := 0
	if l.own != nil {
		mark = l.own.stderr.mark()
	}

	theirIn, ourOut, err := os.Pipe()
	if err != nil {
		m.conn.Close()
		return nil, err
	}
	ourIn, theirOut, err := os.Pipe()
	if err != nil {
		m.conn.Close()
		theirIn.Close()
		ourOut.Close()
		return nil, err
	}

	conn := &pipes{mux: m, in: ourIn, out: ourOut}
	unwatch := context.AfterFunc(ctx, func() { m.conn.Close() })
	if err = m.send(muxNewStdio, uint32(0), "", host, port); err == nil {
		err = m.pass(theirIn, theirOut)
	}
	theirIn.Close()
	theirOut.Close()
	if err == nil {
		err = m.opened()
	}
	if !unwatch() {
		err = context.Cause(ctx)
	}

	if err == nil {
		return conn, nil
	}

	conn.Close()
	switch r, ok := errors.AsType[*refusal](err); {
	case ctx.Err() != nil:
		return nil, err
	case !ok:
		l.Cut()
		return nil, fmt.Errorf("%w: %w", shell.ErrBroken, err)
	default:
		return nil, l.refused(ctx, mark, r)
	}
}

// refused returns the error for a connection that the remote host refused to forward. The server sends the
// reason to the master, which logs it. That log is available only if this package started the master.
func (l *line) refused(ctx context.Context, mark int, r *refusal) error {
	logged := ""
	if l.own != nil {
		const failed = "open failed: "
		tick := time.NewTicker(pollInterval)
		defer tick.Stop()
		for end := time.Now().Add(time.Second); logged == "" && ctx.Err() == nil && time.Now().Before(end); <-tick.C {
			if _, after, ok := strings.Cut(l.own.stderr.since(mark), failed); ok {
				logged, _, _ = strings.Cut(after, "\n")
			}
		}
	}

	lower := strings.ToLower(logged)
	err := fmt.Errorf("%w: %s", r, printable(strings.TrimSpace(logged)))
	switch {
	case logged == "" && l.forwards(ctx):
		return problem(gat.Transient, "check the host name and the port, and that a server is listening there", r)
	case logged == "":
		return problem(gat.Denied, "ask the host's administrator whether forwarding is allowed (AllowTcpForwarding and PermitOpen in sshd_config)", fmt.Errorf("%w: %w", gat.ErrForwarding, r))
	case strings.Contains(lower, "prohibited"), strings.Contains(lower, "unknown channel type"):
		return problem(gat.Denied, "ask the host's administrator to allow forwarding (AllowTcpForwarding and PermitOpen in sshd_config)", fmt.Errorf("%w: %w", gat.ErrForwarding, err))
	case strings.Contains(lower, "not known"), strings.Contains(lower, "no address"):
		return problem(gat.NotFound, "use a host name that the jump host can resolve", err)
	case strings.Contains(lower, "refused"):
		return problem(gat.Transient, "check the port, and that a server is listening on it", err)
	}
	return problem(gat.Transient, "", err)
}

// forwards reports whether the server allows forwarding at all. It tests this with a connection to the
// server's own port.
func (l *line) forwards(ctx context.Context) bool {
	m, err := l.dial(ctx)
	if err != nil {
		return false
	}
	defer m.conn.Close()
	defer context.AfterFunc(ctx, func() { m.conn.Close() })()
	devNull, err := os.OpenFile(os.DevNull, os.O_RDWR, 0)
	if err != nil {
		return false
	}
	defer devNull.Close()
	port, _ := strconv.ParseUint(l.port, 10, 16)
	if err = m.send(muxNewStdio, uint32(0), "", "localhost", uint32(port)); err == nil {
		err = m.pass(devNull, devNull)
	}
	return err == nil && m.opened() == nil
}

// Inner logs in to a host that only this login's host can reach. It uses the system's ssh with its
// configuration for that name. The connection is made by dial or, if dial is nil, forwarded by this
// login's host. The user is the same unless host names another.
func (l *login) Inner(ctx context.Context, host string, dial gat.DialFunc) (gat.Login, error) {
	in, err := l.inner(ctx, host, dial)
	if err != nil {
		select {
		case <-l.Done():
			err = l.Gone()
		default:
		}
		return nil, l.Fault(gat.OpLogIn, err)
	}
	return in, nil
}

func (l *login) inner(ctx context.Context, host string, dial gat.DialFunc) (gat.Login, error) {
	if l.c.b.Self == "" {
		return nil, problem(gat.Permanent, "", fmt.Errorf("log in to %s: %w", host, errNoSelf))
	}

	u, err := url.Parse("openssh://" + host)
	var to address
	if err == nil {
		to, err = parseURL(u)
	}
	if err != nil {
		reason := hint.Of(err).Text() // parseURL's hint describes a complete URL
		return nil, problem(gat.Invalid, "write [user@]host[:port]", fmt.Errorf("inner host %q: %s", host, reason))
	}

	if to.user == "" {
		to.user = l.c.user
	}
	if dial == nil {
		dial = l.forward
	}

	// Do not reuse the outer login's ssh options: the temporary configuration file that they name may have
	// been removed.
	c := &connector{b: l.c.b, p: l.c.p, t: l.c.t, to: to, dial: dial, fresh: true}
	n, err := c.connect(ctx)
	if err != nil {
		return nil, fmt.Errorf("%s (through %s): %w", to, l.c.to, err)
	}
	return newLogin(c, u.String(), n), nil
}

// A relayer connects the single ProxyCommand that ssh starts to a connection made by a dial function.
type relayer struct {
	listener net.Listener

	mu  sync.Mutex
	err error
}

func newRelayer(ctx context.Context, dir string, dial gat.DialFunc, host, port string) (*relayer, error) {
	listener, err := net.Listen("unix", filepath.Join(dir, "r"))
	if err != nil {
		return nil, fmt.Errorf("create a socket for ssh's connection: %w", err)
	}

	r := &relayer{listener: listener}
	go func() { // exits when the listener or the connection is closed
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		defer conn.Close()

		upstream, err := dial(ctx, "tcp", net.JoinHostPort(host, port))
		if err != nil {
			r.mu.Lock()
			r.err = err
			r.mu.Unlock()
			return
		}
		defer upstream.Close()

		back := make(chan struct{})
		go func() {
			defer close(back)
			_, _ = io.Copy(conn, upstream)
			conn.Close()
		}()
		_, _ = io.Copy(upstream, conn)
		upstream.Close()
		<-back
	}()

	return r, nil
}

// command returns the ProxyCommand that uses the relayer.
func (r *relayer) command(self string) string {
	c := "/usr/bin/env " + relayVariable + "=" + shellquote.Word(r.listener.Addr().String()) + " " + shellquote.Word(self)
	return escaped(c)
}

// failed returns the error of the dial function, if any.
func (r *relayer) failed() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.err
}

func (r *relayer) close() { r.listener.Close() }

// pipes is a connection that a master forwards, carried over two pipes.
type pipes struct {
	mux     *mux
	in, out *os.File
	remote  string
}

func (p *pipes) Read(b []byte) (int, error)  { return p.in.Read(b) }
func (p *pipes) Write(b []byte) (int, error) { return p.out.Write(b) }

// CloseWrite closes the sending side of the connection.
func (p *pipes) CloseWrite() error { return p.out.Close() }

// Close closes the connection in both directions.
func (p *pipes) Close() error {
	p.mux.conn.Close()
	p.out.Close()
	return p.in.Close()
}

func (p *pipes) LocalAddr() net.Addr  { return remoteAddr("ssh") }
func (p *pipes) RemoteAddr() net.Addr { return remoteAddr(p.remote) }

func (p *pipes) SetDeadline(t time.Time) error {
	return errors.Join(p.in.SetReadDeadline(t), p.out.SetWriteDeadline(t))
}
func (p *pipes) SetReadDeadline(t time.Time) error  { return p.in.SetReadDeadline(t) }
func (p *pipes) SetWriteDeadline(t time.Time) error { return p.out.SetWriteDeadline(t) }

// remoteAddr is an address as seen from the remote host.
type remoteAddr string

func (remoteAddr) Network() string  { return "ssh" }
func (a remoteAddr) String() string { return string(a) }

var (
	_ gat.Login     = (*login)(nil)
	_ gat.Runner    = (*login)(nil)
	_ gat.Files     = (*login)(nil)
	_ gat.Forwarder = (*login)(nil)
	_ gat.Inward    = (*login)(nil)
	_ gat.Described = (*login)(nil)
)

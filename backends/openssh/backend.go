package openssh

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"runtime"
	"time"

	"github.com/zorilla-grid/zorilla/backends/shell"
	"github.com/zorilla-grid/zorilla/gat"
)

const (
	aliveMisses = 3 // number of keepalives that may go unanswered
	loginSteps  = 4 // a whole login, possibly through several hosts, may take this many timeouts
)

// Backend logs in with the system's ssh. The zero value is ready to use, but cannot prompt the user or log
// in to inner hosts. A Backend is safe for concurrent use.
type Backend struct {
	// Program is the ssh to use, by name or path. Empty means ssh.
	Program string

	// Self is the path of a program that calls [Role] before anything else. ssh runs it to prompt the user
	// and to use connections that this process dials. If Self is empty, the user cannot be prompted and
	// inner hosts cannot be reached.
	Self string

	// Limits are the connection's limits. KeepAlive is used in whole seconds, and a ServerAliveInterval in
	// ssh's configuration overrides it.
	shell.Limits

	// Handshakes limits the concurrent logins to each server. Nil means no limit. It does not apply to the
	// connections that ssh makes to a jump host.
	Handshakes *shell.Handshakes
}

// Schemes returns "openssh".
func (Backend) Schemes() []string { return []string{"openssh"} }

// Check returns an error if u is not a valid openssh URL.
func (Backend) Check(u *url.URL) error {
	if _, err := parseURL(u); err != nil {
		e := &gat.Error{Class: gat.Invalid, Op: "read", Err: err}
		if u != nil {
			e.URL = u.Redacted()
		}
		return e
	}
	return nil
}

// Open logs in as ssh does. If the user has an open ControlMaster for the host, Open uses its connection
// and leaves it open. Otherwise Open makes one connection, which ends with the login or with this process.
// The login implements [gat.Runner], [gat.Files], [gat.Forwarder] and [gat.Inward]. Open always fails on Windows.
func (b Backend) Open(ctx context.Context, t gat.Target) (gat.Login, error) {
	if err := b.Check(t.URL); err != nil {
		return nil, err
	}
	to, _ := parseURL(t.URL)
	b.Limits = b.Limits.Complete()
	l, err := b.open(ctx, t, to)
	if err != nil {
		return nil, shell.Classified(gat.OpLogIn, t.URL.Redacted(), err)
	}
	return l, nil
}

func (b Backend) open(ctx context.Context, t gat.Target, to address) (gat.Login, error) {
	if runtime.GOOS == "windows" {
		return nil, problem(gat.Permanent, "use ssh:// in place of openssh://, or run zorilla in WSL", errWindows)
	}

	p, err := find(ctx, b.Program, b.Timeout)
	if err != nil {
		return nil, err
	}
	c := &connector{b: b, p: p, t: t, to: to}
	n, err := c.connect(ctx)
	if err != nil {
		return nil, err
	}
	return newLogin(c, t.URL.Redacted(), n), nil
}

// A connector makes the connections of one login.
type connector struct {
	b       Backend // with its defaults filled in
	p       program
	t       gat.Target
	to      address
	options []string // ssh options that name the configuration file

	dial  gat.DialFunc // dials a host that is reached through another login; nil for other hosts
	fresh bool         // never use a ControlMaster connection that the user opened

	user string // the user name that ssh logs in with
}

// connect uses the user's open ControlMaster connection if there is one, and otherwise starts ssh as a new
// ControlMaster.
func (c *connector) connect(ctx context.Context) (*line, error) {
	dir, err := newSocketDir()
	if err != nil {
		return nil, err
	}
	m := &master{dir: dir, to: c.to, stderr: &tailBuffer{}, done: make(chan struct{})}
	n, err := c.connectIn(ctx, m)
	if err != nil || n.own == nil {
		m.end()
	}
	return n, err
}

func (c *connector) connectIn(ctx context.Context, m *master) (*line, error) {
	if err := c.findConfig(m.dir.path); err != nil {
		return nil, err
	}

	env := c.p.environment("", "")
	s, err := c.p.resolve(ctx, env, c.options, c.to)
	if err != nil {
		return nil, err
	}
	c.user = s["user"]

	if path := s.value("controlpath"); path != "" && !c.fresh {
		if n := c.borrow(ctx, path); n != nil {
			n.port = s["port"]
			return n, nil
		}
	}

	end, err := c.b.Handshakes.Begin(ctx, net.JoinHostPort(s["hostname"], s["port"]), c.t.Pause)
	if err != nil {
		return nil, err
	}
	n, err := c.startMaster(ctx, m, s, env)
	end(err)
	return n, err
}

// startMaster starts ssh as a new ControlMaster, and waits until it has logged in.
func (c *connector) startMaster(ctx context.Context, m *master, s settings, env []string) (*line, error) {
	var err error
	if c.t.Ask != nil && c.b.Self != "" {
		if m.prompter, err = newPrompter(ctx, m.dir.path, c.t); err != nil {
			return nil, err
		}
		env = c.p.environment(c.b.Self, m.prompter.listener.Addr().String())
	}

	args := append(c.options, "-N", "-S", escaped(m.socket()), "-o", "ControlMaster=yes", "-o", "ControlPersist=no")
	args = append(args, c.b.options(s, m.prompter != nil)...)

	var r *relayer
	if dial := c.dialer(s); dial != nil {
		if r, err = newRelayer(ctx, m.dir.path, dial, s["hostname"], s["port"]); err != nil {
			return nil, err
		}
		defer r.close()
		args = append(args, "-o", "ProxyCommand="+r.command(c.b.Self))
	}

	if err := m.start(c.p.path, append(args, c.to.args()...), env); err != nil {
		return nil, err
	}

	w, err := m.await(ctx, loginSteps*c.b.Timeout)
	if err != nil {
		if r != nil && r.failed() != nil && ctx.Err() == nil {
			return nil, r.failed()
		}
		return nil, err
	}

	if m.prompter != nil {
		m.prompter.close()
	}

	connectSpare := c.connectSpare
	if m.prompted() {
		connectSpare = nil // another connection would prompt the user again
	}
	return newLine(m.socket(), w, m, c.b.Sessions, connectSpare), nil
}

// connectSpare makes an additional connection to the same host, without prompting the user. It is needed
// when the server allows no more sessions on the first connection.
func (c *connector) connectSpare(ctx context.Context) (*line, error) {
	more := *c
	more.t.Ask = nil
	more.options = nil
	more.fresh = true
	return more.connect(ctx)
}

// findConfig sets the options that select the configuration file, if the user's .ssh directory is not in
// the default location.
func (c *connector) findConfig(dir string) error {
	if c.t.Home == "" || c.options != nil {
		return nil
	}
	if h, err := os.UserHomeDir(); err == nil && filepath.Clean(h) == filepath.Clean(c.t.Home) {
		return nil
	}
	path, err := configFile(dir, c.t.Home)
	if err == nil {
		c.options = []string{"-F", path}
	}
	return err
}

// borrow returns a connection through the user's own ControlMaster, whose socket is at path. It returns
// nil if there is no such master or its server does not respond.
func (c *connector) borrow(ctx context.Context, path string) *line {
	w, err := dialMux(ctx, path)
	if err != nil {
		return nil
	}
	if w.alive() == nil {
		n := newLine(path, w, nil, 0, nil)
		if n.serverResponds(ctx, c.b.Timeout) {
			// Opening the master may have needed a password or a code, which only the user can enter
			// again.
			if c.t.Prompted != nil {
				c.t.Prompted(ctx)
			}
			return n
		}
	}
	w.conn.Close()
	return nil
}

// serverResponds reports whether the server responds to a trivial command within limit. A refusal to open another
// session also counts as a response.
func (l *line) serverResponds(ctx context.Context, limit time.Duration) bool {
	ctx, cancel := context.WithTimeout(ctx, limit)
	defer cancel()
	m, err := dialMux(ctx, l.path)
	if err != nil {
		return false
	}
	s := &session{ctx: ctx, line: l, mux: m, done: make(chan struct{})}
	defer s.Close()
	defer context.AfterFunc(ctx, func() { s.Close() })()
	if err := s.Exec("exit", false); err != nil {
		return errors.Is(err, shell.ErrRefused)
	}
	s.Wait()
	return ctx.Err() == nil
}

// dialer returns the function that dials the connection for ssh, or nil if ssh dials it. A ProxyCommand or
// ProxyJump in the configuration takes precedence over the caller's dialer.
func (c *connector) dialer(s settings) gat.DialFunc {
	hasProxy := s.value("proxycommand") != "" || s.value("proxyjump") != ""
	if c.dial != nil || c.b.Self == "" || hasProxy {
		return c.dial
	}
	return c.t.Dial
}

var errWindows = errors.New("openssh:// does not work on Windows, whose ssh cannot share a connection")

var errNoSelf = fmt.Errorf("%w: no helper program is configured to relay ssh's connection", gat.ErrCannot)

var _ gat.Backend = Backend{}

package ssh

import (
	"context"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"

	"github.com/zorilla-grid/zorilla/backends/internal/sshconfig"
	"github.com/zorilla-grid/zorilla/backends/shell"
	"github.com/zorilla-grid/zorilla/gat"
)

// Backend logs in to SSH servers. The zero value is ready to use and safe for
// concurrent use.
type Backend struct {
	// Limits apply to each connection. Timeout applies separately to connecting and to the greeting and
	// key exchange. Authentication gets three times as long. Any byte from the server counts as an answer
	// to a keepalive.
	shell.Limits

	// Agent is the path of the agent's socket or named pipe; "none" means no agent. Empty
	// means as configured (IdentityAgent), else $SSH_AUTH_SOCK, else the agent service of Windows.
	Agent string

	// Config resolves the user's ssh configuration.
	Config sshconfig.Resolver

	// Shared holds state that the logins of several sites share, such as keys that the user has unlocked.
	// Nil means that each login has its own.
	Shared *Shared
}

// Schemes returns "ssh".
func (Backend) Schemes() []string { return []string{"ssh"} }

// Check returns an error if u is not a valid ssh URL.
func (Backend) Check(u *url.URL) error {
	if _, err := parseURL(u); err != nil {
		return &gat.Error{Class: gat.Invalid, Op: "read", URL: redact(u), Err: err}
	}
	return nil
}

// Open logs in to t.URL, through its jump hosts if it has any. The login implements [gat.Runner],
// [gat.Files], [gat.Forwarder] and [gat.Inward].
func (b Backend) Open(ctx context.Context, t gat.Target) (gat.Login, error) {
	if err := b.Check(t.URL); err != nil {
		return nil, err
	}
	a, _ := parseURL(t.URL)
	b.Limits = b.Limits.Complete()
	l, err := b.open(ctx, t, a)
	if err != nil {
		return nil, classified(gat.OpLogIn, redact(t.URL), err)
	}
	return l, nil
}

func (b Backend) open(ctx context.Context, t gat.Target, a address) (*login, error) {
	home := t.Home
	if home == "" {
		h, err := os.UserHomeDir()
		if err != nil {
			return nil, fmt.Errorf("find the home directory that contains .ssh: %w", err)
		}
		home = h
	}

	c := &connector{backend: b, home: home, identity: a.identity, target: t, shared: b.Shared}
	if c.shared == nil {
		c.shared = NewShared()
	}

	route, err := c.route(ctx, a)
	if err != nil {
		return nil, err
	}

	dial := t.Dial
	if dial == nil {
		dial = (&net.Dialer{}).DialContext
	}

	var links []*link
	for _, h := range route {
		k, err := c.connect(ctx, h, dial)
		if err != nil {
			closeLinks(links)
			if n := len(links); n > 0 {
				err = through(h, links[n-1].server, err)
			}
			return nil, err
		}
		links = append(links, k)
		dial = k.dial
	}

	return newLogin(c, redact(t.URL), links), nil
}

// through wraps the error of a login to h through last, a jump host at which the login succeeded.
func through(h *hop, last endpoint, err error) error {
	if errors.Is(err, gat.ErrForwarding) {
		return fmt.Errorf("%s: the jump host %s accepted the login, but not the forwarding: %w", h, last, err)
	}
	return fmt.Errorf("%s (through %s): %w", h, last, err)
}

var _ gat.Backend = Backend{}

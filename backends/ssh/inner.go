package ssh

import (
	"context"
	"errors"
	"fmt"
	"net"

	gossh "golang.org/x/crypto/ssh"

	"github.com/zorilla-grid/zorilla/backends/internal/sshconfig"
	"github.com/zorilla-grid/zorilla/gat"
)

// Inner logs in to a host that only this login's host can reach. It applies the user's configuration for
// that host, with two exceptions: jump hosts and proxies are ignored, and if neither the configuration nor
// host names a user, this login's user is used. A passphrase that was already entered is not requested
// again. A login made with a nil dial ends with this login.
func (l *login) Inner(ctx context.Context, host string, dial gat.DialFunc) (gat.Login, error) {
	e, err := parseEndpoint(host)
	if err != nil {
		return nil, l.Fault(gat.OpLogIn, problem(gat.Invalid, "", fmt.Errorf("inner host %q: %w", host, err)))
	}

	h, err := l.c.resolve(ctx, e)
	hasDefaultUser := err == nil && e.user == "" && h.user == sshconfig.LocalUser()
	if hasDefaultUser && h.user != l.link.server.user {
		e.user = l.link.server.user
		h, err = l.c.resolve(ctx, e)
	}
	if err != nil {
		return nil, l.Fault(gat.OpLogIn, fmt.Errorf("%s: %w", e, err))
	}

	h.jumps = []endpoint{l.link.server}
	if dial == nil {
		dial = l.link.dial
	}
	k, err := l.c.connect(ctx, h, dial)
	if err != nil {
		select {
		case <-l.Done():
			err = l.Gone()
		default:
		}
		return nil, l.Fault(gat.OpLogIn, through(h, l.link.server, err))
	}
	return newLogin(l.c, "ssh://"+h.String(), []*link{k}), nil
}

// How implements [gat.Described].
func (l *login) How() string { return l.link.authInfo }

// Forward implements [gat.Forwarder]. It uses a direct-tcpip channel (RFC 4254, section 7.2), or for a
// Unix socket OpenSSH's direct-streamlocal channel (OpenSSH's PROTOCOL file, section 2.4).
func (l *login) Forward(ctx context.Context, network, address string) (net.Conn, error) {
	conn, err := l.link.dial(ctx, network, address)
	if err != nil {
		if refused, ok := errors.AsType[*gossh.OpenChannelError](err); ok &&
			(refused.Reason == gossh.Prohibited || refused.Reason == gossh.UnknownChannelType) {
			err = problem(gat.Denied, "ask the host's administrator to allow forwarding in sshd_config", fmt.Errorf("%w: %w", gat.ErrForwarding, err))
		}
		return nil, l.Fault(gat.OpForward, fmt.Errorf("connect to %s: %w", address, err))
	}
	return conn, nil
}

var (
	_ gat.Described = (*login)(nil)
	_ gat.Forwarder = (*login)(nil)
	_ gat.Login     = (*login)(nil)
	_ gat.Runner    = (*login)(nil)
	_ gat.Files     = (*login)(nil)
	_ gat.Inward    = (*login)(nil)
)

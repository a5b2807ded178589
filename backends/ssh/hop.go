package ssh

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/backends/internal/sshconfig"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

// A hop is an SSH server together with the user's configuration for it. Its endpoint is complete: the host
// is the name or address to connect to.
type hop struct {
	endpoint
	written endpoint       // the endpoint as written in the URL or the configuration
	jumps   []endpoint     // the preceding jump hosts, for hints
	config  sshconfig.Host // the configuration for this server
	ring    *keyring       // the keys to offer to this server
	timeout time.Duration  // timeout for each step of making the connection
	proxied bool           // the connection is made by the server's ProxyCommand
	network string         // "tcp", "tcp4" or "tcp6"
}

// name returns the address under which the server's host keys are stored. With a HostKeyAlias, that is the
// alias, whatever the port.
func (h *hop) name() string {
	if alias := h.config.HostKeyAlias; alias != "" {
		return net.JoinHostPort(strings.ToLower(alias), "22")
	}
	return h.addr()
}

// names returns the addresses under which the server's host keys may be stored. As in ssh(1), for a server
// on a non-standard port, a matching entry for the plain host name is accepted and a mismatching one is
// ignored.
func (h *hop) names() []string {
	if h.config.HostKeyAlias != "" || h.port == "22" {
		return []string{h.name()}
	}
	return []string{h.name(), net.JoinHostPort(h.host, "22")}
}

// resolve applies the user's configuration to e.
func (c *connector) resolve(ctx context.Context, e endpoint) (*hop, error) {
	config, err := c.backend.Config.Resolve(ctx, c.home, e.host, e.user, e.port)
	if err != nil {
		if ctx.Err() != nil {
			return nil, err
		}
		advice := ""
		if configErr, ok := errors.AsType[*sshconfig.Error](err); ok {
			advice = configErr.Hint
		}
		return nil, problem(gat.Permanent, advice, err)
	}

	h := &hop{written: e, config: config, timeout: c.backend.Timeout, network: "tcp"}
	// Configured values appear in hints and messages too, so they are validated like typed ones.
	if h.endpoint, err = makeEndpoint(config.User, config.HostName, config.Port); err != nil {
		return nil, configError("the ssh configuration of "+e.host, err)
	}
	if err := checkSupported(config); err != nil {
		return nil, err
	}

	if config.ConnectTimeout > 0 {
		h.timeout = config.ConnectTimeout
	}
	switch config.AddressFamily {
	case "inet":
		h.network = "tcp4"
	case "inet6":
		h.network = "tcp6"
	}

	h.ring = c.keyring(h)
	return h, nil
}

// configError returns the error for an invalid address in the user's ssh configuration. It replaces any
// hint of err with one that names the file.
func configError(setting string, err error) error {
	reason := hint.Of(err).Text()
	return problem(gat.Permanent, "correct ~/.ssh/config", fmt.Errorf("%s: %s", setting, reason))
}

// route returns the servers on the way to a host, with the host itself last. Jump hosts in the URL replace
// configured ones. As with `ssh -J`, the first jump host is reached according to its own configuration,
// and each later one through its predecessor.
func (c *connector) route(ctx context.Context, a address) ([]*hop, error) {
	end, err := c.resolve(ctx, a.endpoint)
	if err != nil {
		return nil, err
	}
	end.jumps = a.jumps
	hops, err := c.expand(ctx, end, a.jumps, nil)
	if err != nil {
		return nil, err
	}
	for _, h := range hops[:len(hops)-1] {
		h.ring.jump = true
	}
	return hops, nil
}

// expand returns the route to end through jumps or, if jumps is empty, as configured. The list within
// holds the hosts whose routes are being expanded, to detect cycles.
func (c *connector) expand(ctx context.Context, end *hop, jumps []endpoint, within []*hop) ([]*hop, error) {
	if i := slices.IndexFunc(within, func(h *hop) bool { return h.endpoint == end.endpoint }); i >= 0 {
		return nil, problem(gat.Permanent, "exclude the jump host from ProxyJump in ~/.ssh/config, for example with `Host * !"+end.written.host+"`",
			fmt.Errorf("ProxyJump in the ssh configuration forms a cycle: %s is its own jump host", end))
	}
	within = append(within, end)

	if len(jumps) == 0 {
		if end.config.ProxyCommand != "" {
			end.proxied = true
			return []*hop{end}, nil
		}
		for _, text := range end.config.ProxyJump {
			e, err := parseEndpoint(text)
			if err != nil {
				return nil, configError(fmt.Sprintf("ProxyJump %q of %s", text, end.written.host), err)
			}
			jumps = append(jumps, e)
		}
	}

	var hops []*hop
	for i, e := range jumps {
		h, err := c.resolve(ctx, e)
		if err != nil {
			return nil, fmt.Errorf("jump host %s: %w", e, err)
		}
		if i == 0 {
			if hops, err = c.expand(ctx, h, nil, within); err != nil {
				return nil, err
			}
			continue
		}
		h.jumps = jumps[:i]
		hops = append(hops, h)
	}

	if len(hops) > maxJumps {
		return nil, problem(gat.Permanent, "", fmt.Errorf("the route has %d jump hosts before %s, and the limit is %d", len(hops), end, maxJumps))
	}
	return append(hops, end), nil
}

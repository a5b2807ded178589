//go:build unix

package ssh

import (
	"context"
	"net"
)

// systemAgent is empty, because an agent has no fixed address on this system.
const systemAgent = ""

// dialAgent connects to the socket at path.
func dialAgent(ctx context.Context, path string) (net.Conn, error) {
	return new(net.Dialer).DialContext(ctx, "unix", path)
}

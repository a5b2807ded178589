package ssh

import (
	"context"
	"net"
	"path/filepath"
	"strings"

	"github.com/Microsoft/go-winio"
)

// systemAgent is the address of the agent that is used if none is configured. It is a service of Windows.
const systemAgent = `\\.\pipe\openssh-ssh-agent`

// dialAgent connects to the named pipe or the socket at path.
func dialAgent(ctx context.Context, path string) (net.Conn, error) {
	if pipe := filepath.FromSlash(path); strings.HasPrefix(pipe, `\\`) {
		return winio.DialPipeContext(ctx, pipe)
	}
	return new(net.Dialer).DialContext(ctx, "unix", path)
}

package host

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/errno"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
)

// publicTimeout limits a connection attempt to the public address of a hub.
const publicTimeout = 5 * time.Second

// DialPublic tests whether the public address of a hub accepts connections. Its error names the likely
// obstacle and how to fix it. If nothing listens at the address, the error matches [syscall.ECONNREFUSED].
func DialPublic(ctx context.Context, dial gat.DialFunc, address string) error {
	ctx, cancel := timing.WithTimeout(ctx, publicTimeout)
	defer cancel()
	if dial == nil {
		dial = new(net.Dialer).DialContext
	}

	conn, err := dial(ctx, "tcp", address)
	if err == nil {
		return conn.Close()
	}

	host, port, _ := net.SplitHostPort(address)
	var unknown *net.DNSError
	switch {
	case errors.As(err, &unknown):
		err = fmt.Errorf("cannot resolve %s, the host name of the public hub: %w", host, err)
		return hint.Errorf(err, "use the host's public name or IP address: --set SITE.public=HOST:%s", port)
	case errno.Is(err, syscall.EHOSTUNREACH, syscall.EACCES, syscall.EPERM):
		err = fmt.Errorf("a firewall rejects connections to %s, probably the firewall of %s itself", address, host)
		return hint.Errorf(err, "ask its administrator to run firewall-cmd --add-port=%s/tcp", port)
	case errors.Is(err, os.ErrDeadlineExceeded), errors.Is(err, context.DeadlineExceeded):
		err = fmt.Errorf("connections to %s time out: a firewall on %s or on the route to it drops them", address, host)
		return hint.Errorf(err, "have TCP port %s opened (in a cloud, in the security group), and test it with nc -vz %s %s", port, host, port)
	}
	return err
}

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
)

// publicTimeout limits a connection attempt to the public address of a hub.
const publicTimeout = 5 * time.Second

// CallPublic tests whether the public address of a hub accepts connections. Its error names the likely
// obstacle and how to fix it. If nothing listens at the address, the error matches [syscall.ECONNREFUSED].
func CallPublic(ctx context.Context, dial gat.DialFunc, address string) error {
	ctx, cancel := context.WithTimeout(ctx, publicTimeout)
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
		return fmt.Errorf("nobody knows the host %s; write its name in the whole world, or its address, under public: %w", host, err)
	case errors.Is(err, syscall.EHOSTUNREACH), errors.Is(err, syscall.EACCES), errors.Is(err, syscall.EPERM):
		return fmt.Errorf("a firewall rejects connections to %s, most likely that of %s itself; its administrator opens the port with: firewall-cmd --add-port=%s/tcp", address, host, port)
	case errors.Is(err, os.ErrDeadlineExceeded), errors.Is(err, context.DeadlineExceeded):
		return fmt.Errorf("nothing answers at %s: a firewall drops what comes, on the way to %s or there; ask for TCP port %s to be opened (in a cloud: in its security group), and try: nc -vz %s %s", address, host, port, host, port)
	}
	return err
}

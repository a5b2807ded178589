package control

import (
	"context"
	"fmt"
	"math"
	"net"
	"path/filepath"
	"strconv"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/access"
)

// maxForwarded limits the concurrent connections to one forwarded port. It is half of the connection limit of
// the run's access socket.
const maxForwarded = 512

// DialWorker asks the run's launcher for a shell in the worker with the given rank, or for a connection to
// one of that worker's ports. In a sweep, rank is the number of a task.
func (c *RunClient) DialWorker(ctx context.Context, op access.Op, rank uint32, port uint16) (net.Conn, error) {
	conn, err := Socket(filepath.Join(c.dir, record.AccessSocket))(ctx)
	if err != nil {
		return nil, c.explain(ctx, err)
	}
	return conn, access.Ask(ctx, conn, access.Request{Op: op, Worker: wire.Key{Rank: rank}, Port: port})
}

// Forward forwards a port of localhost to a worker, for this user only, until ctx or the run ends.
// It calls opened with the local port, and failed for each connection that does not reach the worker.
func (c *RunClient) Forward(ctx context.Context, rank uint32, port uint16, opened func(here int), failed func(error)) error {
	watch, err := c.DialWorker(ctx, access.Watch, rank, port)
	if err != nil {
		return err
	}
	defer watch.Close()
	defer context.AfterFunc(ctx, func() { watch.Close() })()

	listeners, err := listenFrom(ctx, int(port))
	if err != nil {
		return err
	}
	opened(listeners[0].Addr().(*net.TCPAddr).Port)

	handle := func(conn net.Conn) {
		if !access.FromOwnUser(conn) {
			access.Reset(conn)
		} else if to, err := c.DialWorker(ctx, access.Dial, rank, port); err != nil {
			failed(err)
			access.Reset(conn)
		} else {
			access.Join(ctx, conn, to)
		}
	}
	for _, l := range listeners {
		defer l.Close()
		go access.Serve(l, maxForwarded, handle)
	}

	watch.Read(make([]byte, 1)) //nolint:errcheck // blocks until either side closes the connection
	return nil
}

// listenFrom listens at the first port, from the given one on, that is free on all loopback
// addresses. Clients resolve localhost to either address, so another user must not get one of them.
func listenFrom(ctx context.Context, first int) ([]net.Listener, error) {
	hosts := []string{"127.0.0.1"}
	if l, err := listenAt(ctx, []string{"::1"}, 0); err == nil { // many hosts have no IPv6
		l[0].Close()
		hosts = append(hosts, "::1")
	}
	for port := first; port <= math.MaxUint16; port++ {
		if listeners, err := listenAt(ctx, hosts, port); err == nil {
			return listeners, nil
		}
	}
	return nil, fmt.Errorf("no local port from %d upwards is free", first)
}

// listenAt listens at a port on all of the given addresses. If one fails, it closes the others.
func listenAt(ctx context.Context, hosts []string, port int) ([]net.Listener, error) {
	var listeners []net.Listener
	for _, host := range hosts {
		l, err := new(net.ListenConfig).Listen(ctx, "tcp", net.JoinHostPort(host, strconv.Itoa(port)))
		if err != nil {
			for _, l := range listeners {
				l.Close()
			}
			return nil, err
		}
		listeners = append(listeners, l)
	}
	return listeners, nil
}

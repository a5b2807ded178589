package gateway

import (
	"context"
	"fmt"
	"math"
	"net"
	"strconv"

	"github.com/zorilla-grid/zorilla/launcher/runs"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/access"
	"github.com/zorilla-grid/zorilla/pilot/share"
)

// Dial asks the gateway of a run for something of a worker.
func Dial(ctx context.Context, run *runs.Control, op access.Op, rank uint32, port uint16) (net.Conn, error) {
	c, err := run.Dial(ctx, runs.AccessSocket)
	if err != nil {
		return nil, err
	}
	return c, access.Ask(ctx, c, access.Request{Op: op, Worker: wire.Key{Rank: rank}, Port: port})
}

// Forward makes a port of a worker one of localhost, for this user, until the context or the run ends.
// It calls opened with the port here, and failed for each connection that does not reach the worker.
func Forward(ctx context.Context, run *runs.Control, rank uint32, port uint16, opened func(here int), failed func(error)) error {
	watch, err := Dial(ctx, run, access.Watch, rank, port)
	if err != nil {
		return err
	}
	defer watch.Close()
	defer context.AfterFunc(ctx, func() { watch.Close() })()
	l, err := listenFrom(ctx, int(port))
	if err != nil {
		return err
	}
	defer l.Close()
	opened(l.Addr().(*net.TCPAddr).Port)
	go access.Serve(l, maxClients/2, func(c net.Conn) {
		if !share.FromOwnUser(c) {
			access.Reset(c)
		} else if to, err := Dial(ctx, run, access.Dial, rank, port); err != nil {
			failed(err)
			access.Reset(c)
		} else {
			access.Join(ctx, c, to)
		}
	})
	watch.Read(make([]byte, 1)) //nolint:errcheck // it waits for either end
	return nil
}

// listenFrom listens at the first free port from one on.
func listenFrom(ctx context.Context, first int) (l net.Listener, err error) {
	for port := first; port <= math.MaxUint16; port++ {
		// A listener for IPv6 alone would get the browser's connections.
		if !share.SeenListening(uint16(port)) {
			if l, err = new(net.ListenConfig).Listen(ctx, "tcp", "127.0.0.1:"+strconv.Itoa(port)); err == nil {
				return l, nil
			}
		}
	}
	return nil, fmt.Errorf("no port from %d on is free here", first)
}

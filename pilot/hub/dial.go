package hub

import (
	"context"
	"io"
	"net"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

const (
	dialTimeout     = 15 * time.Second // timeout for connecting to a host of the site
	halfOpenTimeout = time.Minute      // timeout for one direction of a connection to end after the other
)

// serveDial connects a launcher to an address that the hub's host can reach.
func serveDial(ctx context.Context, s *transport.Stream, d *wire.Dial) {
	dialer := net.Dialer{Timeout: dialTimeout}
	c, err := dialer.DialContext(ctx, "tcp", d.Address)
	if err != nil {
		transport.Reply(s, &wire.Accepted{Error: wire.Text(err.Error())})
		return
	}

	conn := c.(*net.TCPConn)
	defer c.Close()
	if !transport.Reply(s, &wire.Accepted{}) {
		return
	}

	stop := context.AfterFunc(ctx, func() { c.Close() })
	defer stop()

	// Errors of CloseWrite and SetReadDeadline mean that the connection is closed, which ends the other copy.
	var upload sync.WaitGroup
	upload.Go(func() {
		if _, err := io.Copy(conn, s); err != nil {
			c.Close()
			return
		}
		_ = conn.CloseWrite()
		_ = conn.SetReadDeadline(time.Now().Add(halfOpenTimeout))
	})

	if _, err := io.Copy(s, conn); err != nil {
		s.Reset()
	} else {
		_ = s.CloseWrite()
		_ = s.SetReadDeadline(time.Now().Add(halfOpenTimeout))
	}
	upload.Wait()
}

package transport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/routing"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

const (
	redialTimeout = 2 * time.Second // timeout for dialling a further connection
	idleTimeout   = 2 * time.Minute // idle time after which a direct connection made for bulk data is closed
)

// dialAgain opens a further connection, for one stream, to a node that is already connected directly. The
// two ends negotiate over the existing connection. They exchange only their local addresses, without
// asking other nodes for observed ones.
func (r *puncher) dialAgain(ctx context.Context, id wire.NodeID) (net.Conn, error) {
	s, err := r.e.openTo(ctx, id, wire.StreamReach)
	if err != nil {
		return nil, err
	}
	defer s.Close()
	defer context.AfterFunc(ctx, s.Reset)()
	if !s.peer.Direct {
		return nil, fmt.Errorf("%w: the direct connection has closed", ErrNoRoute)
	}
	a, err := r.prepare(ctx, s)
	if err != nil {
		return nil, err
	}
	defer a.close()
	asks, answers := routing.Calls(a.own, a.other, a.sameSite)
	if len(asks) == 0 && len(answers) == 0 {
		return nil, errors.New("neither node can dial the other")
	}
	if err := wire.WriteFrame(s, &wire.Punch{Go: true, Timeout: redialTimeout}); err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, redialTimeout)
	defer cancel()
	for f := range a.run(ctx, asks, routing.Reverse) {
		return f.conn, nil
	}
	return nil, errors.New("no connection attempt succeeded")
}

// closeWhenIdle closes a direct connection that was made for bulk streams once it has been idle for
// idleTimeout. One check earlier, it hides the connection from new streams, so that none is interrupted.
func (e *Endpoint) closeWhenIdle(c *carrier) {
	const looks = 8
	tick := time.NewTicker(idleTimeout / looks)
	defer tick.Stop()
	for idle := 0; idle <= looks; {
		select {
		case <-tick.C:
		case <-c.mux.Session.CloseChan():
			return
		}
		e.mu.Lock()
		idle++
		if c.mux.Session.NumStreams() > 0 || len(c.lanes) > 0 {
			idle = 0
		}
		if n := e.nodes[c.peer.ID]; idle == looks && n != nil {
			n.carriers = slices.DeleteFunc(n.carriers, func(x *carrier) bool { return x == c })
			e.pruneLocked(n)
		}
		e.mu.Unlock()
	}
	c.close(errIdle)
}

var errIdle = errors.New("the connection was closed because it was idle")

package transport

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/overlay/routing"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// redialTimeout is the timeout for dialling a further connection.
const redialTimeout = 2 * time.Second

// dialAgain opens a further connection, for one stream, to a node that is already connected directly. The
// two ends negotiate over the existing connection. They exchange only their local addresses, without
// asking other nodes for observed ones.
func (pn *puncher) dialAgain(ctx context.Context, id wire.NodeID) (net.Conn, error) {
	s, err := pn.streams.openTo(ctx, id, wire.StreamReach)
	if err != nil {
		return nil, err
	}
	defer s.Close()
	defer context.AfterFunc(ctx, s.Reset)()
	if !s.peer.Direct {
		return nil, fmt.Errorf("%w: the direct connection has closed", ErrNoRoute)
	}

	a, err := pn.prepare(ctx, s)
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

	ctx, cancel := timing.WithTimeout(ctx, redialTimeout)
	defer cancel()

	for f := range a.run(ctx, asks, routing.Reverse) {
		return f.conn, nil
	}
	return nil, errors.New("no connection attempt succeeded")
}

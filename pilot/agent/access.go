package agent

import (
	"context"
	"net"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// An AccessFunc answers a stream of [wire.StreamAccess].
type AccessFunc func(ctx context.Context, c net.Conn, from transport.Peer)

// HandleAccess says who answers these streams. Until then they are refused.
func (a *Agent) HandleAccess(f AccessFunc) { a.access.Store(&f) }

func (a *Agent) serveAccess(ctx context.Context, s *transport.Stream) {
	if handle := a.access.Load(); handle != nil {
		(*handle)(ctx, s, s.Peer())
	}
}

// OpenAccess opens such a stream.
func (a *Agent) OpenAccess(ctx context.Context, node wire.NodeID) (net.Conn, error) {
	s, err := a.OpenStream(ctx, node, wire.StreamAccess)
	if err != nil {
		return nil, err
	}
	return s, nil
}

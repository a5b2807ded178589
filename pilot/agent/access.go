package agent

import (
	"context"
	"net"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// OpenAccess opens a stream of kind [wire.StreamAccess].
func (a *Agent) OpenAccess(ctx context.Context, node wire.NodeID) (net.Conn, error) {
	s, err := a.OpenStream(ctx, node, wire.StreamAccess)
	if err != nil {
		return nil, err
	}
	return s, nil
}

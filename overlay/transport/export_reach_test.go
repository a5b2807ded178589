package transport

import (
	"context"
	"net"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// OpenReach opens the stream on which nodes talk about direct connections.
func (e *Endpoint) OpenReach(ctx context.Context, id wire.NodeID) (*Stream, error) {
	return e.openTo(ctx, id, wire.StreamReach)
}

// Welcome serves one connection that a test has accepted.
func (e *Endpoint) Welcome(conn net.Conn) error { return e.welcome(conn, TCP) }

// Readers are the readers of replies, with the kinds of message that each takes.
var Readers = map[string]struct {
	Read  func(net.Conn) error
	Takes []wire.Kind
}{
	"open":  {func(c net.Conn) error { return readAccepted(c) }, []wire.Kind{wire.KindAccepted}},
	"lane":  {func(c net.Conn) error { return readLane(c) }, []wire.Kind{wire.KindLane, wire.KindAccepted}},
	"punch": {func(c net.Conn) error { _, err := readPunch(c); return err }, []wire.Kind{wire.KindPunch}},
	"reach": {func(c net.Conn) error { return (&punch{port: 1, shows: make([]byte, wire.ReachSecret)}).exchange(c) }, []wire.Kind{wire.KindReach}},
}

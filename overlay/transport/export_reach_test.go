package transport

import (
	"context"
	"net"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Errors that reach a test only as text, from a peer or in a log.
var (
	ErrBadSource       = errBadSource
	ErrFirstFrame      = errFirstFrame
	ErrHandshake       = errHandshake
	ErrNoHandler       = errNoHandler
	ErrNoSigner        = errNoSigner
	ErrNotTLS          = errNotTLS
	ErrPunchTooSoon    = errPunchTooSoon
	ErrTooManyPunches  = errTooManyPunches
	ErrUnauthenticated = errUnauthenticated
)

// MaxAnsweredPunches is how many hole punches a node answers at a time.
const MaxAnsweredPunches = maxAnsweredPunches

// LogAltered is the warning about a stream that was tampered with.
const LogAltered = logAltered

// OpenReach opens the stream on which two nodes negotiate a direct connection.
func (e *Endpoint) OpenReach(ctx context.Context, id wire.NodeID) (*Stream, error) {
	return e.streams.openTo(ctx, id, wire.StreamReach)
}

// TimeOutCarriers closes all connections as if they had been silent for too long.
func (e *Endpoint) TimeOutCarriers() {
	for _, c := range e.carriers.list() {
		c.close(ErrSilent)
	}
}

// ServeConn serves one connection that a test has accepted.
func (e *Endpoint) ServeConn(conn net.Conn) error { return e.acceptor.serveConn(conn, TCP) }

// Readers lists the functions that read replies, with the kinds of message that each accepts.
var Readers = map[string]struct {
	Read    func(net.Conn) error
	Accepts []wire.Kind
}{
	"open":  {func(c net.Conn) error { return readAccepted(c) }, []wire.Kind{wire.KindAccepted}},
	"lane":  {func(c net.Conn) error { return readLane(c) }, []wire.Kind{wire.KindLane, wire.KindAccepted}},
	"punch": {func(c net.Conn) error { _, err := readPunch(c); return err }, []wire.Kind{wire.KindPunch}},
	"reach": {func(c net.Conn) error {
		return (&punch{port: 1, ownSecret: make([]byte, wire.ReachSecret)}).exchange(c)
	}, []wire.Kind{wire.KindReach}},
}

// LoopbackTag returns the tag that a node without addresses sends with a secret.
func LoopbackTag(n Network, node wire.NodeID, secret []byte) []byte {
	return (&punch{network: n}).loopbackTag(node, secret)
}

package transport

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"net"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/overlay/transport/mux"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Limits of lanes, the separate connections that each carry the data of one stream.
const (
	maxLanes        = 256              // separate data connections that one multiplexed connection may authorise at a time
	laneTimeout     = 10 * time.Second // timeout for negotiating and connecting a separate data connection
	laneDialTimeout = 5 * time.Second  // timeout for dialling a separate data connection
	laneRetry       = time.Minute      // how long no separate data connection to a peer is requested after a failure
)

// maxNegotiating is how many lanes one end of a carrier negotiates at a time. Each counts towards the peer's
// maxSetups until it is connected. Without this limit, several large downloads that start together would keep the
// peer from accepting any other stream, including those that are needed to dial the lanes.
// See TestLaneNegotiationFreesItsPlace.
const maxNegotiating = maxSetups / 4

// laneMagic is the first bytes of a separate data connection (a [lane]), and is followed by the one-time
// secret that authorises it. Its first byte differs from that of TLS and of the multiplexer.
const laneMagic = "Zlane/1\n"

type ticket [wire.TicketSize]byte

// A ticketTable holds the one-time secrets of the lanes that peers are about to dial. The zero value is empty. It
// is safe for concurrent use.
type ticketTable struct {
	mu      sync.Mutex
	pending map[ticket]*pendingLane
}

// A pendingLane is a separate data connection (a [lane]) that the peer has not dialled yet.
type pendingLane struct {
	kind CarrierKind // of the carrier on which the secret was agreed
	conn chan net.Conn
}

var errNoLane = errors.New("no separate connection is available for the stream")

// expect registers the one-time secret t for a separate data connection, until forget is called. The
// channel delivers the connection that presents the secret.
func (tt *ticketTable) expect(t ticket, kind CarrierKind) (conn <-chan net.Conn, forget func()) {
	w := &pendingLane{kind: kind, conn: make(chan net.Conn, 1)}
	tt.mu.Lock()
	defer tt.mu.Unlock()

	if tt.pending == nil {
		tt.pending = make(map[ticket]*pendingLane)
	}

	tt.pending[t] = w
	return w.conn, func() {
		tt.mu.Lock()
		delete(tt.pending, t)
		tt.mu.Unlock()
		select {
		case conn := <-w.conn:
			conn.Close()
		default:
		}
	}
}

// redeem passes a new data connection to the goroutine that waits for its secret t. A secret is valid
// once, and only on a listener of the same kind as the connection on which it was agreed.
func (tt *ticketTable) redeem(t ticket, kind CarrierKind, conn net.Conn) error {
	tt.mu.Lock()
	defer tt.mu.Unlock()
	w := tt.pending[t]
	if w == nil || w.kind != kind {
		return errors.New("the one-time secret of the data connection is unknown or has expired")
	}
	delete(tt.pending, t)
	w.conn <- conn
	return nil
}

// classifyConn classifies an accepted connection by its first byte. If it is a separate data connection
// for one stream, classifyConn passes it to the goroutine that waits for it and returns nil. It returns
// any other connection with the first byte still readable.
func (tt *ticketTable) classifyConn(conn net.Conn, kind CarrierKind) (net.Conn, error) {
	_ = conn.SetReadDeadline(time.Now().Add(openTimeout))
	var first [1]byte
	if _, err := io.ReadFull(conn, first[:]); err != nil {
		return nil, err
	}

	if first[0] != laneMagic[0] {
		_ = conn.SetReadDeadline(time.Time{})
		return &firstConn{Conn: conn, first: first[:]}, nil
	}

	var rest [len(laneMagic) - 1 + wire.TicketSize]byte
	if _, err := io.ReadFull(conn, rest[:]); err != nil {
		return nil, fmt.Errorf("read the one-time secret that authorises the data connection: %w", err)
	}
	if string(rest[:len(laneMagic)-1]) != laneMagic[1:] {
		return nil, errors.New("the connection uses an unknown protocol")
	}

	_ = conn.SetReadDeadline(time.Time{})
	return nil, tt.redeem(ticket(rest[len(laneMagic)-1:]), kind, conn)
}

// firstConn replays the first byte of a connection, which has already been read.
type firstConn struct {
	net.Conn
	first   []byte
	protect func() // keeps the connection from being closed to make room for other unauthenticated connections; set if it is passed to [Config].Request
}

func (c *firstConn) Read(p []byte) (int, error) {
	if len(c.first) == 0 {
		return c.Conn.Read(p)
	}
	n := copy(p, c.first)
	c.first = c.first[n:]
	return n, nil
}

// redial returns a function that opens another connection to the remote address of conn, or nil if conn is
// not TCP.
func redial(conn net.Conn) func(context.Context) (io.ReadWriteCloser, error) {
	tcp, ok := conn.(*net.TCPConn)
	if !ok {
		return nil
	}

	to := tcp.RemoteAddr().String()
	return func(ctx context.Context) (io.ReadWriteCloser, error) {
		var d net.Dialer
		return d.DialContext(ctx, "tcp", to)
	}
}

// canOpenLane reports whether a separate data connection (a [lane]) to the peer may be requested. It also
// returns this end's dial function, which is nil if the peer must dial.
func (c *carrier) canOpenLane() (dial func(context.Context) (io.ReadWriteCloser, error), ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.dialled.more, len(c.lanes) < maxLanes && time.Now().After(c.laneRetryAt)
}

// laneFailed records that opening a separate data connection to the peer has failed, so that none is
// requested for the duration laneRetry.
func (c *carrier) laneFailed() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.laneRetryAt = time.Now().Add(laneRetry)
}

// openLane opens a stream whose bytes go over a separate connection (a [lane]). The caller must still read
// the answer to o from the lane. An error that matches [errNoLane] means that the stream must use the
// multiplexed connection c instead.
func (c *carrier) openLane(ctx context.Context, o *wire.Open) (*lane, error) {
	select {
	case c.negotiating <- struct{}{}:
		defer func() { <-c.negotiating }()
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: %w", errNoLane, context.Cause(ctx))
	}

	dial, ok := c.canOpenLane()
	if !ok {
		return nil, errNoLane
	}

	st, err := c.mux.OpenStream()
	if err != nil {
		return nil, fmt.Errorf("open a stream: %w", err)
	}

	limited, cancel := timing.WithTimeout(ctx, laneTimeout)
	defer cancel()
	defer context.AfterFunc(limited, st.Reset)()
	l, err := c.negotiateLane(limited, st, o, dial)
	if err != nil {
		st.Reset()
		if ctx.Err() == nil { // a cancellation by the caller does not count as a failure to connect
			c.laneFailed()
		}
		return nil, fmt.Errorf("%w: %w", errNoLane, err)
	}

	_ = st.Close()
	return l, nil
}

// negotiateLane negotiates a separate data connection (a [lane]) with the peer and connects it.
func (c *carrier) negotiateLane(ctx context.Context, st *mux.Stream, o *wire.Open, dial func(context.Context) (io.ReadWriteCloser, error)) (*lane, error) {
	var t ticket
	rand.Read(t[:])
	request := *o
	request.Ticket = t[:]
	request.Call = dial == nil
	var arrived <-chan net.Conn
	if request.Call {
		var forget func()
		arrived, forget = c.tickets.expect(t, c.kind)
		defer forget()
	}

	if err := wire.WriteFrame(st, &request); err != nil {
		return nil, err
	}

	var conn net.Conn
	if !request.Call {
		var err error
		if conn, err = connectLane(ctx, dial); err != nil {
			return nil, err
		}
	}

	if err := readLane(st); err != nil {
		if conn != nil {
			conn.Close()
		}
		return nil, err
	}

	if request.Call {
		select {
		case conn = <-arrived:
		case <-ctx.Done():
			return nil, ctx.Err()
		}
	} else if err := sendTicket(conn, t); err != nil {
		return nil, err
	}
	return c.addLane(conn)
}

func connectLane(ctx context.Context, dial func(context.Context) (io.ReadWriteCloser, error)) (net.Conn, error) {
	ctx, cancel := timing.WithTimeout(ctx, laneDialTimeout)
	defer cancel()
	rwc, err := dial(ctx)
	if err != nil {
		return nil, err
	}
	return mux.Conn(rwc), nil
}

// sendTicket sends the one-time secret that authorises a new data connection. The write is small enough
// not to block.
func sendTicket(conn net.Conn, t ticket) error {
	if _, err := conn.Write(append([]byte(laneMagic), t[:]...)); err != nil {
		conn.Close()
		return fmt.Errorf("send the one-time secret that authorises the data connection: %w", err)
	}
	return nil
}

func readLane(st io.Reader) error {
	m, err := wire.ReadFrame(st, maxAccepted)
	if err != nil {
		return err
	}
	switch m := m.(type) {
	case *wire.Lane:
		return nil
	case *wire.Accepted:
		return fmt.Errorf("%w: %s", ErrRefused, m.Error)
	}
	return fmt.Errorf("%w: got %T in answer to a request for a separate data connection", wire.ErrInvalid, m)
}

// acceptLane sets up the separate data connection (a [lane]) that an incoming stream requests.
func (c *carrier) acceptLane(ctx context.Context, st *mux.Stream, o *wire.Open) (*lane, error) {
	dial, ok := c.canOpenLane()
	if !ok || (o.Call && dial == nil) {
		return nil, errNoLane
	}

	ctx, cancel := timing.WithTimeout(ctx, laneTimeout)
	defer cancel()

	_ = st.SetDeadline(time.Now().Add(laneTimeout))
	t := ticket(o.Ticket)
	if o.Call {
		conn, err := connectLane(ctx, dial)
		if err == nil {
			err = sendTicket(conn, t)
		}
		if err != nil {
			c.laneFailed()
			return nil, fmt.Errorf("%w: %w", errNoLane, err)
		}
		if err := wire.WriteFrame(st, &wire.Lane{}); err != nil {
			conn.Close()
			return nil, err
		}
		return c.addLane(conn)
	}

	arrived, forget := c.tickets.expect(t, c.kind)
	defer forget()
	if err := wire.WriteFrame(st, &wire.Lane{}); err != nil {
		return nil, err
	}

	select {
	case conn := <-arrived:
		return c.addLane(conn)
	case <-ctx.Done():
		return nil, fmt.Errorf("%w: the peer did not connect in time", errNoLane)
	case <-c.mux.Session.CloseChan():
		return nil, mux.ErrCarrierClosed
	}
}

package transport

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport/mux"
	"github.com/zorilla-grid/zorilla/overlay/transport/throttle"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

const (
	openTimeout = 5 * time.Second  // timeout for a stream's first frame, and for each phase of the handshake of an unauthenticated connection
	dialTimeout = 20 * time.Second // timeout for opening a stream through all hubs
	linger      = 2 * time.Minute  // how long a closed stream waits for the end of the other direction
	maxOpen     = 1 << 10          // maximum bytes in the first frame
	maxAccepted = 2 << 10          // maximum bytes in the answer to the first frame
	tlsPiece    = 16<<10 - 64      // payload whose TLS record fits in one frame
)

// A rawStream is the layer below a [Stream]: one connection or multiplexed stream (a [pipe]), or a bulk
// transfer that can move from one to another (a [flow]).
type rawStream interface {
	Close() error
	Reset()
	SetDeadline(time.Time) error
	SetReadDeadline(time.Time) error
	SetWriteDeadline(time.Time) error
}

// tlsStream wraps a TLS connection so that each record fits in one frame of the multiplexer. It implements
// [duplex].
type tlsStream struct{ *meteredTLS }

// Write writes records that each fit a frame of the multiplexer.
func (s tlsStream) Write(p []byte) (int, error) {
	var done int
	for done < len(p) {
		n, err := s.meteredTLS.Write(p[done:min(done+tlsPiece, len(p))])
		done += n
		if err != nil {
			return done, err
		}
	}
	return done, nil
}

// A Stream is a mutually authenticated byte stream to another node. It implements [net.Conn]. One Read and
// one Write may run at the same time.
//
// Deadlines work as usual, with two exceptions. A Write that times out leaves the stream unusable. So does
// a Read that times out on a bulk stream over a connection without deadlines, such as an SSH channel.
//
// Read returns io.EOF only if the peer has called CloseWrite or Close. Any other end of the data is
// [ErrReset].
type Stream struct {
	conn duplex
	raw  rawStream
	peer Peer
	self wire.NodeID
	site string // this node's site
	kind wire.StreamKind
	gone chan struct{} // closed when the stream is over on this side

	inTransit bool // see [isTransit]

	// spawn runs the goroutine that closes or resets the stream. It returns false if the endpoint is
	// closed.
	spawn func(func()) bool
	log   *onceLog
	limit *throttle.Throttle // throttle for bulk data; may be nil

	writers atomic.Int32
	closed  atomic.Bool
	once    sync.Once
	reading sync.Mutex
}

// Peer returns the node at the other end.
func (s *Stream) Peer() Peer { return s.peer }

// Far reports whether the peer is at another site and is not connected by a local socket.
func (s *Stream) Far() bool { return s.peer.Site != s.site && s.peer.Path != wire.PathLocal }

// DirectTCP reports whether the stream leads to the peer over TCP, without a hub or an SSH login in between. Only
// then is each lane certain to be a TCP connection of its own.
func (s *Stream) DirectTCP() bool {
	return s.peer.Direct && s.peer.Path != wire.PathLocal && s.peer.Path != wire.PathSSH
}

// RequestLane starts moving a bulk stream to a connection of its own, and does not wait for that. Otherwise a
// stream moves only after it has carried much data, which takes long if many streams share a slow carrier.
// RequestLane does nothing on other kinds of stream, or if the peer has opened the stream.
func (s *Stream) RequestLane() {
	if f, ok := s.conn.(*flow); ok && f.opener {
		f.startLane()
	}
}

// Kind returns the kind of the stream.
func (s *Stream) Kind() wire.StreamKind { return s.kind }

// Read implements [net.Conn].
func (s *Stream) Read(p []byte) (int, error) {
	s.reading.Lock()
	defer s.reading.Unlock()
	if s.closed.Load() {
		return 0, s.closedError("read")
	}
	n, err := s.conn.Read(p)
	if err != nil && err != io.EOF {
		err = s.wrap("read", err)
	}
	if n > 0 && s.limit.Take(n) != nil && err == nil {
		err = s.closedError("read")
	}
	return n, err
}

// Write implements [net.Conn].
func (s *Stream) Write(p []byte) (int, error) {
	s.writers.Add(1)
	defer s.writers.Add(-1)
	if s.closed.Load() {
		return 0, s.closedError("write")
	}
	n, err := s.write(p)
	if err != nil {
		err = s.wrap("write", err)
	}
	return n, err
}

// write writes p at the rate that the throttle allows.
func (s *Stream) write(p []byte) (done int, err error) {
	if s.limit == nil {
		return s.conn.Write(p)
	}
	for done < len(p) && err == nil {
		piece := p[done:min(done+s.limit.Step(), len(p))]
		if err = s.limit.Take(len(piece)); err != nil {
			return done, err
		}
		var n int
		n, err = s.conn.Write(piece)
		done += n
	}
	return done, err
}

func (s *Stream) closedError(op string) error {
	return fmt.Errorf("%s: stream to %s: %w (%w)", op, s.peer.ID.Short(), ErrClosed, net.ErrClosed)
}

// logAltered is the warning about a stream that fails the integrity check of TLS.
const logAltered = "stream data was altered in transit"

// wrap classifies the error of an operation as a close, a timeout or a reset.
func (s *Stream) wrap(op string, err error) error {
	switch {
	case s.closed.Load():
		return s.closedError(op)
	case isTimeout(err):
		return fmt.Errorf("%s: stream to %s: %w", op, s.peer.ID.Short(), os.ErrDeadlineExceeded)
	case errors.Is(err, ErrClosed):
		return err
	}
	if tls, ok := errors.AsType[*net.OpError](err); ok && tls.Op == "local error" {
		// TLS has rejected the data: a party between the two ends has dropped, changed or reordered bytes.
		s.log.warn(logAltered, s, err)
	}
	return fmt.Errorf("%s: stream to %s: %w: %w", op, s.peer.ID.Short(), ErrReset, err)
}

// CloseWrite closes the sending direction. The peer reads io.EOF after the data already written. This end
// can still read.
func (s *Stream) CloseWrite() error {
	s.writers.Add(1)
	defer s.writers.Add(-1)
	if s.closed.Load() {
		return s.closedError("close")
	}
	if err := s.conn.CloseWrite(); err != nil {
		return s.wrap("close", err)
	}
	return nil
}

// Close closes the stream without waiting. Data already written is still delivered, followed by io.EOF,
// provided that the peer writes nothing more. Unread incoming data resets the stream, and so does a Close
// during a Write. Close may be called more than once.
func (s *Stream) Close() error {
	s.once.Do(func() {
		s.closed.Store(true)
		if !s.spawn(s.finish) {
			close(s.gone)
		}
	})
	return nil
}

// Reset aborts the stream. Reads and writes fail at both ends, and data in transit may be lost.
func (s *Stream) Reset() {
	s.once.Do(func() {
		s.closed.Store(true)
		if !s.spawn(func() { defer close(s.gone); s.raw.Reset() }) {
			close(s.gone)
		}
	})
}

// finish closes the stream gracefully if possible, and resets it otherwise.
func (s *Stream) finish() {
	defer close(s.gone)
	if s.writers.Load() > 0 {
		s.raw.Reset()
		return
	}

	late := time.AfterFunc(dialTimeout, s.raw.Reset)
	err := s.conn.CloseWrite()
	if !late.Stop() || err != nil {
		s.raw.Reset()
		return
	}

	// Wake any blocked reader, then wait for the end of the other direction. Later calls of Read fail at once.
	if !s.reading.TryLock() {
		_ = s.raw.SetReadDeadline(time.Now())
		s.reading.Lock()
	}
	s.reading.Unlock()
	_ = s.raw.SetReadDeadline(time.Now().Add(linger))
	n, err := io.CopyN(io.Discard, s.conn, 1)
	if n > 0 || (err != io.EOF && !isTimeout(err)) {
		s.raw.Reset() // the peer is still sending, or is gone
		return
	}
	_ = s.raw.Close()
}

// SetDeadline implements [net.Conn].
func (s *Stream) SetDeadline(t time.Time) error { return s.raw.SetDeadline(t) }

// SetReadDeadline implements [net.Conn].
func (s *Stream) SetReadDeadline(t time.Time) error { return s.raw.SetReadDeadline(t) }

// SetWriteDeadline implements [net.Conn].
func (s *Stream) SetWriteDeadline(t time.Time) error { return s.raw.SetWriteDeadline(t) }

// nodeAddr is a node's identity as an address.
type nodeAddr wire.NodeID

func (nodeAddr) Network() string  { return "zorilla" }
func (a nodeAddr) String() string { return wire.NodeID(a).String() }

// LocalAddr returns this node's identity.
func (s *Stream) LocalAddr() net.Addr { return nodeAddr(s.self) }

// RemoteAddr returns the other node's identity.
func (s *Stream) RemoteAddr() net.Addr { return nodeAddr(s.peer.ID) }

// offerStream sends the first frame of a stream and waits for the answer. The caller enforces a timeout by
// resetting the stream.
func offerStream(st *mux.Stream, o *wire.Open) error {
	offered, err := beginOffer(st, o)
	if err != nil {
		return err
	}
	return offered.answer()
}

// An offeredStream is a stream that the peer may not have accepted yet. It can already be written to, so a
// handshake shares its round trip with the offer.
type offeredStream struct {
	*mux.Stream
	answer func() error // waits for the peer's answer, and may be called repeatedly
}

// beginOffer sends the first frame of a stream.
func beginOffer(st *mux.Stream, o *wire.Open) (*offeredStream, error) {
	st.Bulk = isBulk(o.Stream)
	if err := wire.WriteFrame(st, o); err != nil {
		return nil, fmt.Errorf("open a stream: %w", err)
	}
	return &offeredStream{st, sync.OnceValue(func() error { return readAccepted(st) })}, nil
}

// Read returns the bytes that follow the peer's acceptance.
func (s *offeredStream) Read(p []byte) (int, error) {
	if err := s.answer(); err != nil {
		return 0, err
	}
	return s.Stream.Read(p)
}

func readAccepted(r io.Reader) error {
	a, err := wire.ReadAs[*wire.Accepted](r, maxAccepted)
	if err != nil {
		return fmt.Errorf("open a stream: %w", err)
	}
	if a.Error != "" {
		return fmt.Errorf("open a stream: %w: %s", ErrRefused, a.Error)
	}
	return nil
}

// accept answers the first frame of a stream with an acceptance.
func accept(st io.Writer) error { return wire.WriteFrame(st, &wire.Accepted{}) }

// refuse answers the first frame of a stream with an error, and closes the stream.
func refuse(st io.WriteCloser, err error) {
	_ = wire.WriteFrame(st, &wire.Accepted{Error: reason(err)})
	_ = st.Close()
}

// reason returns an error's text for sending to a peer, truncated to 512 bytes and made valid UTF-8.
func reason(err error) string {
	text := err.Error()
	return strings.ToValidUTF8(text[:min(len(text), 512)], "?")
}

var errHandshake = errors.New("TLS handshake on a stream failed")

// secure authenticates the two ends of a stream with TLS, as client or as server.
func secure(ctx context.Context, id *ca.Identity, p pipe, kind wire.StreamKind, client bool) (*tls.Conn, Peer, error) {
	alpn := alpnStream(kind)
	config := id.TLSConfig(alpn)
	config.DynamicRecordSizingDisabled = true
	var under net.Conn = strictConn{p}
	if l, ok := p.(*lane); ok {
		under = newRecordConn(l)
	}
	c := tls.Server(under, config)
	if client {
		c = tls.Client(under, config)
	}
	if err := c.HandshakeContext(ctx); err != nil {
		return nil, Peer{}, fmt.Errorf("%w: %w", errHandshake, err)
	}
	m, err := id.Verify(c.ConnectionState(), alpn)
	return c, peerOf(m), err
}

// errTruncated is an end of file that the peer did not announce.
var errTruncated = errors.New("the connection ended unexpectedly")

// A strictConn turns an end of file below TLS into an error. Otherwise crypto/tls would accept it as the
// end of the data if it falls between two records.
type strictConn struct{ pipe }

func (c strictConn) Read(p []byte) (int, error) {
	n, err := c.pipe.Read(p)
	if err == io.EOF {
		err = errTruncated
	}
	return n, err
}

// isTimeout reports whether an error is about a deadline.
func isTimeout(err error) bool {
	t, ok := errors.AsType[net.Error](err)
	return ok && t.Timeout()
}

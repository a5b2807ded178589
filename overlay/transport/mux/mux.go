package mux

import (
	"bufio"
	"encoding/binary"
	"io"
	"net"
	"sync"
	"sync/atomic"
	"time"

	"github.com/hashicorp/yamux"
)

// Window and frame sizes of the multiplexer, in bytes. A window limits the data that one stream buffers at
// a receiver that does not read. Together with the transport's Config.MaxStreams, it bounds the memory that
// a peer can occupy.
const (
	SmallWindow = 1 << 20  // flow-control window for paths with a round-trip time up to 5 ms
	LocalWindow = 2 << 20  // flow-control window for local connections; the same as that of an SSH channel
	largeWindow = 16 << 20 // flow-control window for paths with a round-trip time of 100 ms
	windowRate  = 160e6    // throughput that windows are sized for, in bytes per second

	muxHeader     = 12
	SmallFrame    = 16<<10 - muxHeader // fills one TLS record, one write of 16 KiB
	fastFrame     = 64<<10 - muxHeader // fills four TLS records
	acceptBacklog = 256                // streams that wait to be accepted
	sendTimeout   = 75 * time.Second   // a frame that is unsent for this long fails its stream
	closeTimeout  = 5 * time.Minute    // how long a closed stream waits for the other end to close too
)

// WindowFor returns the window size in bytes for a path with the given round-trip time.
func WindowFor(rtt time.Duration) uint32 {
	return uint32(min(max(rtt.Seconds()*windowRate, SmallWindow), largeWindow))
}

// Mux is one connection with many streams on it.
type Mux struct {
	Session *yamux.Session
	config  *yamux.Config
	Pipe    *framePipe
	pace    *pacer

	// closing guards config.StreamCloseTimeout, see [Stream.Reset].
	closing sync.Mutex
}

// New starts multiplexing on conn, with the given window for each stream in bytes. Exactly one end must be
// the client. Closing the Mux closes conn.
func New(conn io.ReadWriteCloser, client bool, window uint32) (*Mux, error) {
	config := yamux.DefaultConfig()
	// Package transport detects dead connections itself, by the time since the last received byte.
	config.EnableKeepAlive = false
	config.AcceptBacklog = acceptBacklog
	config.MaxStreamWindowSize = window
	config.ConnectionWriteTimeout = sendTimeout
	config.StreamOpenTimeout = sendTimeout
	config.StreamCloseTimeout = closeTimeout
	config.LogOutput = io.Discard // yamux also returns the errors that it logs

	m := &Mux{config: config, Pipe: &framePipe{pipe: conn, start: time.Now()}}
	m.Pipe.frames.r = bufio.NewReader(readerFunc(m.Pipe.read))
	start := yamux.Server
	if client {
		start = yamux.Client
	}

	var err error
	if m.Session, err = start(m.Pipe, config); err != nil {
		return nil, err
	}
	m.pace = newPacer(m.Ping, m.Session.CloseChan())
	return m, nil
}

// Ping returns the round-trip time of a ping, including this end's queues.
func (m *Mux) Ping() (time.Duration, error) {
	start := time.Now()
	_, err := m.Session.Ping()
	return time.Since(start), err
}

// OpenStream opens a stream to the other end.
func (m *Mux) OpenStream() (*Stream, error) {
	y, err := m.Session.OpenStream()
	if err != nil {
		return nil, err
	}
	return &Stream{Stream: y, mux: m}, nil
}

// AcceptStream waits for a stream that the other end opens.
func (m *Mux) AcceptStream() (*Stream, error) {
	y, err := m.Session.AcceptStream()
	if err != nil {
		return nil, err
	}
	return &Stream{Stream: y, mux: m}, nil
}

// Close ends all streams and waits for the mux's goroutines.
func (m *Mux) Close() error {
	m.Pipe.calls.end()
	err := m.Session.Close()
	m.pace.wait()
	return err
}

// A Stream is one stream on a [Mux]. Close means that this end will neither send nor read any more, but
// data sent earlier is still delivered. Users of a stream mark the end of their data within the data
// itself, so that a half-close and a close remain distinct on every hop.
type Stream struct {
	*yamux.Stream
	mux    *Mux
	Bulk   bool // the stream carries much data, so its writes are paced to keep the connection's queues short
	closed bool // guarded by mux.closing
}

// Read implements [io.Reader]. After the connection has ended, it returns the data already received and
// then [io.EOF].
func (s *Stream) Read(p []byte) (int, error) {
	s.mux.Pipe.calls.enter(s)
	n, err := s.Stream.Read(p)
	if !s.mux.Pipe.calls.leave(s) || err != yamux.ErrTimeout { //nolint:errorlint // yamux does not wrap it
		return n, err
	}
	<-s.mux.Session.CloseChan() // the last frames are delivered by then
	s.expire()
	if n, err = s.Stream.Read(p); err == yamux.ErrTimeout { //nolint:errorlint // yamux does not wrap it
		err = io.EOF
	}
	return n, err
}

// Write implements [io.Writer]. It splits p into frames, so that other streams can send in between.
func (s *Stream) Write(p []byte) (int, error) {
	var done int
	for done < len(p) {
		frame := SmallFrame
		if s.mux.pace.fast() {
			frame = fastFrame
		}
		piece := p[done:min(done+frame, len(p))]
		if s.Bulk {
			if err := s.mux.pace.take(len(piece)); err != nil {
				return done, err
			}
		}

		s.mux.Pipe.calls.enter(s)
		n, err := s.Stream.Write(piece)
		done += n
		if s.mux.Pipe.calls.leave(s) && err == yamux.ErrTimeout { //nolint:errorlint // yamux does not wrap it
			err = ErrCarrierClosed
		}
		if err != nil {
			return done, err
		}
	}
	return done, nil
}

// Close closes the stream gracefully.
func (s *Stream) Close() error {
	s.mux.closing.Lock()
	defer s.mux.closing.Unlock()
	s.closed = true
	return s.Stream.Close()
}

// Reset aborts the stream, so that the peer's reads and writes fail. Yamux has no method for that, and
// sends a reset only when its timer for closed streams fires. Reset therefore sets that timeout to almost
// zero for this one stream.
func (s *Stream) Reset() {
	s.mux.closing.Lock()
	defer s.mux.closing.Unlock()
	if !s.closed && s.mux.Pipe.frames.mayReset(s.StreamID()) {
		s.mux.config.StreamCloseTimeout = time.Millisecond
	}
	s.closed = true
	_ = s.Stream.Close()
	s.mux.config.StreamCloseTimeout = closeTimeout
}

// EndWrite closes the sending direction.
func (s *Stream) EndWrite() error { return s.Close() }

// resetGrace is how long an end of file may turn out to be the first half of a reset.
const resetGrace = 200 * time.Millisecond

// ClosedCleanly reports whether an end of file was a clean close, and neither the end of the whole
// connection nor the first half of a reset.
func (s *Stream) ClosedCleanly() bool {
	if s.mux.Session.IsClosed() {
		return false
	}
	timer := time.NewTimer(resetGrace)
	defer timer.Stop()
	select {
	case <-timer.C:
	case <-s.mux.Session.CloseChan():
	}
	_, err := s.Read(make([]byte, 1))
	return err == io.EOF && !s.mux.Session.IsClosed()
}

// A framePipe writes a frame's header and body together, which saves a system call, a TLS record or an SSH
// packet per frame. It also records the time of the last read.
type framePipe struct {
	pipe   io.ReadWriteCloser
	start  time.Time
	last   atomic.Int64 // time of the last byte read, relative to start
	calls  calls
	frames frames

	// Used only by the mux's single writing goroutine.
	header  [muxHeader]byte
	pending bool
	buf     []byte
}

func (p *framePipe) Read(b []byte) (int, error) { return p.frames.Read(b) }

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(b []byte) (int, error) { return f(b) }

// read reads from the underlying connection.
func (p *framePipe) read(b []byte) (int, error) {
	n, err := p.pipe.Read(b)
	if n > 0 {
		p.last.Store(int64(time.Since(p.start)))
	}
	return n, p.check(err)
}

// check returns err. If err is not nil, the session is about to end, so check unblocks the calls in
// progress.
func (p *framePipe) check(err error) error {
	if err != nil {
		p.calls.end()
	}
	return err
}

// Silence returns the time since the last byte was received.
func (p *framePipe) Silence() time.Duration {
	return time.Since(p.start) - time.Duration(p.last.Load())
}

// Write buffers the header of a data frame until the next call, in which yamux writes the body.
func (p *framePipe) Write(b []byte) (int, error) {
	if p.pending {
		p.pending = false
		p.buf = append(append(p.buf[:0], p.header[:]...), b...)
		n, err := p.pipe.Write(p.buf)
		return max(n-muxHeader, 0), p.check(err)
	}
	if len(b) == muxHeader && b[typeAt] == typeData && binary.BigEndian.Uint32(b[lengthAt:]) > 0 {
		copy(p.header[:], b)
		p.pending = true
		return len(b), nil
	}
	n, err := p.pipe.Write(b)
	return n, p.check(err)
}

func (p *framePipe) Close() error {
	p.calls.end()
	return p.pipe.Close()
}

// LocalAddr and RemoteAddr provide the addresses for yamux's log.
func (p *framePipe) LocalAddr() net.Addr  { return Conn(p.pipe).LocalAddr() }
func (p *framePipe) RemoteAddr() net.Addr { return Conn(p.pipe).RemoteAddr() }

// Conn adapts any byte pipe to a net.Conn. If the pipe has no deadlines, setting one does nothing, and the
// caller must close the pipe to time out an operation.
func Conn(rwc io.ReadWriteCloser) net.Conn {
	if c, ok := rwc.(net.Conn); ok {
		return c
	}
	return PipeConn{rwc}
}

// PipeConn is a byte pipe without deadlines.
type PipeConn struct{ io.ReadWriteCloser }

type pipeAddr struct{}

func (pipeAddr) Network() string { return "pipe" }
func (pipeAddr) String() string  { return "pipe" }

func (PipeConn) LocalAddr() net.Addr              { return pipeAddr{} }
func (PipeConn) RemoteAddr() net.Addr             { return pipeAddr{} }
func (PipeConn) SetDeadline(time.Time) error      { return nil }
func (PipeConn) SetReadDeadline(time.Time) error  { return nil }
func (PipeConn) SetWriteDeadline(time.Time) error { return nil }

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

// Windows and frames of the multiplexer, in bytes. A window is what one stream
// may have buffered at a receiver that does not read: together with
// Config.MaxStreams it bounds the memory of an endpoint.
const (
	SmallWindow = 1 << 20  // paths up to 5 ms
	LocalWindow = 2 << 20  // what an SSH channel has itself
	largeWindow = 16 << 20 // paths of 100 ms
	windowRate  = 160e6    // bytes per second that a window is made for

	muxHeader  = 12
	SmallFrame = 16<<10 - muxHeader // fills one TLS record, one write of 16 KiB
	fastFrame  = 64<<10 - muxHeader // fills four
	acceptLog  = 256                // streams that wait to be accepted
	sendWait   = 75 * time.Second   // a frame that is still unsent then fails its stream
	closeWait  = 5 * time.Minute    // how long a closed stream waits for the other end to close too
)

// WindowFor returns the window for a path with a round trip time.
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

// New starts multiplexing on a pipe. Close ends it and the pipe.
func New(conn io.ReadWriteCloser, client bool, window uint32) (*Mux, error) {
	config := yamux.DefaultConfig()
	config.EnableKeepAlive = false // carriers look for any byte instead
	config.AcceptBacklog = acceptLog
	config.MaxStreamWindowSize = window
	config.ConnectionWriteTimeout = sendWait
	config.StreamOpenTimeout = sendWait
	config.StreamCloseTimeout = closeWait
	config.LogOutput = io.Discard // it logs what it also returns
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

// Ping returns how long a ping took, queues of this end included.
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

// Stream is one stream on a mux. Close says that this end neither sends nor
// wants anything more; what was sent before still arrives. A stream's user
// says where its data ends in the data itself, so that half-closing and closing
// are two things on all hops.
type Stream struct {
	*yamux.Stream
	mux    *Mux
	Bulk   bool // takes credit before it sends
	closed bool // the mux's closing guards it
}

// Read implements [io.Reader]. When the connection has ended it gives what has come, and then [io.EOF].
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

// Write sends in frames that leave room for other streams between them.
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

// Close ends the stream in good order.
func (s *Stream) Close() error {
	s.mux.closing.Lock()
	defer s.mux.closing.Unlock()
	s.closed = true
	return s.Stream.Close()
}

// Reset ends the stream so that the other end's reads and writes fail. yamux
// has no call for that; its timer for closed streams is the one thing that
// sends a reset, so it is set to (almost) nothing for this one stream.
func (s *Stream) Reset() {
	s.mux.closing.Lock()
	defer s.mux.closing.Unlock()
	if !s.closed && s.mux.Pipe.frames.mayReset(s.StreamID()) {
		s.mux.config.StreamCloseTimeout = time.Millisecond
	}
	s.closed = true
	_ = s.Stream.Close()
	s.mux.config.StreamCloseTimeout = closeWait
}

// EndWrite ends this end's direction.
func (s *Stream) EndWrite() error { return s.Close() }

// resetGrace is how long an end of file may turn out to be the first half of a reset.
const resetGrace = 200 * time.Millisecond

// Whole reports whether an end of file is one: neither the death of the carrier
// nor the first half of a reset.
func (s *Stream) Whole() bool {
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

// framePipe writes a frame's header and body at once, which saves a system
// call, a TLS record or an SSH packet per frame, and remembers when it last
// read anything.
type framePipe struct {
	pipe   io.ReadWriteCloser
	start  time.Time
	last   atomic.Int64 // of the last byte read, since start
	calls  calls
	frames frames

	// Of the mux's only writing goroutine.
	header  [muxHeader]byte
	pending bool
	buf     []byte
}

func (p *framePipe) Read(b []byte) (int, error) { return p.frames.Read(b) }

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(b []byte) (int, error) { return f(b) }

// read reads the connection itself.
func (p *framePipe) read(b []byte) (int, error) {
	n, err := p.pipe.Read(b)
	if n > 0 {
		p.last.Store(int64(time.Since(p.start)))
	}
	return n, p.note(err)
}

// note takes an error of the pipe, which will end the session.
func (p *framePipe) note(err error) error {
	if err != nil {
		p.calls.end()
	}
	return err
}

// Silence returns how long nothing has come.
func (p *framePipe) Silence() time.Duration {
	return time.Since(p.start) - time.Duration(p.last.Load())
}

// Write holds the header of a frame back until its body comes, which the mux
// writes next.
func (p *framePipe) Write(b []byte) (int, error) {
	if p.pending {
		p.pending = false
		p.buf = append(append(p.buf[:0], p.header[:]...), b...)
		n, err := p.pipe.Write(p.buf)
		return max(n-muxHeader, 0), p.note(err)
	}
	if len(b) == muxHeader && b[typeAt] == typeData && binary.BigEndian.Uint32(b[lengthAt:]) > 0 {
		copy(p.header[:], b)
		p.pending = true
		return len(b), nil
	}
	n, err := p.pipe.Write(b)
	return n, p.note(err)
}

func (p *framePipe) Close() error {
	p.calls.end()
	return p.pipe.Close()
}

// LocalAddr and RemoteAddr are what yamux logs.
func (p *framePipe) LocalAddr() net.Addr  { return Conn(p.pipe).LocalAddr() }
func (p *framePipe) RemoteAddr() net.Addr { return Conn(p.pipe).RemoteAddr() }

// Conn makes a net.Conn of any byte pipe. Deadlines of a pipe that has none
// are ignored: whoever bounds an operation closes the pipe instead.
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

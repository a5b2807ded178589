package unicore

import (
	"bufio"
	"bytes"
	"context"
	"crypto/tls"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/backends/shell"
	"github.com/zorilla-grid/zorilla/gat"
)

// The kinds of frames on a connection to a relay. A frame is its kind, the length of its data in two bytes,
// and the data. An empty frame of input or output ends that stream.
const (
	frameSecret    = 'a' // the first frame in each direction
	frameHeartbeat = 'h'
	frameExecute   = 'x' // to the relay: a command for sh
	frameStdin     = 'i'
	frameStdout    = 'o'
	frameStderr    = 'e'
	frameCredit    = 'c' // the receiver has consumed creditSize bytes of the stream whose kind is the data
	frameStatus    = 's' // the last frame from the relay: the exit status in one byte
)

// Each standard stream has its own flow control, so that both sides can always read their connection. The
// server forwards the connections of all its users on one thread, which a full connection would block.
const (
	maxFrame   = 32 << 10  // bytes of data in one frame
	window     = 2 << 20   // bytes that a sender may send before it needs credit
	creditSize = 256 << 10 // bytes that one credit allows
)

// A stream is a connection to a relay. One goroutine may receive while others send.
type stream struct {
	conn  *tls.Conn
	input *bufio.Reader
	close func()
}

// newStream returns a stream that is closed when ctx ends.
func newStream(ctx context.Context, conn *tls.Conn) *stream {
	ctx, cancel := context.WithCancel(ctx)
	context.AfterFunc(ctx, func() { conn.NetConn().Close() }) // unlike conn.Close, this never blocks
	return &stream{conn: conn, input: bufio.NewReader(conn), close: cancel}
}

func (s *stream) send(kind byte, data []byte) error {
	frame := binary.BigEndian.AppendUint16([]byte{kind}, uint16(len(data)))
	_, err := s.conn.Write(append(frame, data...))
	return err
}

// receive returns the next frame. It fails if the relay is silent for silenceTimeout.
func (s *stream) receive() (kind byte, data []byte, err error) {
	s.conn.SetReadDeadline(time.Now().Add(silenceTimeout))
	var head [3]byte
	if _, err := io.ReadFull(s.input, head[:]); err != nil {
		return 0, nil, err
	}
	data = make([]byte, binary.BigEndian.Uint16(head[1:]))
	_, err = io.ReadFull(s.input, data)
	return head[0], data, err
}

// discardHeartbeats reads frames until the stream fails, and returns the reason.
func (s *stream) discardHeartbeats() error {
	for {
		if _, _, err := s.receive(); err != nil {
			return err
		}
	}
}

// An output buffers the standard output or standard error of a command.
type output struct {
	stream *stream
	kind   byte

	mu       sync.Mutex
	changed  sync.Cond
	unread   bytes.Buffer
	consumed int // bytes that were read and not yet credited
	ended    bool
}

func newOutput(s *stream, kind byte) *output {
	o := &output{stream: s, kind: kind}
	o.changed.L = &o.mu
	return o
}

func (o *output) Read(p []byte) (int, error) {
	o.mu.Lock()
	for o.unread.Len() == 0 && !o.ended {
		o.changed.Wait()
	}
	n, err := o.unread.Read(p)
	o.consumed += n
	credits := o.consumed / creditSize
	o.consumed %= creditSize
	o.mu.Unlock()
	for range credits {
		_ = o.stream.send(frameCredit, []byte{o.kind}) // the session notices a broken connection
	}
	return n, err
}

// add buffers a frame, or ends the output if data is empty.
func (o *output) add(data []byte) error {
	o.mu.Lock()
	defer o.mu.Unlock()
	if o.unread.Len() > window {
		return errProtocol
	}
	o.unread.Write(data)
	o.ended = o.ended || len(data) == 0
	o.changed.Broadcast()
	return nil
}

// end ends the output.
func (o *output) end() {
	o.mu.Lock()
	defer o.mu.Unlock()
	o.ended = true
	o.changed.Broadcast()
}

var errProtocol = errors.New("the job on the login node sent an invalid frame")

// A session is one command of a relay. It implements [shell.Session].
type session struct {
	stream         *stream
	stdout, stderr *output

	writing   sync.Mutex    // guards allowance
	allowance int           // bytes of input that may be sent without further credit
	credits   chan struct{} // the unused credits for input

	done   chan struct{} // closed when the session is over
	status int           // valid once done is closed, if err is nil
	err    error
}

func newSession(s *stream) *session {
	x := &session{
		stream:    s,
		stdout:    newOutput(s, frameStdout),
		stderr:    newOutput(s, frameStderr),
		allowance: window,
		credits:   make(chan struct{}, window/creditSize+1),
		done:      make(chan struct{}),
	}
	go func() { // exits when the stream is closed, at the latest
		x.status, x.err = x.receive()
		s.close()
		close(x.done)
		x.stdout.end()
		x.stderr.end()
	}()
	return x
}

// receive buffers the command's output, and returns its exit status.
func (s *session) receive() (int, error) {
	for {
		kind, data, err := s.stream.receive()
		switch {
		case err != nil:
			err = shell.Problem(gat.Transient, "", fmt.Errorf("the connection to the login node broke: %w", err))
		case kind == frameStdout:
			err = s.stdout.add(data)
		case kind == frameStderr:
			err = s.stderr.add(data)
		case kind == frameCredit && len(s.credits) < cap(s.credits):
			s.credits <- struct{}{}
		case kind == frameStatus && len(data) == 1:
			return int(data[0]), nil
		case kind != frameHeartbeat:
			err = errProtocol
		}
		if err != nil {
			return 0, err
		}
	}
}

func (s *session) Read(p []byte) (int, error) { return s.stdout.Read(p) }
func (s *session) Stderr() io.Reader          { return s.stderr }
func (s *session) Wait()                      { <-s.done }

// Write returns [io.EOF] if the session is over, as an SSH session does.
func (s *session) Write(p []byte) (n int, err error) {
	s.writing.Lock()
	defer s.writing.Unlock()
	for part := range slices.Chunk(p, maxFrame) {
		if s.allowance < len(part) {
			select {
			case <-s.credits:
				s.allowance += creditSize
			case <-s.done:
				return n, io.EOF
			}
		}
		if s.stream.send(frameStdin, part) != nil {
			return n, io.EOF
		}
		s.allowance -= len(part)
		n += len(part)
	}
	return n, nil
}

func (s *session) CloseWrite() error {
	if s.stream.send(frameStdin, nil) != nil {
		return io.EOF
	}
	return nil
}

func (s *session) Close() error {
	s.stream.close()
	return nil
}

func (s *session) Exec(command string, _ bool) error {
	return s.stream.send(frameExecute, []byte(command))
}

// Subsystem fails, so files are transferred by shell commands.
func (s *session) Subsystem(string) error { return errors.ErrUnsupported }

// Kill closes the connection, which makes the relay kill the command's process group.
func (s *session) Kill() bool {
	s.stream.close()
	return true
}

func (s *session) Status() (status int, ok bool) {
	select {
	case <-s.done:
		return s.status, s.err == nil
	default:
		return 0, false
	}
}

func (s *session) Why() error {
	select {
	case <-s.done:
		return s.err
	default:
		return nil
	}
}

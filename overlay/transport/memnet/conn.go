package memnet

import (
	"io"
	"net"
	"os"
	"sync"
	"syscall"
	"time"
)

type state uint8

const (
	synSent state = iota
	synReceived
	established
	gone
)

// maxUnread limits the unread bytes that a connection buffers.
const maxUnread = 256 << 10

// Conn is one end of a connection. It implements [net.Conn].
type Conn struct {
	host *Host
	ends flow // inner is the local end

	// These fields are guarded by the mutex that all simulated networks share.
	state    state
	peer     *Conn
	listener *Listener // the listener that is to accept the connection; nil if it was dialled
	opened   chan struct{}
	refusal  error

	mu            sync.Mutex
	change        *sync.Cond
	delay         time.Duration
	queue         []piece // incoming data
	unread        int
	err           error // error for further reads and writes
	closed        bool
	ended         bool // this end has closed its sending direction
	roomFreed     bool // the peer has freed buffer space
	held          int  // the number of ends that hold the connection; see [Conn.Hold]
	readDeadline  time.Time
	writeDeadline time.Time
}

// A piece is data with its arrival time. A piece with nil bytes marks the end of the data.
type piece struct {
	bytes []byte
	at    time.Time
}

func newConn(h *Host, ends flow) *Conn {
	c := &Conn{host: h, ends: ends, opened: make(chan struct{})}
	c.change = sync.NewCond(&c.mu)
	return c
}

// open completes the handshake.
func (c *Conn) open(p packet) {
	c.state = established
	c.peer = p.from
	c.mu.Lock()
	c.delay = p.delay
	c.mu.Unlock()
	close(c.opened)
}

// forget removes the connection from its host, so that its pair of endpoints can be reused.
func (c *Conn) forget() {
	if c.host.sockets[c.ends] == c {
		delete(c.host.sockets, c.ends)
	}
	c.state = gone
}

// fail aborts the connection at this end.
func (c *Conn) fail(err error) {
	c.forget()
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.err == nil {
		c.err = err
	}
	c.change.Broadcast()
}

// Read implements [net.Conn].
func (c *Conn) Read(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for {
		now := time.Now()
		switch {
		case c.closed:
			return 0, c.error("read", net.ErrClosed)
		case !c.readDeadline.IsZero() && !now.Before(c.readDeadline):
			return 0, c.error("read", os.ErrDeadlineExceeded)
		case len(b) == 0:
			return 0, nil
		case c.held > 0: // delivery is suspended, so wait below
		case len(c.queue) > 0 && !c.queue[0].at.After(now):
			first := &c.queue[0]
			if first.bytes == nil {
				return 0, io.EOF
			}
			n := copy(b, first.bytes)
			first.bytes = first.bytes[n:]
			if len(first.bytes) == 0 {
				c.queue = c.queue[1:]
			}
			c.unread -= n
			c.change.Broadcast()
			return n, nil
		case c.err != nil:
			return 0, c.error("read", c.err)
		case len(c.queue) > 0:
			c.wakeAt(c.queue[0].at)
		}
		c.change.Wait()
	}
}

// Write implements [net.Conn].
func (c *Conn) Write(b []byte) (int, error) {
	var done int
	for {
		n, err := c.writeSome(b[done:])
		done += n
		if err != nil || done == len(b) {
			return done, err
		}
	}
}

// writeSome writes as much as fits in the peer's buffer. It blocks while that buffer is full.
func (c *Conn) writeSome(b []byte) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for {
		switch {
		case c.closed || c.ended:
			return 0, c.error("write", net.ErrClosed)
		case !c.writeDeadline.IsZero() && !time.Now().Before(c.writeDeadline):
			return 0, c.error("write", os.ErrDeadlineExceeded)
		case c.err != nil:
			return 0, c.error("write", c.err)
		case len(b) == 0:
			return 0, nil
		}

		delay := c.delay
		c.roomFreed = false
		// Never hold the locks of two connections at once.
		c.mu.Unlock()
		n, err := c.peer.put(b, delay, c)
		c.mu.Lock()

		if n > 0 || err != nil {
			if err != nil {
				err = c.error("write", err)
			}
			return n, err
		}
		if !c.roomFreed && !c.closed && c.err == nil {
			c.change.Wait() // wait until the peer has read some data
		}
	}
}

// put appends bytes to this end's incoming data. If the buffer is full, it returns 0 and wakes the writer
// once there is room.
func (c *Conn) put(b []byte, delay time.Duration, from *Conn) (int, error) {
	c.mu.Lock()
	defer c.mu.Unlock()
	switch {
	case c.closed && c.held > 0: // the writer cannot know that yet
		return len(b), nil
	case c.closed || c.err != nil:
		return 0, syscall.EPIPE
	case c.unread >= maxUnread:
		go c.wakeWhenRoom(from)
		return 0, nil
	}
	n := min(len(b), maxUnread-c.unread)
	c.queue = append(c.queue, piece{append([]byte(nil), b[:n]...), time.Now().Add(delay)})
	c.unread += n
	c.change.Broadcast()
	return n, nil
}

// wakeWhenRoom waits for room and wakes a writer.
func (c *Conn) wakeWhenRoom(writer *Conn) {
	c.mu.Lock()
	for c.unread >= maxUnread && !c.closed && c.err == nil {
		c.change.Wait()
	}
	c.mu.Unlock()
	writer.mu.Lock()
	writer.roomFreed = true
	writer.change.Broadcast()
	writer.mu.Unlock()
}

// Hold delays the data in both directions, and the news that an end was closed, until release is called. That is how
// a connection behaves while its path drops packets, or while the process at one end is stopped.
func (c *Conn) Hold() (release func()) {
	add := func(n int) {
		for _, end := range []*Conn{c, c.peer} {
			end.mu.Lock()
			end.held += n
			end.change.Broadcast()
			end.mu.Unlock()
		}
	}
	add(1)
	return sync.OnceFunc(func() { add(-1) })
}

// CloseWrite closes the sending direction, so that the peer reads io.EOF.
func (c *Conn) CloseWrite() error {
	c.mu.Lock()
	if c.closed || c.ended {
		c.mu.Unlock()
		return c.error("close", net.ErrClosed)
	}
	c.ended = true
	delay := c.delay
	c.mu.Unlock()
	c.peer.end(delay)
	return nil
}

// end queues an end of file for this end's reader.
func (c *Conn) end(delay time.Duration) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.queue = append(c.queue, piece{nil, time.Now().Add(delay)})
	c.change.Broadcast()
}

// Close implements [net.Conn].
func (c *Conn) Close() error {
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return c.error("close", net.ErrClosed)
	}
	c.closed = true
	sentEOF := c.ended
	delay := c.delay
	c.change.Broadcast()
	c.mu.Unlock()
	if !sentEOF {
		c.peer.end(delay)
	}
	c.host.network.mu.Lock()
	defer c.host.network.mu.Unlock()
	c.forget()
	return nil
}

// wakeAt wakes the connection's blocked calls at time t.
func (c *Conn) wakeAt(t time.Time) {
	time.AfterFunc(time.Until(t), func() {
		c.mu.Lock()
		c.change.Broadcast()
		c.mu.Unlock()
	})
}

// SetDeadline implements [net.Conn].
func (c *Conn) SetDeadline(t time.Time) error {
	return c.setDeadlines(t, &c.readDeadline, &c.writeDeadline)
}

// SetReadDeadline implements [net.Conn].
func (c *Conn) SetReadDeadline(t time.Time) error { return c.setDeadlines(t, &c.readDeadline) }

// SetWriteDeadline implements [net.Conn].
func (c *Conn) SetWriteDeadline(t time.Time) error { return c.setDeadlines(t, &c.writeDeadline) }

func (c *Conn) setDeadlines(t time.Time, which ...*time.Time) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return c.error("set", net.ErrClosed)
	}
	for _, w := range which {
		*w = t
	}
	if !t.IsZero() {
		c.wakeAt(t)
	}
	c.change.Broadcast()
	return nil
}

// LocalAddr implements [net.Conn].
func (c *Conn) LocalAddr() net.Addr { return net.TCPAddrFromAddrPort(c.ends.inner) }

// RemoteAddr implements [net.Conn].
func (c *Conn) RemoteAddr() net.Addr { return net.TCPAddrFromAddrPort(c.ends.outer) }

func (c *Conn) error(op string, err error) error {
	return &net.OpError{Op: op, Net: "tcp", Source: c.LocalAddr(), Addr: c.RemoteAddr(), Err: err}
}

package tunnel

import (
	"io"
	"net"
	"sync"
	"time"
)

// A Tunnel is one end of a connection. It is safe for concurrent use.
type Tunnel struct {
	local    net.Conn
	buffers  *Buffers
	patience time.Duration
	done     chan struct{}
	flushed  chan struct{}
	flush    sync.Once
	carrying sync.Mutex // held by Carry

	mu                         sync.Mutex
	mayRead, maySend, mayWrite sync.Cond
	stream                     Stream // the current stream, or nil
	resumeTimer                *time.Timer
	closed                     bool
	broken                     bool // a write to the socket has failed

	unacked     []frame // unacknowledged frames
	unackedCost int
	acked       uint32 // number of frames acknowledged so far
	lastRead    byte   // kind of the newest frame read from the socket
	window      window

	queue         []frame // received frames not yet written to the socket
	queuedCost    int
	received      uint32
	delivered     uint32
	pendingAck    int  // size in memory of the frames delivered but not yet acknowledged
	lastDelivered byte // the kind of the last delivered frame
}

// New returns a tunnel for a worker's connection, and closes the connection when the tunnel ends. The
// caller supplies a stream with [Tunnel.Carry]. A tunnel that has no stream for the time patience resets the connection.
func New(local net.Conn, b *Buffers, patience time.Duration) *Tunnel {
	t := &Tunnel{local: local, buffers: b, patience: patience, done: make(chan struct{}), flushed: make(chan struct{})}
	t.mayRead.L = &t.mu
	t.maySend.L = &t.mu
	t.mayWrite.L = &t.mu
	t.mu.Lock()
	defer t.mu.Unlock()
	t.resumeTimer = time.AfterFunc(patience, t.Abort)
	go t.readLocal() // both goroutines end when the socket is closed
	go t.writeLocal()
	return t
}

// Done returns a channel that is closed when the connection has ended.
func (t *Tunnel) Done() <-chan struct{} { return t.done }

// Flushed returns a channel that is closed when the worker has finished sending and all its data has been
// delivered, or when the connection has ended.
func (t *Tunnel) Flushed() <-chan struct{} { return t.flushed }

// Abort ends the connection immediately. The worker sees a reset, unless it has already received the end
// of the data.
func (t *Tunnel) Abort() {
	t.mu.Lock()
	defer t.mu.Unlock()
	t.close()
}

func (t *Tunnel) close() {
	if t.closed {
		return
	}
	t.closed = true
	t.resumeTimer.Stop()
	t.setStream(nil)
	if t.lastDelivered == kindEnd {
		t.local.Close()
	} else {
		Reset(t.local)
	}
	t.buffers.unacked.Add(-int64(t.unackedCost))
	t.buffers.queued.Add(-int64(t.queuedCost))
	t.mayRead.Signal()
	t.mayWrite.Signal()
	t.flush.Do(func() { close(t.flushed) })
	close(t.done)
}

// Reset closes a connection so that its other end sees an error, not an end of data.
func Reset(c net.Conn) {
	if tcp, ok := c.(*net.TCPConn); ok {
		_ = tcp.SetLinger(0)
	}
	c.Close()
}

// CloseWrite shuts down the writing side of c. If c does not support that, it closes c.
func CloseWrite(c net.Conn) error {
	if half, ok := c.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return c.Close()
}

// readLocal turns the data that the worker sends into frames. A connection with little traffic holds only
// a small buffer.
func (t *Tunnel) readLocal() {
	small := make(frame, smallFrame)
	for more := false; ; {
		size := t.awaitRoom()
		buf := small
		if more {
			buf = t.buffers.get(size)
		}

		n, err := t.local.Read(buf[headerSize:])
		f := buf[:headerSize+n]
		more = len(f) == len(buf) || len(f) >= largeFrame/4
		if len(f) < largeFrame/4 {
			f = append(frame(nil), f...)
			t.buffers.put(buf)
		}
		copy(f, header(kindData, uint32(n)))

		t.mu.Lock()
		if n > 0 {
			t.retain(f)
		}
		if err == io.EOF && !t.broken {
			t.retain(header(kindEnd, 0))
		} else if err != nil {
			t.retain(header(kindReset, 0))
		}
		t.mu.Unlock()
		if err != nil {
			return
		}
	}
}

// awaitRoom waits until there is room for another frame, and returns the maximum size of that frame.
func (t *Tunnel) awaitRoom() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	for {
		switch {
		case t.unackedCost < t.window.size() && t.buffers.unacked.Load() < maxUnacked:
			return largeFrame
		case t.unackedCost < reserved || t.closed || t.broken: // a broken socket has little data left
			return ackAfter
		}
		t.mayRead.Wait()
	}
}

func (t *Tunnel) retain(f frame) {
	if t.closed {
		return
	}
	t.lastRead = f.kind()
	t.unacked = append(t.unacked, f)
	t.unackedCost += f.cost()
	t.buffers.unacked.Add(int64(f.cost()))
	t.maySend.Signal()
}

// writeLocal delivers frames to the worker.
func (t *Tunnel) writeLocal() {
	t.mu.Lock()
	defer t.mu.Unlock()
	for !t.closed {
		if len(t.queue) == 0 {
			t.mayWrite.Wait()
			continue
		}

		f := t.queue[0]
		t.queue[0] = nil
		t.queue = t.queue[1:]
		t.mu.Unlock()

		var err error
		switch f.kind() {
		case kindData:
			_, err = t.local.Write(f[headerSize:])
		case kindEnd:
			err = CloseWrite(t.local)
		}

		t.mu.Lock()
		if !t.closed {
			t.written(f, err)
		}
	}
}

func (t *Tunnel) written(f frame, err error) {
	t.queuedCost -= f.cost()
	t.buffers.queued.Add(-int64(f.cost()))
	t.delivered++
	t.pendingAck += f.cost()
	t.lastDelivered = f.kind()

	if t.lastDelivered != kindData {
		t.pendingAck = ackAfter
	}
	if t.pendingAck >= ackAfter {
		t.maySend.Signal()
	}
	t.buffers.put(f)

	if err != nil && !t.broken {
		t.broken = true
		t.mayRead.Signal() // readLocal sends the remaining data, and then the reset
		if t.lastRead == kindEnd {
			t.retain(header(kindReset, 0))
		}
	}
}

package tunnel

import (
	"io"
	"net"
	"sync"
	"time"
)

// Patience is how long a tunnel waits for another stream before it resets its connection.
const Patience = time.Minute

// A Tunnel is one end of a connection. Its methods may be called from any goroutine.
type Tunnel struct {
	local    net.Conn
	buffers  *Buffers
	done     chan struct{}
	flushed  chan struct{}
	flush    sync.Once
	carrying sync.Mutex // held by Carry

	mu                         sync.Mutex
	mayRead, maySend, mayWrite sync.Cond
	stream                     Stream // nil: it has none
	giveUp                     *time.Timer
	closed                     bool
	broken                     bool // the socket takes no more

	kept     []frame // not acknowledged
	keptCost int
	acked    uint32 // frames before those
	last     byte   // the kind of the newest one
	window   window

	queue      []frame // not delivered
	queuedCost int
	received   uint32
	delivered  uint32
	untold     int  // cost of what was delivered and not acknowledged
	got        byte // the kind of the last delivered frame
}

// New makes a tunnel for a worker's connection, and closes that in the end. It waits for [Tunnel.Carry].
func New(local net.Conn, b *Buffers) *Tunnel {
	t := &Tunnel{local: local, buffers: b, done: make(chan struct{}), flushed: make(chan struct{})}
	t.mayRead.L, t.maySend.L, t.mayWrite.L = &t.mu, &t.mu, &t.mu
	t.mu.Lock()
	defer t.mu.Unlock()
	t.giveUp = time.AfterFunc(Patience, t.Abort)
	go t.readLocal() // both end when the socket is closed
	go t.writeLocal()
	return t
}

// Done is closed when the connection has ended.
func (t *Tunnel) Done() <-chan struct{} { return t.done }

// Flushed is closed when the worker sends no more and all has arrived, or never will.
func (t *Tunnel) Flushed() <-chan struct{} { return t.flushed }

// Abort ends the connection now. The worker sees a reset, unless it has got all that was sent to it.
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
	t.giveUp.Stop()
	t.setStream(nil)
	if t.got == kindEnd {
		t.local.Close()
	} else {
		Reset(t.local)
	}
	t.buffers.kept.Add(-int64(t.keptCost))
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

// CloseWrite ends the writing half of a connection, or all of one that has no halves.
func CloseWrite(c net.Conn) error {
	if half, ok := c.(interface{ CloseWrite() error }); ok {
		return half.CloseWrite()
	}
	return c.Close()
}

// readLocal makes frames of what the worker sends. A connection that says little holds a small buffer only.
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
			t.keep(f)
		}
		if err == io.EOF && !t.broken {
			t.keep(header(kindEnd, 0))
		} else if err != nil {
			t.keep(header(kindReset, 0))
		}
		t.mu.Unlock()
		if err != nil {
			return
		}
	}
}

// awaitRoom waits until another frame may be kept, and returns its largest size.
func (t *Tunnel) awaitRoom() int {
	t.mu.Lock()
	defer t.mu.Unlock()
	for {
		switch {
		case t.keptCost < t.window.size() && t.buffers.kept.Load() < maxKept:
			return largeFrame
		case t.keptCost < reserved || t.closed || t.broken: // a broken socket has little left
			return ackAfter
		}
		t.mayRead.Wait()
	}
}

func (t *Tunnel) keep(f frame) {
	if t.closed {
		return
	}
	t.kept, t.last = append(t.kept, f), f.kind()
	t.keptCost += f.cost()
	t.buffers.kept.Add(int64(f.cost()))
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
		t.queue[0], t.queue = nil, t.queue[1:]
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
	t.untold += f.cost()
	t.got = f.kind()
	if t.got != kindData {
		t.untold = ackAfter
	}
	if t.untold >= ackAfter {
		t.maySend.Signal()
	}
	t.buffers.put(f)
	if err != nil && !t.broken {
		t.broken = true
		t.mayRead.Signal() // readLocal sends what is left, and then the reset
		if t.last == kindEnd {
			t.keep(header(kindReset, 0))
		}
	}
}

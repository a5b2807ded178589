package python

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"io"
	"net"
	"sync"
	"time"
)

// A worker is the channel of one Python process.
type worker struct {
	number int
	conn   net.Conn
	wake   chan struct{} // takes one value

	mu     sync.Mutex
	frames net.Buffers // Python bounds them: the calls that a worker has ahead, and one blob
}

func (p *Pool) add(c net.Conn) *worker {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.last++
	p.workers[p.last] = &worker{number: p.last, conn: c, wake: make(chan struct{}, 1)}
	return p.workers[p.last]
}

// send queues a frame, with its length.
func (w *worker) send(frame []byte) {
	w.mu.Lock()
	w.frames = append(w.frames, frame)
	w.mu.Unlock()
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

func (w *worker) write(over <-chan struct{}) {
	for {
		select {
		case <-w.wake:
		case <-over:
			return
		}
		w.mu.Lock()
		frames := w.frames
		w.frames = nil
		w.mu.Unlock()
		frames.WriteTo(w.conn) //nolint:errcheck // the reader finds the end
	}
}

// relay passes frames both ways until the channel ends, or a while after its worker has: the channel
// of a dead host may never end.
func (p *Pool) relay(w *worker, ended <-chan struct{}) {
	over := make(chan struct{})
	p.wg.Go(func() { w.write(over) })
	p.wg.Go(func() {
		select {
		case <-ended:
			w.conn.SetReadDeadline(time.Now().Add(endPatience))
		case <-over:
		}
	})
	for in := bufio.NewReaderSize(w.conn, 32<<10); ; {
		var length int64
		var data bytes.Buffer // grows with what comes, whatever the length says
		if binary.Read(in, binary.LittleEndian, &length) != nil || length < 0 {
			break
		}
		data.Grow(int(min(length, 4<<20)) + bytes.MinRead)
		if _, err := io.CopyN(&data, in, length); err != nil {
			break
		}
		next, _ := in.Peek(in.Buffered())
		p.write(w.number, data.Bytes(), len(next) < 8 || uint64(len(next)-8) < binary.LittleEndian.Uint64(next))
	}
	close(over)
	w.conn.Close()
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.workers, w.number)
}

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

const (
	// maxFrame is the size limit of a frame from a worker. Large results arrive in frames of 1 MiB, so the
	// largest frame is a call's output or traceback, which has at most 16 Mi characters of 4 bytes.
	maxFrame = 128 << 20
	// maxReused is the size limit of the buffer that a worker's connection keeps between frames.
	maxReused = 2 << 20
)

// A worker is the pool's connection to one Python worker process.
type worker struct {
	number int
	conn   net.Conn
	wake   chan struct{} // signals that there are frames to send; capacity 1

	mu     sync.Mutex
	frames net.Buffers // messages waiting to be sent; the Python side limits them to the worker's queued calls and their arguments
}

func (p *Pool) add(c net.Conn) *worker {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.lastWorker++
	p.workers[p.lastWorker] = &worker{number: p.lastWorker, conn: c, wake: make(chan struct{}, 1)}
	return p.workers[p.lastWorker]
}

// send queues a frame, which must include its length prefix.
func (w *worker) send(frame []byte) {
	w.mu.Lock()
	w.frames = append(w.frames, frame)
	w.mu.Unlock()
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

func (w *worker) write(done <-chan struct{}) {
	for {
		select {
		case <-w.wake:
		case <-done:
			return
		}
		w.mu.Lock()
		frames := w.frames
		w.frames = nil
		w.mu.Unlock()
		frames.WriteTo(w.conn) //nolint:errcheck // relay detects the closed channel when it reads
	}
}

// relay forwards frames in both directions until the channel closes. It returns at the latest exitTimeout
// after the worker has ended, because the channel of a dead host may never close.
func (p *Pool) relay(w *worker, ended <-chan struct{}) {
	done := make(chan struct{})
	p.wg.Go(func() { w.write(done) })
	p.wg.Go(func() {
		select {
		case <-ended:
			w.conn.SetReadDeadline(time.Now().Add(exitTimeout))
		case <-done:
		}
	})

	var data bytes.Buffer // grows as data arrives, since the length is not trusted
	for in := bufio.NewReaderSize(w.conn, 32<<10); ; {
		var length int64
		if binary.Read(in, binary.LittleEndian, &length) != nil || length < 0 || length > maxFrame {
			break
		}
		data.Grow(int(min(length, maxReused)) + bytes.MinRead)
		if _, err := io.CopyN(&data, in, length); err != nil {
			break
		}

		next, _ := in.Peek(in.Buffered())
		p.write(w.number, data.Bytes(), len(next) < 8 || uint64(len(next)-8) < binary.LittleEndian.Uint64(next))
		data.Reset()
		if data.Cap() > maxReused {
			data = bytes.Buffer{}
		}
	}

	close(done)
	w.conn.Close()
	p.mu.Lock()
	defer p.mu.Unlock()
	delete(p.workers, w.number)
}

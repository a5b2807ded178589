package transport

import (
	"errors"
	"fmt"
	"io"
	"os"
	"sync"
	"time"
)

// Limits on frames that are buffered for reordering.
const (
	maxGather    = 16 << 20         // bytes buffered for reordering in one stream
	maxGatherAll = 128 << 20        // bytes buffered for reordering in all streams of an endpoint
	gapTimeout   = 10 * time.Second // timeout for a missing frame that none of the stream's connections can deliver any more
)

// A gatherer reorders the frames of a stream that arrive over several parallel connections. It always
// accepts the next frame in order. Later frames are buffered up to a limit. Beyond that they stay unread
// on their connection, which applies back pressure.
type gatherer struct {
	ready chan struct{} // capacity 1; signals that the reader may be able to proceed

	mu         sync.Mutex
	room       *sync.Cond
	held       map[uint64]*piece // frames buffered for reordering, by offset
	current    *piece            // the frame being read, which is no longer in the map held
	bytes      int               // total size of the buffered frames
	nextOffset uint64            // offset of the next frame for the reader
	end        uint64            // total length of the stream's data; valid if the ended field is set
	ended      bool
	readers    int  // number of connections being read
	waiting    int  // number of connections whose reader waits for buffer space
	closed     bool // the stream has been closed or reset
	err        error
}

// startGather starts reading and reordering the frames of all additional data connections. The original
// stream carries no more data.
func (f *flow) startGather() {
	g := &gatherer{ready: make(chan struct{}, 1), held: make(map[uint64]*piece), nextOffset: f.received}
	g.room = sync.NewCond(&g.mu)
	f.mu.Lock()
	defer f.mu.Unlock()
	f.gather = g
	for _, s := range f.stripes[1:] {
		_ = s.pipe.SetReadDeadline(time.Time{}) // the reader's deadline does not apply to background reads
		g.read(f, s)
	}
	f.table.tasks.spawn(func() {
		<-f.ctx.Done()
		g.mu.Lock()
		defer g.mu.Unlock()
		g.failLocked(ErrClosed)
		g.closed = true
		g.clearLocked(f)
	})
}

// read starts a goroutine that reads frames from one of the stream's connections.
func (g *gatherer) read(f *flow, s *stripe) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.readers++
	if !f.table.tasks.spawn(func() { g.finish(f, s, g.run(f, s)) }) {
		g.readers--
	}
}

// run reads frames from one of the stream's connections until it ends. It always returns an error, even
// for a clean end.
func (g *gatherer) run(f *flow, s *stripe) error {
	var last uint64 // end offset of the previous data frame; the frames of one connection come in order
	for {
		h, err := s.next()
		if errors.Is(err, os.ErrDeadlineExceeded) {
			// Clear a deadline that was set before the stream moved to several connections.
			_ = s.pipe.SetReadDeadline(time.Time{})
			continue
		}
		if err != nil {
			return err
		}

		switch {
		case h.kind == frameMore:
			if err := f.handleStripeRequest(h); err != nil {
				return err
			}
		case h.kind == frameEnd:
			if err := g.finishAt(h.offset); err != nil {
				return err
			}
		case h.kind != frameData || h.length == 0 || h.length > spreadPiece || h.offset < last:
			return fmt.Errorf("%w: unexpected kind %d with %d bytes at offset %d", errFrame, h.kind, h.length, h.offset)
		default:
			last = h.offset + uint64(h.length)
			if err := g.readFrame(f, s, h); err != nil {
				return err
			}
		}
	}
}

// readFrame waits for buffer space and reads a data frame.
func (g *gatherer) readFrame(f *flow, s *stripe, h frame) error {
	all := &f.table.held
	g.mu.Lock()
	full := func() bool { return g.bytes+h.length > maxGather || all.Load()+int64(h.length) > maxGatherAll }
	for g.err == nil && h.offset > g.nextOffset && full() {
		g.waiting++
		g.wake() // let the stream's reader check whether all connections are waiting for buffer space
		g.room.Wait()
		g.waiting--
	}
	err := g.err
	g.bytes += h.length
	all.Add(int64(h.length))
	g.mu.Unlock()

	p := f.table.piece()
	p.frame = h
	p.read = 0
	if err == nil {
		_, err = io.ReadFull(s.r, p.data[:h.length])
	}

	g.mu.Lock()
	defer g.mu.Unlock()
	_, twice := g.held[h.offset]
	delivered := h.offset < g.nextOffset || (g.current != nil && h.offset == g.nextOffset)
	if err == nil && (twice || delivered) {
		err = fmt.Errorf("%w: %d bytes at offset %d were sent twice", errFrame, h.length, h.offset)
	}
	if err != nil {
		g.drop(f, p)
		return err
	}
	g.held[h.offset] = p
	if h.offset == g.nextOffset {
		g.wake()
	}
	return nil
}

// drop frees a frame. The caller holds the mutex.
func (g *gatherer) drop(f *flow, p *piece) {
	g.bytes -= p.length
	f.table.held.Add(-int64(p.length))
	f.table.free(p)
}

func (g *gatherer) wake() {
	select {
	case g.ready <- struct{}{}:
	default:
	}
}

// finishAt records the offset at which the stream's data ends.
func (g *gatherer) finishAt(end uint64) error {
	g.mu.Lock()
	defer g.mu.Unlock()
	if (g.ended && g.end != end) || end < g.nextOffset {
		return fmt.Errorf("%w: inconsistent final offset %d", errFrame, end)
	}
	g.end = end
	g.ended = true
	g.wake()
	return nil
}

// finish records that one of the stream's parallel connections has ended. A clean end is not an error
// while other connections remain, because they close one by one after all data is sent.
func (g *gatherer) finish(f *flow, s *stripe, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.readers--
	if clean := errors.Is(err, errTruncated) && s.have == 0; !clean || g.readers == 0 {
		g.failLocked(err)
	}
	g.clearLocked(f)
	g.wake()
}

// clearLocked frees all buffered frames once the stream has ended and none of its connections is being
// read.
func (g *gatherer) clearLocked(f *flow) {
	if !g.closed || g.readers > 0 {
		return
	}
	f.table.held.Add(-int64(g.bytes))
	g.bytes = 0
	g.held = nil
}

func (g *gatherer) fail(err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.failLocked(err)
}

func (g *gatherer) failLocked(err error) {
	if g.err == nil {
		g.err = err
	}
	g.room.Broadcast()
	g.wake()
}

// Read reads the stream's data in order. Only one goroutine may call it.
func (g *gatherer) Read(f *flow, p []byte) (int, error) {
	var gap *time.Timer // runs while no connection can deliver the next frame
	defer func() { stop(gap) }()
	for {
		next, stuck, err := g.next()
		switch {
		case next != nil:
			n := copy(p, next.data[next.read:next.length])
			next.read += n
			if next.read == next.length {
				g.done(f, next)
			}
			return n, nil
		case err != nil:
			return 0, err
		case stuck && gap == nil:
			gap = time.AfterFunc(gapTimeout, func() { g.fail(fmt.Errorf("%w: a frame is missing", errFrame)) })
		case !stuck:
			stop(gap)
			gap = nil
		}

		select {
		case <-g.ready:
		case <-f.deadline.wait():
			return 0, os.ErrDeadlineExceeded
		}
	}
}

// next returns the frame to read from, if it is available, or else any error. The result stuck is true if
// all of the stream's connections are waiting for buffer space and none has delivered that frame.
func (g *gatherer) next() (p *piece, stuck bool, err error) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.current == nil {
		g.current = g.held[g.nextOffset]
		delete(g.held, g.nextOffset)
	}
	switch {
	case g.current != nil:
		return g.current, false, nil
	case g.ended && g.nextOffset == g.end && len(g.held) > 0:
		return nil, false, fmt.Errorf("%w: frames overlap", errFrame)
	case g.ended && g.nextOffset == g.end:
		return nil, false, io.EOF
	}
	return nil, g.waiting == g.readers, g.err
}

// done frees a frame that has been read completely.
func (g *gatherer) done(f *flow, p *piece) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.nextOffset += uint64(p.length)
	g.current = nil
	if g.bytes > 0 { // otherwise clearLocked has already freed everything
		g.drop(f, p)
	}
	g.room.Broadcast()
}

// A deadline is a point in time that a select can wait for. The zero value never expires.
type deadline struct {
	mu      sync.Mutex
	timer   *time.Timer
	expired chan struct{} // closed when the deadline passes
}

func (dl *deadline) wait() <-chan struct{} {
	dl.mu.Lock()
	defer dl.mu.Unlock()
	if dl.expired == nil {
		dl.expired = make(chan struct{})
	}
	return dl.expired
}

// set changes the deadline. The zero time means never.
func (dl *deadline) set(at time.Time) {
	dl.mu.Lock()
	defer dl.mu.Unlock()
	if dl.timer != nil && !dl.timer.Stop() {
		<-dl.expired // the timer has fired; wait until it has closed the channel
	}
	dl.timer = nil
	if dl.expired == nil || isClosed(dl.expired) {
		dl.expired = make(chan struct{})
	}
	if at.IsZero() {
		return
	}
	if d := time.Until(at); d > 0 {
		expired := dl.expired
		dl.timer = time.AfterFunc(d, func() { close(expired) })
		return
	}
	close(dl.expired)
}

package spool

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"os"
	"sync"
	"syscall"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Limits of an output stream.
const (
	// maxBlock is the largest block on an output stream, in bytes.
	maxBlock = 256 << 10

	firstRing  = 16 << 10 // initial buffer size, enough for a worker that prints little
	spillPiece = 1 << 20
)

// Options are the options of [New]. With the zero value, output is never spilled to disk.
type Options struct {
	// Memory is the limit on the bytes buffered in memory; 0 means 4 MiB. A worker that prints little uses
	// far less. Below 512 KiB the output is slow, because the sink acknowledges only every 256 KiB or 200
	// ms.
	Memory   int
	Dir      string       // directory in which output is buffered when memory is full; if empty, output is never buffered on disk
	MaxSpill int64        // limit on the bytes spilled to disk; 0 means 256 MiB
	Log      *slog.Logger // nil disables logging
	// Pause, if not 0, makes the spool send its output in batches at this interval, with no stream open in
	// between. See [PauseFor].
	Pause time.Duration
}

// A Spool sends the output of one file descriptor of a worker to the launcher. It reads the worker's pipe
// and buffers every byte until the sink has acknowledged it. The buffer is in memory while the launcher is
// reachable, and spills to a file during a longer outage. When both are full, the spool stops reading, so
// the worker's writes block. No output is lost or reordered.
type Spool struct {
	key  wire.Output
	pipe io.ReadCloser
	o    Options

	data  chan struct{} // signals that there may be more to send; capacity 1
	space chan struct{} // signals that buffer space was freed, or that a stream opened or closed; capacity 1
	done  chan struct{}
	ended chan struct{}

	nextBatch time.Time // earliest time for the next batch; used only by the sender

	mu         sync.Mutex
	ring       ring     // the output that is buffered in memory
	spill      *os.File // the output that is buffered on disk: the bytes from acked to ring.start, at their offset modulo MaxSpill
	acked      int64
	isEnd      bool // the worker's output has ended, at the offset ring.end
	online     bool // a stream to the launcher is open
	noDisk     bool // buffering on disk has failed, so block the worker when memory is full
	superseded bool // a newer attempt exists, so further output is discarded
}

// New returns a spool for one file descriptor of a worker. The spool takes ownership of pipe, the reading
// end. Closing it elsewhere ends the output at that point. The pipe must be as [os.Pipe] returned it,
// because calling Fd makes a file's reads uninterruptible.
func New(key wire.Output, pipe io.ReadCloser, o Options) *Spool {
	if o.Memory <= 0 {
		o.Memory = 4 << 20
	}
	if o.MaxSpill <= 0 {
		o.MaxSpill = 256 << 20
	}
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	return &Spool{
		key: key, pipe: pipe, o: o,
		data:  make(chan struct{}, 1),
		space: make(chan struct{}, 1),
		done:  make(chan struct{}),
		ended: make(chan struct{}),
		ring:  ring{buf: make([]byte, min(firstRing, o.Memory))},
	}
}

func signal(c chan<- struct{}) {
	select {
	case c <- struct{}{}:
	default:
	}
}

// Run reads the pipe to its end and delivers the output. It returns nil when everything is acknowledged.
// It returns an error when ctx ends, or one that matches [staging.ErrSuperseded] when a newer attempt has
// begun.
//
// The function open opens an output stream to the job's primary, and must return when its context ends. It is
// called again, with exponential backoff, whenever a stream breaks.
//
// Run must be called only once. It closes the pipe and removes the file of buffered output.
func (s *Spool) Run(ctx context.Context, open func(context.Context) (staging.Stream, error)) error {
	if file, ok := s.pipe.(syscall.Conn); ok {
		WidenPipe(file, maxBlock)
	}
	g, ctx := errgroup.WithContext(ctx)
	stop := context.AfterFunc(ctx, func() { s.pipe.Close() })
	g.Go(func() error { return s.fill(ctx) })
	g.Go(func() error { return s.deliver(ctx, open) })
	err := g.Wait()
	stop()
	s.pipe.Close()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.dropSpill()
	s.ring.buf = nil
	return err
}

// Ended returns a channel that is closed when the pipe has been read to its end, or the attempt has been
// superseded.
func (s *Spool) Ended() <-chan struct{} { return s.ended }

// Size returns how many bytes have been read so far, and whether the output has ended.
func (s *Spool) Size() (n int64, ended bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.ring.end, s.isEnd
}

// fill reads the worker's output from the pipe into the ring buffer, until the output ends.
func (s *Spool) fill(ctx context.Context) error {
	for {
		room, err := s.room(ctx)
		if err != nil {
			return err
		}
		n, err := s.pipe.Read(room[:min(len(room), maxBlock)])

		s.mu.Lock()
		if s.superseded {
			n = 0
		}
		s.ring.end += int64(n)
		end := err != nil
		if end && !s.isEnd {
			s.isEnd = true
			close(s.ended)
		}
		s.mu.Unlock()
		signal(s.data)

		if end {
			if ctx.Err() != nil && errors.Is(err, os.ErrClosed) {
				return context.Cause(ctx) // closed by Run, not read to its end
			}
			if ctx.Err() == nil && !errors.Is(err, io.EOF) && !errors.Is(err, os.ErrClosed) {
				s.o.Log.Warn("cannot read the rest of the worker's output", "rank", s.key.Rank, "fd", s.key.FD, "error", err)
			}
			return nil
		}
	}
}

// room returns free space in the ring buffer to read output into. If the buffer is full, room enlarges it,
// moves some of it to disk, or waits.
func (s *Spool) room(ctx context.Context) ([]byte, error) {
	for {
		s.mu.Lock()
		p := s.ring.free()
		if p == nil && s.ring.grow(s.o.Memory) {
			p = s.ring.free()
		}
		maySpill := !s.online || s.o.Pause > 0
		if p == nil && maySpill && s.spillSome() {
			p = s.ring.free()
		}
		s.mu.Unlock()
		if p != nil {
			return p, nil
		}

		select {
		case <-s.space:
		case <-ctx.Done():
			return nil, context.Cause(ctx)
		}
	}
}

// spillSome moves the oldest buffered output from memory to a file on disk, and reports whether it did.
// The caller must hold s.mu.
func (s *Spool) spillSome() bool {
	if s.o.Dir == "" || s.noDisk || s.superseded {
		return false
	}

	n := min(spillPiece, int64(len(s.ring.buf)), s.o.MaxSpill-(s.ring.start-s.acked))
	at := s.ring.start % s.o.MaxSpill
	from := s.ring.start % int64(len(s.ring.buf))
	n = min(n, s.o.MaxSpill-at, int64(len(s.ring.buf))-from)
	if n <= 0 {
		return false
	}

	var err error
	if s.spill == nil {
		s.spill, err = os.CreateTemp(s.o.Dir, "output-")
	}
	if err == nil {
		_, err = s.spill.WriteAt(s.ring.buf[from:from+n], at)
	}
	if err != nil {
		s.noDisk = true // do not try to buffer on disk again until the next stream opens
		s.o.Log.Warn("cannot buffer output on disk, so the worker will block", "rank", s.key.Rank, "fd", s.key.FD, "error", disk.Error(err))
		return false
	}

	s.ring.start += n
	return true
}

// dropSpill removes the file in which output is buffered on disk. The caller must hold s.mu.
func (s *Spool) dropSpill() {
	if s.spill == nil {
		return
	}
	name := s.spill.Name()
	s.spill.Close()
	if err := os.Remove(name); err != nil {
		s.o.Log.Warn("cannot remove the file of buffered output", "error", err)
	}
	s.spill = nil
}

// ack discards the buffered bytes before offset off, which the launcher has acknowledged.
func (s *Spool) ack(off int64) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if off < s.acked || off > s.ring.end {
		return fmt.Errorf("%w: acknowledged offset %d is outside the buffered range %d to %d", wire.ErrInvalid, off, s.acked, s.ring.end)
	}
	s.acked = off
	if off >= s.ring.start {
		s.ring.start = off
		s.dropSpill()
	}
	signal(s.space)
	return nil
}

// next copies bytes from offset off into p. If no bytes are available there, it returns zero and reports
// whether the output has ended.
func (s *Spool) next(p []byte, off int64) (n int, end bool, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if off < s.acked {
		return 0, false, fmt.Errorf("%w: offset %d was acknowledged before it was sent", wire.ErrInvalid, s.acked)
	}

	if off < s.ring.start {
		at := off % s.o.MaxSpill
		n := min(int64(len(p)), s.ring.start-off, s.o.MaxSpill-at)
		if _, err := s.spill.ReadAt(p[:n], at); err != nil {
			return 0, false, fmt.Errorf("read buffered output from disk: %w", err)
		}
		return int(n), false, nil
	}

	if off == s.ring.end {
		return 0, s.isEnd, nil
	}
	if s.ring.buf == nil {
		return 0, false, errors.New("the output buffer is closed")
	}
	return s.ring.copyOut(p, off), false, nil
}

// supersede discards the buffered output and all further output.
func (s *Spool) supersede() {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.superseded = true
	s.acked = s.ring.end
	s.ring.start = s.ring.end
	s.dropSpill()
	signal(s.space)
}

func (s *Spool) setOnline(on bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.online = on
	if on {
		s.noDisk = false
	}
	signal(s.space)
}

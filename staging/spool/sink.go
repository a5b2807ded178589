package spool

import (
	"bufio"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"os"
	"sync"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// SinkOptions are the options of [NewSink]. Each function may be nil. The functions are called from
// several goroutines, but never concurrently for the same output.
type SinkOptions struct {
	// Begun is called when the output of a new attempt begins.
	Begun func(rank uint32, fd uint8, attempt uint32)
	// Tee receives each byte of an output once, in order, after it has been written to the file. It must
	// not retain p. If it blocks, the worker eventually blocks too.
	Tee func(out wire.Output, p []byte)
	// Failed is called when an output could not be written on the launcher. No data is lost, because the
	// write is retried when the pilot opens its next stream.
	Failed func(rank uint32, fd uint8, err error)
	// Missing is set if the files may have output that an earlier Sink has received. Such a file is continued. Missing
	// is called if it has only size of the out.Acked bytes that were acknowledged, as after a power cut. The missing
	// bytes become zeros.
	Missing func(out wire.Output, size int64)

	Umask disk.Umask   // umask for the files and their directories
	Log   *slog.Logger // nil disables logging
}

// A Sink receives the output of a job's workers on the launcher. It writes each output unchanged to
// DIR/worker-RANK/stdout or stderr. Only the newest attempt of a rank counts. When a new attempt begins,
// the files of the older one are truncated. A Sink is safe for concurrent use.
type Sink struct {
	job    wire.JobID
	dir    *os.Root
	o      SinkOptions
	blocks sync.Pool    // pool of *[sinkBlock]byte; only busy streams need a buffer
	open   atomic.Int32 // number of open streams

	mu     sync.Mutex
	closed bool
	ranks  map[uint32]*sinkRank
	active sync.WaitGroup
}

type sinkRank struct {
	attempt uint32
	outputs [3]*sinkOutput // indexed by file descriptor
}

// sinkOutput is the state of the stdout or stderr of a worker's newest attempt.
type sinkOutput struct {
	token chan struct{} // a lock, held by the stream that writes
	begun bool          // the file has been created or truncated for this attempt; guarded by the lock in token

	// Sink.mu guards the following fields.
	stream   staging.Stream // the newest stream that carries this stdout or stderr; it holds or waits for the lock on the file
	replaced chan struct{}  // closed when a newer stream arrives
	wake     chan struct{}  // closed when the file's size or state changes; nil if no goroutine waits for that
	offset   int64          // bytes in the file
	created  bool           // the file exists and belongs to this attempt
	ended    bool
	stale    bool // a newer attempt of the worker has begun, so this output is no longer wanted
}

const (
	sinkBlock = 128 << 10
	ackBytes  = 256 << 10
	ackDelay  = 200 * time.Millisecond
)

var errSinkClosed = errors.New("the job no longer accepts output")

// NewSink returns a Sink that writes the stdout and stderr of a job's workers below dir, which must stay
// open until Close.
func NewSink(job wire.JobID, dir *os.Root, o SinkOptions) *Sink {
	if o.Log == nil {
		o.Log = slog.New(slog.DiscardHandler)
	}
	return &Sink{
		job: job, dir: dir, o: o,
		blocks: sync.Pool{New: func() any { return new([sinkBlock]byte) }},
		ranks:  make(map[uint32]*sinkRank),
	}
}

// Accept receives an output over one stream, resuming where the previous stream ended. It closes the
// stream, and returns nil if the whole output has arrived. A stream of an older attempt is refused with an
// error that matches [staging.ErrSuperseded]. A new stream for the same output ends the older stream.
func (sink *Sink) Accept(ctx context.Context, s staging.Stream, out wire.Output) error {
	defer s.Close()
	defer context.AfterFunc(ctx, func() { s.Close() })()
	defer sink.open.Add(-1)
	if sink.open.Add(1) > maxStreams {
		return fmt.Errorf("output of worker %d: the limit of %d open streams is reached", out.Rank, maxStreams)
	}

	o, replaced, err := sink.enter(s, out)
	if errors.Is(err, staging.ErrSuperseded) {
		// Ignore a write error, because Accept returns the refusal as an error anyway.
		_ = wire.WriteFrame(s, &wire.Resume{Refused: true})
	}
	if err != nil {
		return fmt.Errorf("output of worker %d: %w", out.Rank, err)
	}
	defer sink.active.Done()

	select {
	case o.token <- struct{}{}:
	case <-replaced:
		return fmt.Errorf("output of worker %d: the stream was replaced by a newer one", out.Rank)
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	defer func() { <-o.token }()

	if err := sink.receive(ctx, s, out, o); err != nil {
		return fmt.Errorf("output of worker %d: %w", out.Rank, err)
	}
	return nil
}

// enter registers s as the stream of an output, creating the output if it is new, and closes its older
// stream. The returned channel is closed when a newer stream arrives.
func (sink *Sink) enter(s staging.Stream, out wire.Output) (*sinkOutput, <-chan struct{}, error) {
	if err := out.Validate(); err != nil {
		return nil, nil, err
	}

	sink.mu.Lock()
	defer sink.mu.Unlock()
	if sink.closed {
		return nil, nil, errSinkClosed
	}
	if out.Job != sink.job {
		return nil, nil, fmt.Errorf("%w: the output belongs to another job", wire.ErrInvalid)
	}
	if err := sink.advance(out.Rank, out.Attempt); err != nil {
		return nil, nil, err
	}

	o := sink.ranks[out.Rank].outputs[out.FD]
	o.closeStream()
	o.stream = s
	o.replaced = make(chan struct{})
	sink.active.Add(1)
	return o, o.replaced, nil
}

// closeStream closes the output's stream. The caller must hold Sink.mu.
func (o *sinkOutput) closeStream() {
	if o.stream != nil {
		o.stream.Close()
		close(o.replaced)
		o.stream = nil
	}
}

// Advance records that a worker has begun the given attempt. The output streams of its older attempts are
// closed, and new ones are refused. If a newer attempt is known, the error matches
// [staging.ErrSuperseded].
func (sink *Sink) Advance(rank, attempt uint32) error {
	sink.mu.Lock()
	defer sink.mu.Unlock()
	return sink.advance(rank, attempt)
}

func (sink *Sink) advance(rank, attempt uint32) error {
	r := sink.ranks[rank]
	if r != nil && attempt < r.attempt {
		return fmt.Errorf("attempt %d: %w (attempt %d)", attempt, staging.ErrSuperseded, r.attempt)
	}
	if r != nil && attempt == r.attempt {
		return nil
	}

	next := &sinkRank{attempt: attempt}
	for fd := 1; fd <= 2; fd++ {
		next.outputs[fd] = &sinkOutput{token: make(chan struct{}, 1)}
		if r == nil {
			continue
		}
		old := r.outputs[fd]
		old.stale = true
		old.closeStream()
		old.wakeWaiters()
		// Share the write lock, so that the new attempt's stream waits until the old attempt's stream has
		// closed the file.
		next.outputs[fd].token = old.token
	}

	sink.ranks[rank] = next
	return nil
}

// wakeWaiters wakes the goroutines that wait for the output. The caller must hold Sink.mu.
func (o *sinkOutput) wakeWaiters() {
	if o.wake != nil {
		close(o.wake)
		o.wake = nil
	}
}

// receive reads blocks of output from s into the output's file. The caller must hold the lock o.token.
func (sink *Sink) receive(ctx context.Context, s staging.Stream, out wire.Output, o *sinkOutput) (err error) {
	file, err := sink.begin(out, o)
	if err != nil {
		sink.failed(out, err)
		return err
	}

	defer func() {
		if cerr := file.Close(); cerr != nil { // a network file system may report write errors only on close
			sink.failed(out, cerr)
			err = errors.Join(err, cerr)
		}
	}()

	out.Acked = 0 // from here on, out only names the output
	sink.mu.Lock()
	off := o.offset
	sink.mu.Unlock()
	if err := wire.WriteFrame(s, &wire.Resume{Offset: off}); err != nil {
		return err
	}

	g, ctx := errgroup.WithContext(ctx)
	defer context.AfterFunc(ctx, func() { s.Close() })()
	progress := make(chan struct{}, 1)

	g.Go(func() error { return sink.acknowledge(ctx, s, o, off, progress) })

	g.Go(func() error {
		defer close(progress)
		r := bufio.NewReaderSize(s, 4<<10)
		for {
			var head [4]byte
			if _, err := io.ReadFull(r, head[:]); err != nil {
				return err
			}
			n := binary.BigEndian.Uint32(head[:])
			if n > maxBlock {
				return fmt.Errorf("%w: a block of %d bytes is too large", wire.ErrInvalid, n)
			}
			if n == 0 {
				sink.mu.Lock()
				o.ended = true
				o.wakeWaiters()
				sink.mu.Unlock()
				return nil
			}
			if err := sink.block(r, int(n), out, o, file, progress); err != nil {
				return err
			}
		}
	})

	return g.Wait()
}

// block reads n bytes of a worker's output from r, writes them to the file, and passes them to
// [SinkOptions.Tee].
func (sink *Sink) block(r io.Reader, n int, out wire.Output, o *sinkOutput, file *os.File, progress chan<- struct{}) error {
	buf := sink.blocks.Get().(*[sinkBlock]byte)
	defer sink.blocks.Put(buf)
	for n > 0 {
		p := buf[:min(n, len(buf))]
		if _, err := io.ReadFull(r, p); err != nil {
			return err
		}

		sink.mu.Lock()
		off := o.offset
		ended := o.ended
		stale := o.stale
		sink.mu.Unlock()
		if stale {
			return staging.ErrSuperseded
		}
		if ended {
			return fmt.Errorf("%w: got data after the end of the output", wire.ErrInvalid)
		}

		if _, err := file.WriteAt(p, off); err != nil {
			err = disk.Error(err)
			sink.failed(out, err)
			return err
		}
		if sink.o.Tee != nil {
			sink.o.Tee(out, p)
		}

		sink.mu.Lock()
		o.offset += int64(len(p))
		o.wakeWaiters()
		sink.mu.Unlock()
		signal(progress)
		n -= len(p)
	}
	return nil
}

// acknowledge reports to the sending pilot how many bytes are in the file. It does so immediately after
// each 256 KiB and at the end, and otherwise within 200 ms.
func (sink *Sink) acknowledge(ctx context.Context, s staging.Stream, o *sinkOutput, acked int64, progress <-chan struct{}) error {
	t := time.NewTimer(ackDelay)
	t.Stop()
	waiting := false

	for {
		due := false
		last := false
		select {
		case _, ok := <-progress:
			last = !ok
		case <-t.C:
			due = true
			waiting = false
		case <-ctx.Done():
			return nil // the reading goroutine reports the cause
		}

		sink.mu.Lock()
		off := o.offset
		ended := o.ended
		sink.mu.Unlock()
		if last && !ended {
			return nil
		}

		worthAck := off-acked >= ackBytes || (due && off > acked)
		switch {
		case last || worthAck:
			if err := wire.WriteFrame(s, &wire.Received{Offset: off}); err != nil {
				return err
			}
			acked = off
		case off > acked && !waiting:
			t.Reset(ackDelay)
			waiting = true
		}
		if last {
			return nil
		}
	}
}

// begin opens the file for a worker's stdout or stderr. The caller must hold the lock o.token.
func (sink *Sink) begin(out wire.Output, o *sinkOutput) (*os.File, error) {
	sink.mu.Lock()
	stale := o.stale
	sink.mu.Unlock()
	if stale {
		return nil, staging.ErrSuperseded
	}

	dir, err := staging.WorkerDir(sink.dir, out.Rank, sink.o.Umask)
	if err != nil {
		return nil, err
	}
	defer dir.Close()

	name := "stdout"
	if out.FD == 2 {
		name = "stderr"
	}
	if fi, err := dir.Lstat(name); err == nil && !fi.Mode().IsRegular() {
		return nil, fmt.Errorf("%s is a %s, not a regular file", name, staging.KindOf(fi.Mode()))
	} else if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, err
	}

	f, err := sink.o.Umask.OpenFile(dir, name, os.O_WRONLY, 0o666)
	if err != nil {
		return nil, disk.Error(err)
	}
	if o.begun {
		return f, nil
	}

	offset, err := sink.prepare(f, out)
	if err != nil {
		f.Close()
		return nil, disk.Error(err)
	}

	if sink.o.Begun != nil {
		sink.o.Begun(out.Rank, out.FD, out.Attempt)
	}
	o.begun = true

	sink.mu.Lock()
	defer sink.mu.Unlock()
	o.created = true
	o.offset = offset
	o.wakeWaiters()
	return f, nil
}

// prepare makes a file ready for the first bytes of an attempt that this Sink receives, and returns their offset.
// The file belongs to the attempt only if an earlier Sink has acknowledged some of its output.
func (sink *Sink) prepare(f *os.File, out wire.Output) (offset int64, err error) {
	info, err := f.Stat()
	if err != nil {
		return 0, err
	}
	size := info.Size()
	continues := sink.o.Missing != nil && out.Acked > 0

	switch {
	case continues && size < out.Acked:
		sink.o.Missing(out, size)
		return out.Acked, f.Truncate(out.Acked)
	case continues, size == 0:
		return size, nil
	}
	// Sync the file, so that the output of the older attempt cannot return after a power cut.
	if err := f.Truncate(0); err != nil {
		return 0, err
	}
	return 0, disk.SyncFile(f)
}

func (sink *Sink) failed(out wire.Output, err error) {
	if errors.Is(err, staging.ErrSuperseded) {
		return
	}
	sink.o.Log.Warn("cannot write output", "rank", out.Rank, "fd", out.FD, "error", err)
	if sink.o.Failed != nil {
		sink.o.Failed(out.Rank, out.FD, err)
	}
}

// Wait blocks until the first size bytes of an output have been written to its file and passed to Tee.
// Afterwards the file exists even if the worker printed nothing, and has no output of an older attempt.
// The error matches [staging.ErrSuperseded] if a newer attempt begins, and [staging.ErrDestination] if the
// file cannot be created.
func (sink *Sink) Wait(ctx context.Context, out wire.Output, size int64) error {
	if err := out.Validate(); err != nil {
		return err
	}
	if err := sink.Advance(out.Rank, out.Attempt); err != nil {
		return fmt.Errorf("output of worker %d: %w", out.Rank, err)
	}

	for {
		sink.mu.Lock()
		r := sink.ranks[out.Rank]
		closed := sink.closed
		var err error
		var have int64
		var token chan struct{} // the file's write lock if the file must still be created; otherwise nil, which blocks forever
		o := r.outputs[out.FD]
		if o.wake == nil {
			o.wake = make(chan struct{})
		}
		wake := o.wake
		switch {
		case r.attempt > out.Attempt:
			err = fmt.Errorf("attempt %d: %w (attempt %d)", out.Attempt, staging.ErrSuperseded, r.attempt)
		case (o.offset < size || !o.created) && closed:
			err = errSinkClosed
		default:
			have = o.offset
			if size == 0 && !o.created {
				token = o.token
			}
		}
		sink.mu.Unlock()

		if err != nil {
			return fmt.Errorf("output of worker %d: %w", out.Rank, err)
		}
		if have >= size && token == nil {
			return nil
		}

		select {
		case token <- struct{}{}:
			file, err := sink.begin(out, o)
			if err == nil {
				err = file.Close()
			}
			<-token
			if err != nil && !errors.Is(err, staging.ErrSuperseded) {
				return fmt.Errorf("output of worker %d: %w", out.Rank, staging.DestinationError(err))
			}
		case <-wake:
		case <-ctx.Done():
			return fmt.Errorf("output of worker %d: received only %d of %d bytes: %w", out.Rank, have, size, context.Cause(ctx))
		}
	}
}

// Close ends all streams and waits for them. No function of the [SinkOptions] is called afterwards.
func (sink *Sink) Close() {
	sink.mu.Lock()
	sink.closed = true
	for _, r := range sink.ranks {
		for _, o := range r.outputs[1:] {
			o.closeStream()
			o.wakeWaiters()
		}
	}
	sink.mu.Unlock()
	sink.active.Wait()
}

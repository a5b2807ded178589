package staging

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"strings"
	"sync/atomic"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/internal/compress"
)

// Limits of a stream on which a peer downloads chunks and manifests.
const (
	// maxOutstanding is how many chunks and manifests a peer may have requested on one stream and not yet
	// received.
	maxOutstanding = 4096
	// ServeIdle is how long an idle stream is kept open.
	ServeIdle = 2 * time.Minute
)

// pieceSize is how many bytes of a chunk or manifest are read or written at once, so that the idle timer
// sees progress on slow links.
const pieceSize = 128 << 10

// Counted is a [Source] that counts its traffic. [Serve] calls its Sends method for each chunk or manifest
// that it sends.
type Counted interface {
	Source
	Sends(d wire.Digest, size int)
}

// Serve answers the requests on a fetch stream, and closes the stream when it returns. It returns nil when
// the peer ends the stream. It returns an error if ctx ends, the peer violates the protocol or its limits,
// or the stream is idle for [ServeIdle]. At most one blob is held in memory.
//
// The function lookup returns the source from which a job's members may fetch, or an error to refuse. It
// is either [Library.Lookup] or a function that first checks that the stream's peer is a member of the
// job.
//
// If a source fails, for example because a file changed, Serve reports that to the peer and continues. It
// returns the first such error at the end.
func Serve(ctx context.Context, s Stream, lookup func(wire.JobID) (Source, error)) error {
	type want struct {
		job      wire.JobID
		digest   wire.Digest
		compress bool
		most     uint32
	}

	var outstanding atomic.Int64
	wants := make(chan *want, maxOutstanding) // pointers, because every stream allocates the whole queue
	g, ctx := errgroup.WithContext(ctx)
	w := Watch(ctx, s, ServeIdle)
	defer w.Stop()

	g.Go(func() error { // read the requests
		defer close(wants)
		r := bufio.NewReader(s)
		for {
			m, err := wire.ReadAs[*wire.Want](r, 64<<10)
			if errors.Is(err, io.EOF) {
				return nil
			}
			if err != nil {
				return w.cause(fmt.Errorf("read chunk requests: %w", err))
			}
			w.Touch()
			if n := outstanding.Add(int64(len(m.Digests))); n > maxOutstanding {
				return fmt.Errorf("%w: %d chunk requests are outstanding", wire.ErrInvalid, n)
			}
			for _, d := range m.Digests {
				// Never blocks, because the number of unanswered requests was just checked against the
				// channel's capacity.
				wants <- &want{m.Job, d, m.Compress, m.MaxSize}
			}
		}
	})

	var sourceErr error
	g.Go(func() error { // send the answers
		var (
			out       compress.Buffer // nil until the first request
			buf       []byte
			job       wire.JobID
			src       Source
			lookupErr error = ErrNotHeld
		)

		for {
			var q *want
			var ok bool
			if out != nil && len(wants) == 0 {
				if err := out.Flush(); err != nil {
					return w.cause(fmt.Errorf("send chunk: %w", err))
				}
			}

			select {
			case q, ok = <-wants:
			case <-ctx.Done():
				return w.cause(ctx.Err())
			}
			if !ok {
				return s.CloseWrite()
			}

			if out == nil {
				out = compress.NewBuffer(s, q.compress)
			}
			if src == nil || q.job != job {
				job = q.job
				src, lookupErr = lookup(job)
			}

			blob := []byte(nil)
			err := lookupErr
			if lookupErr == nil {
				blob, err = src.Blob(ctx, q.digest, buf)
			}
			if err == nil && q.most > 0 && len(blob) > int(q.most) {
				err = ErrNotHeld
			}

			if err != nil {
				src = nil // look up the job's files again for the next request, because the peer may have access by then
				if lookupErr == nil && !errors.Is(err, ErrNotHeld) && sourceErr == nil {
					sourceErr = err
				}
				err = wire.WriteFrame(out, &wire.Missing{Digest: q.digest, Reason: reason(err)})
			} else {
				if len(blob) > cap(buf) && len(blob) <= wire.MaxChunk {
					// Allocate a new read buffer, because the returned bytes may belong to the source and
					// must not be overwritten.
					buf = make([]byte, 0, len(blob))
				}
				if counted, ok := src.(Counted); ok {
					counted.Sends(q.digest, len(blob))
				}
				err = writeBlob(out, w, blob)
			}

			if err != nil {
				return w.cause(fmt.Errorf("send chunk: %w", err))
			}
			w.Touch()
			outstanding.Add(-1)
		}
	})
	return errors.Join(g.Wait(), sourceErr)
}

func writeBlob(out io.Writer, w *Watchdog, blob []byte) error {
	if err := wire.WriteBlobHeader(out, len(blob)); err != nil {
		return err
	}
	for len(blob) > 0 {
		n := min(len(blob), pieceSize)
		if _, err := out.Write(blob[:n]); err != nil {
			return err
		}
		w.Touch()
		blob = blob[n:]
	}
	return nil
}

// reason returns the text of an error for a peer, as valid UTF-8 of at most 1000 bytes.
func reason(err error) string {
	s := strings.ToValidUTF8(err.Error(), "?")
	if len(s) > 1000 {
		s = strings.ToValidUTF8(s[:1000], "")
	}
	return s
}

// A Watchdog closes a stream when the stream is idle for too long or a context ends.
type Watchdog struct {
	s            Stream
	limit        time.Duration
	timer        *time.Timer
	fired        atomic.Bool
	stopWatching func() bool
	ctx          context.Context
}

// Watch returns a Watchdog that closes s after limit without a call to Touch, or when ctx ends.
func Watch(ctx context.Context, s Stream, limit time.Duration) *Watchdog {
	w := &Watchdog{s: s, limit: limit, ctx: ctx}
	w.timer = time.AfterFunc(limit, func() {
		w.fired.Store(true)
		s.Close()
	})
	w.stopWatching = context.AfterFunc(ctx, func() { s.Close() })
	return w
}

// Touch records activity on the stream and restarts the idle timer.
func (w *Watchdog) Touch() { w.timer.Reset(w.limit) }

// Pause stops the idle timer until the next Touch. It returns false if the timer has already expired or
// been stopped.
func (w *Watchdog) Pause() bool { return w.timer.Stop() }

// Stop stops the watchdog and closes the stream.
func (w *Watchdog) Stop() {
	w.timer.Stop()
	w.stopWatching()
	w.s.Close()
}

// cause attributes an error of the stream to the idle timeout or the end of the context, if either
// occurred.
func (w *Watchdog) cause(err error) error {
	if w.fired.Load() {
		return fmt.Errorf("%w for %v: %w", ErrIdle, w.limit, err)
	}
	if w.ctx.Err() != nil {
		return context.Cause(w.ctx)
	}
	return err
}

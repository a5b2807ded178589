package staging

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"
	"time"

	"github.com/zeebo/blake3"
	"golang.org/x/sync/errgroup"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/internal/compress"
)

// Limits on the outstanding requests of one stream.
const (
	maxInFlightBlobs = maxOutstanding - wire.MaxWanted // maximum number of unanswered chunk requests; enough for small files to fill a high-latency link
	maxInFlightBytes = 8 << 20
	minParallelBytes = 2 << 20 // a download of fewer bytes than this uses only one stream
)

// A fetcher downloads chunks and manifests from the nodes in [Request.Holders] over a few streams.
type fetcher struct {
	r              *Request
	inline         map[wire.Digest][]byte // see [Request.Inline]
	maxBlobSize    uint32                 // if not 0, downloads skip any chunk or manifest that has more bytes than this, or that the asked node lacks
	largeManifests bool                   // the file set's manifests are large enough to be downloaded from other pilots

	mu      sync.Mutex
	holders []*holder
	pending []*item
	last    time.Time // when the last chunk or manifest arrived
}

// A holder is a peer that should have the requested files, with the state of the downloads from it.
type holder struct {
	id       wire.NodeID
	failures int // consecutive failures
	err      error
	dropped  bool
	idle     []*fetchStream
}

// An item is a chunk or manifest that has to be downloaded.
type item struct {
	wire.Chunk // a Size of 0 means unknown
	lacking    map[*holder]string
}

func newFetcher(r *Request) *fetcher {
	f := &fetcher{r: r, inline: make(map[wire.Digest][]byte, len(r.Inline))}
	for _, data := range r.Inline {
		f.inline[blake3.Sum256(data)] = data
	}
	for _, id := range r.Holders {
		f.holders = append(f.holders, &holder{id: id})
	}
	return f
}

// close closes idle streams.
func (f *fetcher) close() {
	for _, h := range f.holders {
		for _, s := range h.idle {
			s.Stop()
		}
	}
}

// unsized returns a chunk of unknown size for each digest.
func unsized(digests []wire.Digest) []wire.Chunk {
	blobs := make([]wire.Chunk, len(digests))
	for i, d := range digests {
		blobs[i].Digest = d
	}
	return blobs
}

// lists downloads and verifies manifests and lists of modification times.
func (f *fetcher) lists(ctx context.Context, digests ...wire.Digest) ([][]byte, error) {
	var mu sync.Mutex
	got := make(map[wire.Digest][]byte)
	err := f.get(ctx, unsized(digests), func(c wire.Chunk, data []byte) error {
		if wire.Digest(blake3.Sum256(data)) != c.Digest {
			return fmt.Errorf("manifest %s: %w", c.Digest, ErrWrongBytes)
		}
		mu.Lock()
		defer mu.Unlock()
		got[c.Digest] = slices.Clone(data)
		return nil
	})

	blobs := make([][]byte, len(digests))
	for i, d := range digests {
		blobs[i] = got[d]
	}
	return blobs, err
}

// get downloads blobs and passes each to take, which is called from several goroutines and must not retain
// the data. If take returns [ErrWrongBytes], the node that sent the blob is not asked again. Any other
// error from take ends the download.
func (f *fetcher) get(ctx context.Context, blobs []wire.Chunk, take func(wire.Chunk, []byte) error) error {
	var total int64
	f.pending = make([]*item, 0, len(blobs))
	for _, c := range blobs {
		data, ok := f.inline[c.Digest]
		wrongSize := c.Size != 0 && int(c.Size) != len(data)
		if !ok || wrongSize {
			f.pending = append(f.pending, &item{Chunk: c})
			total += int64(c.Size)
		} else if err := take(c, data); err != nil {
			return err
		}
	}
	if len(f.pending) == 0 {
		return nil
	}

	f.last = time.Now()
	n := 1
	if total >= minParallelBytes {
		n = min(f.r.Streams, len(f.pending))
	}

	g, ctx := errgroup.WithContext(ctx)
	for i := range n {
		g.Go(func() error { return f.work(ctx, i, take) })
	}
	return g.Wait()
}

// errFatal marks errors for which downloading from another node does not help.
type errFatal struct{ error }

func (e errFatal) Unwrap() error { return e.error }

// Fatal wraps an error of [Request.Open], so that the download fails without a retry.
func Fatal(err error) error { return errFatal{err} }

// work downloads chunks and manifests over one stream until none is left to request.
func (f *fetcher) work(ctx context.Context, i int, take func(wire.Chunk, []byte) error) error {
	for {
		h, wait, err := f.pick(i)
		if h == nil || err != nil {
			return err
		}
		if wait > 0 && !backoff.Sleep(ctx, wait) {
			return context.Cause(ctx)
		}

		err = f.drain(ctx, h, take)
		if err == nil {
			continue
		}
		if fatal, ok := errors.AsType[errFatal](err); ok {
			return fatal.error
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}

		f.mu.Lock()
		h.failures++
		h.err = fmt.Errorf("node %s: %w", h.id, err)
		if errors.Is(err, ErrWrongBytes) || errors.Is(err, wire.ErrInvalid) {
			h.dropped = true
			f.r.Log.Warn("holder sent corrupt data and will not be used again", "holder", h.id, "error", err)
		} else {
			f.r.Log.Info("download from holder failed", "holder", h.id, "fails", h.failures, "error", err)
		}
		f.mu.Unlock()
	}
}

// pick returns the node from which stream i downloads next, and the delay before asking it. It prefers the
// nodes with the fewest failures. Among those, stream i takes the i-th nearest. It returns nil if nothing
// is pending, and an error if no node is left or the timeout has passed.
func (f *fetcher) pick(i int) (*holder, time.Duration, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.pending) == 0 {
		return nil, 0, nil
	}

	var best []*holder
	for _, h := range f.holders {
		if h.dropped || !f.useful(h) {
			continue
		}
		if len(best) > 0 && h.failures < best[0].failures {
			best = best[:0]
		}
		if len(best) == 0 || h.failures == best[0].failures {
			best = append(best, h)
		}
	}

	idleTime := time.Since(f.last)
	if len(best) == 0 || idleTime > f.r.Timeout {
		return nil, 0, f.failure(len(best) > 0, idleTime)
	}

	h := best[i%len(best)]
	if h.failures == 0 {
		return h, 0, nil
	}
	retry := backoff.Policy{First: 50 * time.Millisecond, Max: 3200 * time.Millisecond}
	return h, retry.Delay(h.failures - 1), nil
}

// useful reports whether the node h may have a chunk or manifest that still has to be downloaded.
func (f *fetcher) useful(h *holder) bool {
	for _, it := range f.pending {
		if _, lacks := it.lacking[h]; !lacks {
			return true
		}
	}
	return false
}

// ErrStalled is wrapped by the error of a download that has reached [Request.Timeout].
var ErrStalled = errors.New("received no data")

// failure returns an error that explains why the remaining chunks or manifests cannot be downloaded.
func (f *fetcher) failure(timedOut bool, idleTime time.Duration) error {
	var errs []error
	if timedOut {
		errs = append(errs, fmt.Errorf("%w for %v", ErrStalled, idleTime.Round(time.Second)))
	}

	for _, h := range f.holders {
		switch why, lacks := f.pending[0].lacking[h]; {
		case lacks:
			errs = append(errs, fmt.Errorf("node %s cannot serve %s: %s", h.id, f.pending[0].Digest, why))
		case h.err != nil:
			errs = append(errs, h.err)
		}
	}
	return errors.Join(errs...)
}

// take removes from the download queue, and returns, the next items that the node h may have. It takes at
// most the given number of items, and about the given number of bytes.
func (f *fetcher) take(h *holder, blobs int, bytes int64) []*item {
	f.mu.Lock()
	defer f.mu.Unlock()

	var got []*item
	rest := f.pending[:0]
	for n, it := range f.pending {
		if len(got) == blobs || bytes <= 0 {
			rest = append(rest, f.pending[n:]...)
			break
		}
		if _, lacks := it.lacking[h]; lacks {
			rest = append(rest, it)
			continue
		}
		got = append(got, it)
		bytes -= int64(it.Size)
	}

	clear(f.pending[len(rest):])
	f.pending = rest
	return got
}

// drain downloads the queued chunks and manifests from the node h. It returns nil when none is left that h
// may have.
func (f *fetcher) drain(ctx context.Context, h *holder, take func(wire.Chunk, []byte) error) (err error) {
	var asked []*item
	var askedBytes int64
	defer func() { // put unanswered requests back into the download queue
		if len(asked) > 0 {
			f.mu.Lock()
			f.pending = append(asked, f.pending...)
			f.mu.Unlock()
		}
	}()

	var s *fetchStream
	for {
		// Request more when half of the outstanding requests have been answered.
		if len(asked) <= maxInFlightBlobs/2 && askedBytes <= maxInFlightBytes/2 {
			more := f.take(h, maxInFlightBlobs-len(asked), maxInFlightBytes-askedBytes)
			if len(asked)+len(more) == 0 {
				f.release(h, s)
				return nil
			}
			if len(more) > 0 {
				asked = append(asked, more...)
				for _, it := range more {
					askedBytes += int64(it.Size)
				}
				if s == nil {
					if s, err = f.stream(ctx, h); err != nil {
						return err
					}
				}
				s.Touch()
				if err := s.want(f.r.Job, more, f.maxBlobSize); err != nil {
					s.Stop()
					return s.cause(err)
				}
			}
		}

		// The stream is closed by another goroutine when ctx ends, and may have megabytes in its buffers.
		if ctx.Err() != nil {
			s.Stop()
			return context.Cause(ctx)
		}

		data, missing, err := s.next(asked[0])
		if err != nil {
			s.Stop()
			return err
		}

		it := asked[0]
		if missing != nil {
			f.mu.Lock()
			if it.lacking == nil {
				it.lacking = make(map[*holder]string)
			}
			it.lacking[h] = missing.Reason
			if f.maxBlobSize == 0 {
				f.pending = append(f.pending, it)
			}
			f.mu.Unlock()
		} else {
			if err := take(it.Chunk, data); err != nil {
				s.Stop()
				if errors.Is(err, ErrWrongBytes) {
					return err
				}
				return errFatal{err}
			}
			f.mu.Lock()
			h.failures = 0
			f.last = time.Now()
			f.mu.Unlock()
		}

		asked = asked[1:]
		askedBytes -= int64(it.Size)
	}
}

// stream returns an idle stream to the node h, or opens a new one.
func (f *fetcher) stream(ctx context.Context, h *holder) (*fetchStream, error) {
	f.mu.Lock()
	if n := len(h.idle); n > 0 {
		s := h.idle[n-1]
		h.idle = h.idle[:n-1]
		f.mu.Unlock()
		// The context of the previous call has ended, so watch the current one.
		return &fetchStream{Watchdog: Watch(ctx, s.s, f.r.Stall), r: s.r, buf: s.buf}, nil
	}
	f.mu.Unlock()

	openCtx, cancel := timing.WithTimeout(ctx, f.r.Stall)
	defer cancel()
	raw, err := f.r.Open(openCtx, h.id)
	if err != nil {
		return nil, fmt.Errorf("open stream: %w", err)
	}

	s := &fetchStream{Watchdog: Watch(ctx, raw, f.r.Stall), r: bufio.NewReaderSize(raw, 16<<10)}
	if far, ok := raw.(interface{ Far() bool }); ok && far.Far() {
		s.r = compress.NewReader(s.r)
	}
	return s, nil
}

// release stores an idle stream for reuse by the next call to get.
func (f *fetcher) release(h *holder, s *fetchStream) {
	if s == nil {
		return
	}
	s.timer.Stop()
	if !s.stopWatching() || s.fired.Load() {
		s.s.Close()
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	h.idle = append(h.idle, s)
}

// A fetchStream is the client's end of a stream on which chunks and manifests are downloaded.
type fetchStream struct {
	*Watchdog
	r   io.Reader
	buf []byte
}

// want sends the peer requests for the given chunks or manifests.
func (s *fetchStream) want(job wire.JobID, items []*item, maxSize uint32) error {
	for part := range slices.Chunk(items, wire.MaxWanted) {
		m := &wire.Want{Job: job, MaxSize: maxSize}
		_, m.Compress = s.r.(*compress.Reader)
		for _, it := range part {
			m.Digests = append(m.Digests, it.Digest)
		}
		if err := wire.WriteFrame(s.s, m); err != nil {
			return err
		}
	}
	return nil
}

// next reads the answer to the oldest outstanding request. The data is not verified, and is valid only
// until the next call.
func (s *fetchStream) next(it *item) (data []byte, missing *wire.Missing, err error) {
	size, missing, err := wire.ReadAnswer(s.r)
	switch {
	case err != nil:
		return nil, nil, s.cause(err)
	case missing != nil && missing.Digest != it.Digest:
		return nil, nil, fmt.Errorf("%w: got a reply for a chunk that was not requested", wire.ErrInvalid)
	case missing == nil && it.Size != 0 && size != it.Size:
		return nil, nil, fmt.Errorf("chunk %s has %d bytes instead of %d: %w", it.Digest, size, it.Size, ErrWrongBytes)
	}

	s.Touch()
	if cap(s.buf) < int(size) {
		s.buf = make([]byte, size)
	}
	data = s.buf[:size]

	for part := range slices.Chunk(data, pieceSize) {
		if _, err := io.ReadFull(s.r, part); err != nil {
			return nil, nil, s.cause(err)
		}
		s.Touch()
	}
	return data, missing, nil
}

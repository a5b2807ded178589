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
	"golang.org/x/sync/semaphore"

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

// Parameters of a large download from another site.
//
// A TCP connection that occasionally loses a segment stays far below the capacity of a long path: it sends 1.2
// segments per round trip, divided by the square root of the loss rate (Mathis et al., "The macroscopic
// behavior of the TCP congestion avoidance algorithm", 1997). The transport gives each busy stream its own
// connection, so more streams are faster.
//
// That holds only for a direct TCP path. The channels of an SSH login share one connection, and each costs the
// SSH client several file descriptors. A path through a hub may include such a login.
const (
	maxFarStreams    = 16
	maxAddedStreams  = 64          // in all downloads of this process; each holds a chunk and a connection at both ends
	bytesPerStream   = 1 << 20     // bytes that must remain to be requested for each stream that is added
	farPieceSize     = 16 << 10    // replaces pieceSize for reading, because each stream gets only a part of a slow link
	minInFlightBytes = 512 << 10   // lower bound of [fetcher.window]
	addStreamsDelay  = time.Minute // how long no stream is added after one was given up
)

// addedStreams limits the workers that [fetcher.addWorkers] has started.
var addedStreams = semaphore.NewWeighted(maxAddedStreams)

// A fetcher downloads chunks and manifests from the nodes in [Request.Holders] over several streams. Each
// stream has a goroutine, called a worker.
type fetcher struct {
	r              *Request
	inline         map[wire.Digest][]byte // see [Request.Inline]
	maxBlobSize    uint32                 // if not 0, downloads skip any chunk or manifest that has more bytes than this, or that the asked node lacks
	largeManifests bool                   // the file set's manifests are large enough to be downloaded from other pilots

	mu           sync.Mutex
	holders      []*holder
	pending      []*item
	pendingBytes int64     // sum of the sizes in pending
	last         time.Time // when the last chunk or manifest arrived, or a worker retired
	workers      int       // number of workers that will still look at pending
	addAfter     time.Time // no worker is added before this time; see [fetcher.retire]
}

// A holder is a peer that should have the requested files, with the state of the downloads from it.
type holder struct {
	id       wire.NodeID
	failures int // consecutive failures
	err      error
	dropped  bool
	route    route
	idle     []*fetchStream
}

// A route is the kind of path to a [holder], according to the last stream that was opened to it.
type route uint8

const (
	routeUnknown   route = iota // no stream has been opened
	routeFarDirect              // direct TCP to another site, on which more streams are faster
	routeOther
)

// A batch is the state that the workers of one call to [fetcher.get] share.
type batch struct {
	group *errgroup.Group
	take  func(wire.Chunk, []byte) error
	large bool // the batch has at least minParallelBytes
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
		h.closeIdle()
	}
}

func (h *holder) closeIdle() {
	for _, s := range h.idle {
		s.Stop()
	}
	h.idle = nil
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
	f.pendingBytes = total
	g, ctx := errgroup.WithContext(ctx)
	b := &batch{group: g, take: take, large: total >= minParallelBytes}
	n := 1
	if b.large {
		n = min(f.r.Streams, len(f.pending))
	}

	f.workers = n
	for i := range n {
		g.Go(func() error { return f.work(ctx, b, i) })
	}
	return g.Wait()
}

// addWorkers starts more workers for the nearest holder h, if its route is [routeFarDirect] and much data remains.
func (f *fetcher) addWorkers(ctx context.Context, b *batch, h *holder) {
	f.mu.Lock()
	defer f.mu.Unlock()
	healthy := h.failures == 0 && !time.Now().Before(f.addAfter)
	if !b.large || h.route != routeFarDirect || !healthy {
		return
	}

	wanted := min(maxFarStreams, len(f.pending), int(f.pendingBytes/bytesPerStream))
	for f.workers < wanted && addedStreams.TryAcquire(1) {
		f.workers++
		b.group.Go(func() error {
			defer addedStreams.Release(1)
			return f.work(ctx, b, 0)
		})
	}
}

// retire reports whether a worker whose stream has failed should end, because more than [Request.Streams]
// are running. The added streams may be the cause of the failure: a node may refuse them, and on a very slow
// link each gets so little data that it seems to have stalled. If they were all reopened, such a download
// would never finish a chunk. See TestFarDownloadGivesUpStreams and TestFarDownloadOverSlowLink.
func (f *fetcher) retire() bool {
	f.mu.Lock()
	defer f.mu.Unlock()

	// If the last worker ended, the download would succeed without its chunks. See TestLastStreamIsReopened.
	if f.workers <= f.r.Streams {
		return false
	}
	f.workers--
	f.last = time.Now() // the remaining streams get the whole [Request.Timeout]
	f.addAfter = f.last.Add(addStreamsDelay)
	return true
}

// window returns how many bytes one stream to the node h may have requested and not yet received. For a large
// download from another site, that is a share of the remaining bytes. Otherwise the first streams would take
// all the chunks of a few megabytes, and one stream would still be busy long after the others have finished.
func (f *fetcher) window(b *batch, h *holder) int64 {
	f.mu.Lock()
	defer f.mu.Unlock()
	if !b.large || h.route == routeOther {
		return maxInFlightBytes
	}
	share := f.pendingBytes / maxFarStreams
	return min(max(share, minInFlightBytes), maxInFlightBytes)
}

// errFatal marks errors for which downloading from another node does not help.
type errFatal struct{ error }

func (e errFatal) Unwrap() error { return e.error }

// Fatal wraps an error of [Request.Open], so that the download fails without a retry.
func Fatal(err error) error { return errFatal{err} }

// work downloads chunks and manifests over one stream until none is left to request. It prefers the i-th
// nearest holder.
func (f *fetcher) work(ctx context.Context, b *batch, i int) error {
	for {
		h, wait, err := f.pick(i)
		if h == nil || err != nil {
			return err
		}
		if wait > 0 && !backoff.Sleep(ctx, wait) {
			return context.Cause(ctx)
		}

		err = f.drain(ctx, b, h, i == 0)
		if err == nil {
			continue
		}
		if fatal, ok := errors.AsType[errFatal](err); ok {
			return fatal.error
		}
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}

		corrupt := errors.Is(err, ErrWrongBytes) || errors.Is(err, wire.ErrInvalid)
		if !corrupt && f.retire() {
			f.r.Log.Debug("download continues with fewer streams", "holder", h.id, "error", err)
			return nil
		}

		f.mu.Lock()
		h.closeIdle() // they have probably failed too, and trying each would prolong the backoff
		h.failures++
		h.err = fmt.Errorf("node %s: %w", h.id, err)
		if corrupt {
			h.dropped = true
			f.r.Log.Warn("holder sent corrupt data and will not be used again", "holder", h.id, "error", err)
		} else {
			f.r.Log.Info("download from holder failed", "holder", h.id, "fails", h.failures, "error", err)
		}
		f.addSuccessor()
		f.mu.Unlock()
	}
}

// addSuccessor adds the node of [Request.Successor] to the holders. The caller holds f.mu.
func (f *fetcher) addSuccessor() {
	if f.r.Successor == nil {
		return
	}
	id := f.r.Successor()
	if id.IsZero() {
		return
	}

	i := slices.IndexFunc(f.holders, func(h *holder) bool { return h.id == id })
	if i < 0 {
		f.holders = slices.Insert(f.holders, 0, &holder{id: id})
		return
	}

	// A successor refuses a node that has not yet reported to it, so it is asked again. See TestFetchFromSuccessor.
	for _, it := range f.pending {
		delete(it.lacking, f.holders[i])
	}
}

// pick returns the node from which stream i downloads next, and the delay before asking it. It prefers the
// nodes with the fewest failures. Among those, stream i takes the i-th nearest. It returns nil if nothing
// is pending, and the worker must then end. It returns an error if no node is left or the timeout has passed.
func (f *fetcher) pick(i int) (*holder, time.Duration, error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if len(f.pending) == 0 {
		f.workers-- // retire must not count on this worker; see TestLastStreamIsReopened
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
		why, lacks := f.pending[0].lacking[h]
		isExplained := why != "" && why != ErrNotHeld.Error()
		switch {
		case isExplained && len(f.holders) == 1:
			errs = append(errs, errors.New(why)) // the node and the digest would only hide the file's name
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
		f.pendingBytes -= int64(it.Size)
	}

	clear(f.pending[len(rest):])
	f.pending = rest
	return got
}

// drain downloads the queued chunks and manifests from the node h. It returns nil when none is left that h
// may have. If h is the nearest of the usable holders, drain may add workers.
func (f *fetcher) drain(ctx context.Context, b *batch, h *holder, nearest bool) (err error) {
	var asked []*item
	var askedBytes int64
	defer func() { // put unanswered requests back into the download queue
		if len(asked) > 0 {
			f.mu.Lock()
			f.pending = append(asked, f.pending...)
			f.pendingBytes += askedBytes
			f.mu.Unlock()
		}
	}()

	var s *fetchStream
	for {
		// Request more when half of the outstanding requests have been answered.
		window := f.window(b, h)
		if len(asked) <= maxInFlightBlobs/2 && askedBytes <= window/2 {
			more := f.take(h, maxInFlightBlobs-len(asked), window-askedBytes)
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
					if b.large {
						s.requestLane()
					}
				}
				s.Touch()
				if err := s.want(f.r.Job, more, f.maxBlobSize); err != nil {
					s.Stop()
					return s.cause(err)
				}
				if nearest {
					f.addWorkers(ctx, b, h)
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
				f.pendingBytes += int64(it.Size)
			}
			f.mu.Unlock()
		} else {
			if err := b.take(it.Chunk, data); err != nil {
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
	if s.isFar() {
		s.r = compress.NewReader(s.r)
	}

	f.mu.Lock()
	defer f.mu.Unlock()
	h.route = s.route()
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

// isFar reports whether the stream leads to another site.
func (s *fetchStream) isFar() bool {
	far, ok := s.s.(interface{ Far() bool })
	return ok && far.Far()
}

// A laneStream is a [Stream] that can move to a connection of its own.
type laneStream interface {
	DirectTCP() bool
	RequestLane()
}

func (s *fetchStream) route() route {
	if stream, ok := s.s.(laneStream); ok && stream.DirectTCP() && s.isFar() {
		return routeFarDirect
	}
	return routeOther
}

// requestLane asks for a separate connection at once, if the download may use many streams.
func (s *fetchStream) requestLane() {
	if s.route() == routeFarDirect {
		s.s.(laneStream).RequestLane()
	}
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

	piece := pieceSize
	if s.isFar() {
		piece = farPieceSize
	}
	for part := range slices.Chunk(data, piece) {
		if _, err := io.ReadFull(s.r, part); err != nil {
			return nil, nil, s.cause(err)
		}
		s.Touch()
	}
	return data, missing, nil
}

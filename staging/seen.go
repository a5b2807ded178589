package staging

import (
	"context"
	"os"
	"slices"
	"sync"
	"time"

	"github.com/zeebo/blake3"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Limits of a [Seen].
const (
	minSeenSize = 4 << 10   // size in bytes of the smallest tracked chunk; a smaller one is faster to send than to look up
	maxSeen     = 128 << 10 // maximum number of tracked chunks
	// seenTimeout is how long a fetch waits for a chunk that another fetch is downloading.
	seenTimeout = 15 * time.Second
)

// Seen tracks which chunks of a job's results have arrived on the launcher or are being fetched, so that
// content written by many workers is sent only once. It stores no content. Instead it reads chunks from
// the files that have arrived, and verifies them. The zero value is ready for use, and it is safe for
// concurrent use.
type Seen struct {
	mu     sync.Mutex
	chunks map[wire.Digest]*seenChunk
}

type seenChunk struct {
	inFlight chan struct{} // closed when the chunk's fetch ends; nil after that
	paths    []string      // paths at which the file that contains the chunk may be, because it is moved after its download
	off      int64
}

// Add records that chunk c is at offset off in a file. The file may move from each of the paths to the
// next.
func (s *Seen) Add(c wire.Chunk, off int64, paths ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if at := s.entry(c); at != nil {
		at.paths = paths
		at.off = off
		at.finish()
	}
}

// entry returns the record of a chunk, creating it if necessary. It returns nil if the chunk is too small
// to track or maxSeen chunks are tracked already.
func (s *Seen) entry(c wire.Chunk) *seenChunk {
	at := s.chunks[c.Digest]
	if at == nil && c.Size >= minSeenSize && len(s.chunks) < maxSeen {
		if s.chunks == nil {
			s.chunks = make(map[wire.Digest]*seenChunk)
		}
		at = new(seenChunk)
		s.chunks[c.Digest] = at
	}
	return at
}

func (c *seenChunk) finish() {
	if c != nil && c.inFlight != nil {
		close(c.inFlight)
		c.inFlight = nil
	}
}

// get passes each chunk to take, and downloads only those that no other call has downloaded or is
// downloading. It finishes its own downloads before it waits for other calls, so two calls never wait for
// each other.
func (s *Seen) get(ctx context.Context, f *fetcher, chunks []wire.Chunk, take func(wire.Chunk, []byte) error) error {
	if s == nil {
		return f.get(ctx, chunks, take)
	}

	own, others := s.claim(chunks)
	err := f.get(ctx, own, take)
	s.release(own)
	if err != nil {
		return err
	}

	var missing []wire.Chunk
	var buf []byte
	waiting := true
	for _, c := range others {
		waiting = waiting && s.await(ctx, c.Digest)
		if ctx.Err() != nil {
			return context.Cause(ctx)
		}
		buf = slices.Grow(buf[:0], int(c.Size))[:c.Size]
		if !s.read(c.Digest, buf) {
			missing = append(missing, c)
		} else if err := take(c, buf); err != nil {
			return err
		}
	}
	return f.get(ctx, missing, take)
}

// claim splits chunks into those that the caller must fetch, and those that other calls have fetched or
// are fetching.
func (s *Seen) claim(chunks []wire.Chunk) (own, others []wire.Chunk) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range chunks {
		switch at := s.entry(c); {
		case at == nil:
			own = append(own, c)
		case at.inFlight == nil && at.paths == nil:
			at.inFlight = make(chan struct{})
			own = append(own, c)
		default:
			others = append(others, c)
		}
	}
	return own, others
}

func (s *Seen) release(chunks []wire.Chunk) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, c := range chunks {
		s.chunks[c.Digest].finish()
	}
}

func (s *Seen) lookup(d wire.Digest) seenChunk {
	s.mu.Lock()
	defer s.mu.Unlock()
	return *s.chunks[d]
}

// await waits while another call fetches a chunk. It returns false after seenTimeout, or when ctx ends.
func (s *Seen) await(ctx context.Context, d wire.Digest) bool {
	coming := s.lookup(d).inFlight
	if coming == nil {
		return true
	}
	select {
	case <-coming:
		return true
	case <-time.After(seenTimeout):
	case <-ctx.Done():
	}
	return false
}

// read fills buf with a chunk. It returns false if the chunk's file was changed or removed.
func (s *Seen) read(d wire.Digest, buf []byte) bool {
	at := s.lookup(d)
	return slices.ContainsFunc(at.paths, func(name string) bool {
		f, err := os.OpenFile(name, disk.ReadFlags, 0)
		if err != nil {
			return false
		}
		defer f.Close()
		return readFull(f, buf, at.off) == nil && wire.Digest(blake3.Sum256(buf)) == d
	})
}

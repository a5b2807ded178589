package swarm

import (
	"context"
	"iter"
	"slices"
	"sync"

	"golang.org/x/sync/semaphore"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A piece is the unit in which pilots transfer a file set to each other: one chunk, or several small ones.
type piece struct {
	chunks []wire.Chunk
	size   int64
}

// splitPieces divides the content of a file set into units of transfer (pieces), with the same result on
// every node. Each distinct chunk is in exactly one piece. It returns nil if there would be more than
// [wire.MaxPieces].
func splitPieces(files iter.Seq[*wire.File], total int64) (pieces []piece) {
	maxSize := wire.ChunkSize(total)
	seen := make(map[wire.Digest]bool)
	for f := range files {
		for _, c := range f.Chunks {
			if c.IsHole() || seen[c.Digest] {
				continue
			}
			seen[c.Digest] = true
			if n := len(pieces); n == 0 || pieces[n-1].size+int64(c.Size) > maxSize {
				if n == wire.MaxPieces {
					return nil
				}
				pieces = append(pieces, piece{})
			}
			last := &pieces[len(pieces)-1]
			last.chunks = append(last.chunks, c)
			last.size = last.size + int64(c.Size)
		}
	}
	return pieces
}

// buffers is a pool that limits the memory for file data being sent to peers, or being received from them.
type buffers struct {
	room *semaphore.Weighted
	pool sync.Pool
}

func newBuffers() *buffers {
	return &buffers{room: semaphore.NewWeighted(wire.MaxChunk), pool: sync.Pool{New: func() any { return new([]byte) }}}
}

// get waits for a buffer of the given size. The caller must return it with put.
func (b *buffers) get(ctx context.Context, size int64) (*[]byte, error) {
	if err := b.room.Acquire(ctx, size); err != nil {
		return nil, err
	}
	buf := b.pool.Get().(*[]byte)
	*buf = slices.Grow((*buf)[:0], int(size))[:size]
	return buf, nil
}

func (b *buffers) put(buf *[]byte) {
	b.room.Release(int64(len(*buf)))
	b.pool.Put(buf)
}

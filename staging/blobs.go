package staging

import (
	"context"
	"fmt"

	"github.com/zeebo/blake3"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Blobs fetches single blobs from the holders of a request, for callers that keep them in a way of
// their own. One goroutine uses it.
type Blobs struct{ f *fetcher }

// OpenBlobs opens no stream before one is needed.
func OpenBlobs(r Request) (*Blobs, error) {
	if err := r.validate(); err != nil {
		return nil, err
	}
	return &Blobs{newFetcher(&r)}, nil
}

// Lists returns manifests and times, verified.
func (b *Blobs) Lists(ctx context.Context, digests ...wire.Digest) ([][]byte, error) {
	return b.f.lists(ctx, digests...)
}

// Chunks hands verified chunks to take, from several goroutines. Take must not keep the data.
func (b *Blobs) Chunks(ctx context.Context, chunks []wire.Chunk, take func(wire.Digest, []byte) error) error {
	return b.f.get(ctx, chunks, func(c wire.Chunk, data []byte) error {
		if wire.Digest(blake3.Sum256(data)) != c.Digest {
			return fmt.Errorf("chunk %s: %w", c.Digest, ErrWrongBytes)
		}
		return take(c.Digest, data)
	})
}

// Close closes the streams.
func (b *Blobs) Close() { b.f.close() }

// Walk visits the entries of a set that the store holds, with their times.
func (s *Store) Walk(ctx context.Context, set Name, visit func(f *wire.File, mtime int64)) error {
	l, err := openListing(ctx, set, s.lists)
	if err != nil {
		return err
	}
	for {
		next, err := l.next(ctx)
		if next == nil || err != nil {
			return err
		}
		for i := range next.files {
			visit(&next.files[i], next.time(i))
		}
	}
}

// ChunkOf names some bytes of a file. Zeros are a hole.
func ChunkOf(data []byte) wire.Chunk {
	if disk.IsZero(data) {
		return wire.Chunk{Size: uint32(len(data))}
	}
	return wire.Chunk{Digest: blake3.Sum256(data), Size: uint32(len(data))}
}

package staging

import (
	"context"
	"fmt"

	"github.com/zeebo/blake3"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Blobs downloads individual chunks and manifests from the nodes in [Request.Holders], for callers that
// store the data themselves. It is not safe for concurrent use.
type Blobs struct{ f *fetcher }

// OpenBlobs validates r and returns a Blobs for it. Streams are opened only when they are needed.
func OpenBlobs(r Request) (*Blobs, error) {
	if err := r.validate(); err != nil {
		return nil, err
	}
	return &Blobs{newFetcher(&r)}, nil
}

// Lists downloads and verifies the manifests and lists of modification times that have the given digests.
func (b *Blobs) Lists(ctx context.Context, digests ...wire.Digest) ([][]byte, error) {
	return b.f.lists(ctx, digests...)
}

// Chunks fetches and verifies chunks and passes them to take, which is called from several goroutines and
// must not retain the data.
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

// Walk calls visit for each file, directory and link of a file set in the store. It also passes the
// modification time, in nanoseconds since 1970.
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

// ChunkOf returns the digest and size of data. If data is all zeros, the result has no digest and stands
// for a hole in a sparse file.
func ChunkOf(data []byte) wire.Chunk {
	if disk.IsZero(data) {
		return wire.Chunk{Size: uint32(len(data))}
	}
	return wire.Chunk{Digest: blake3.Sum256(data), Size: uint32(len(data))}
}

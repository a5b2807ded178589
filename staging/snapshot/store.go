package snapshot

import (
	"cmp"
	"context"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/zeebo/blake3"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// ErrStore matches the errors of a store's own disk.
var ErrStore = errors.New("cannot store files here")

// A Store has the chunks of versions, a file for each. It takes at most half of the room that its
// disk has for it. It is safe for concurrent use.
type Store struct {
	dir  string
	free func(dir string) (int64, error)

	mu     sync.Mutex
	chunks map[wire.Digest]*chunk // nil: there is no directory
	used   int64
	closed bool
}

type chunk struct {
	size    int64
	claims  int
	damaged bool
}

// NewStore returns a store that makes its directory when the first chunk comes. Free returns how
// many bytes a disk has left.
func NewStore(dir string, free func(dir string) (int64, error)) *Store {
	return &Store{dir: dir, free: free}
}

func (s *Store) path(d wire.Digest) string { return filepath.Join(s.dir, hex.EncodeToString(d[:])) }

// write stores a chunk. The mutex is held.
func (s *Store) write(d wire.Digest, data []byte) error {
	if s.closed {
		return fs.ErrClosed
	}
	if s.chunks == nil {
		if err := os.Mkdir(s.dir, 0o700); err != nil {
			return err
		}
		s.chunks = make(map[wire.Digest]*chunk)
	}
	size := int64(len(data))
	if free, err := s.free(s.dir); err == nil && s.used+size > free {
		return disk.ErrFull
	}
	if err := os.WriteFile(s.path(d), data, 0o600); err != nil {
		os.Remove(s.path(d))
		return disk.Error(err)
	}
	if s.chunks[d] == nil {
		s.chunks[d] = &chunk{size: size}
		s.used += size
	}
	s.chunks[d].damaged = false
	return nil
}

// read returns a verified chunk. One that is damaged is written anew when it comes again.
func (s *Store) read(d wire.Digest, c *chunk, buf []byte) ([]byte, error) {
	buf = slices.Grow(buf[:0], int(c.size))[:c.size]
	f, err := os.Open(s.path(d))
	if err == nil {
		_, err = io.ReadFull(f, buf)
		f.Close()
	}
	if err == nil && wire.Digest(blake3.Sum256(buf)) == d {
		return buf, nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	c.damaged = true
	return nil, fmt.Errorf("stored chunk %s: %w", d, cmp.Or(err, staging.ErrWrongBytes))
}

// Close removes all chunks.
func (s *Store) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed = true; s.chunks == nil {
		return nil
	}
	return disk.Remove(s.dir)
}

// Claim adds a chunk to the version if the store has it, and reports that. A hole is always there.
func (v *Version) Claim(c wire.Chunk) bool {
	v.store.mu.Lock()
	defer v.store.mu.Unlock()
	return c.IsHole() || v.claim(c.Digest)
}

func (v *Version) claim(d wire.Digest) bool {
	c := v.store.chunks[d]
	if c == nil || c.damaged {
		return false
	}
	if v.chunks[d] == nil {
		v.chunks[d] = c
		c.claims++
	}
	return true
}

// Put adds a chunk to the version. The caller has computed the digest.
func (v *Version) Put(d wire.Digest, data []byte) error {
	v.store.mu.Lock()
	defer v.store.mu.Unlock()
	if v.claim(d) {
		return nil
	}
	if err := v.store.write(d, data); err != nil {
		return fmt.Errorf("%w: %w", ErrStore, err)
	}
	v.claim(d)
	return nil
}

// Clone returns the same version with claims of its own.
func (v *Version) Clone() *Version {
	v.store.mu.Lock()
	defer v.store.mu.Unlock()
	clone := *v
	clone.chunks = maps.Clone(v.chunks)
	for _, c := range clone.chunks {
		c.claims++
	}
	return &clone
}

// Release gives up the version's chunks; its list stays. The version may be nil.
func (v *Version) Release() {
	if v == nil {
		return
	}
	s := v.store
	s.mu.Lock()
	defer s.mu.Unlock()
	for d, c := range v.chunks {
		if c.claims--; c.claims == 0 {
			os.Remove(s.path(d)) // else it goes with the directory
			s.used -= c.size
			delete(s.chunks, d)
		}
	}
	clear(v.chunks)
}

// Blob implements [staging.Source], for the lists and chunks of this version alone.
func (v *Version) Blob(_ context.Context, d wire.Digest, buf []byte) ([]byte, error) {
	switch d {
	case v.Name.Root:
		return v.manifest, nil
	case v.Name.Times:
		return v.times, nil
	}
	if data := v.inMemory[d]; data != nil {
		return data, nil
	}
	if v.encryption != nil {
		return v.encrypted(v.encryption.plain[d], buf)
	}
	return v.chunk(d, buf)
}

func (v *Version) chunk(d wire.Digest, buf []byte) ([]byte, error) {
	v.store.mu.Lock()
	c := v.chunks[d]
	v.store.mu.Unlock()
	if c == nil {
		return nil, staging.ErrNotHeld
	}
	return v.store.read(d, c, buf)
}

// Intact reads all chunks, and reports whether the version is what a fetch would bring.
func (v *Version) Intact(ctx context.Context, filter Filter) bool {
	intact := true
	for _, f := range v.Files {
		if filter.Allows != nil && !filter.Allows(f.Path) {
			return false
		}
		for _, c := range f.Data() {
			if _, err := Read(ctx, v, c); err != nil {
				intact = false // the others may be damaged, too
			}
		}
	}
	return intact
}

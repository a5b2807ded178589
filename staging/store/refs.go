package store

import (
	"cmp"
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Refs is a set of references to the chunks and manifests in a [Store]. A file of the store stays on the
// disk until the last reference to its content is released. The store manages one Refs for each job. Each
// snapshot of a program's files has its own, from [Store.NewRefs]. Refs is safe for concurrent use.
type Refs struct {
	store *Store

	// The store's mutex guards the maps.
	blobs    map[wire.Digest]extent
	segments map[*segment]bool // the files on disk that hold the referenced data; this Refs counts once in the reference count of each
}

// NewRefs returns an empty set of references. The caller must release it.
func (s *Store) NewRefs() *Refs {
	return &Refs{store: s, blobs: make(map[wire.Digest]extent), segments: make(map[*segment]bool)}
}

// Store returns the store that r belongs to.
func (r *Refs) Store() *Store { return r.store }

// Hold adds a reference to a blob if the store has it, and reports whether it does.
func (r *Refs) Hold(d wire.Digest) bool {
	r.store.mu.Lock()
	defer r.store.mu.Unlock()
	return r.hold(d)
}

// Put is like [Refs.Hold], but stores the blob if it is missing or damaged. The caller must have computed
// the digest. The blob gets a file of its own, so that its space is freed with its last reference. The
// error matches [disk.ErrFull] if the store or its disk is full.
func (r *Refs) Put(d wire.Digest, data []byte) error {
	r.store.mu.Lock()
	defer r.store.mu.Unlock()
	if r.hold(d) {
		return nil
	}
	at, err := r.store.putSingle(d, data)
	if err != nil {
		return disk.Error(err)
	}
	r.add(d, at)
	return nil
}

// Blob is like [Store.Blob], but returns only the blobs that r refers to.
func (r *Refs) Blob(_ context.Context, d wire.Digest, buf []byte) ([]byte, error) {
	return r.store.readFrom(r.find, d, buf)
}

// Chunks returns the digests and sizes of the blobs that r refers to, in no particular order.
func (r *Refs) Chunks() []wire.Chunk {
	r.store.mu.Lock()
	defer r.store.mu.Unlock()
	chunks := make([]wire.Chunk, 0, len(r.blobs))
	for d, at := range r.blobs {
		chunks = append(chunks, wire.Chunk{Digest: d, Size: uint32(at.size)})
	}
	return chunks
}

// Link gives each blob that [Refs.Put] has stored a hard link in dir, whose name is the blob's digest. The links outlive
// the store.
func (r *Refs) Link(dir string) error {
	r.store.mu.Lock()
	defer r.store.mu.Unlock()
	for d, at := range r.blobs {
		if err := os.Link(at.segment.path, filepath.Join(dir, d.String())); err != nil && !errors.Is(err, fs.ErrExist) {
			return err
		}
	}
	return nil
}

// Clone returns a copy of r that must be released separately.
func (r *Refs) Clone() *Refs {
	clone := r.store.NewRefs()
	r.store.mu.Lock()
	defer r.store.mu.Unlock()
	for d, at := range r.blobs {
		clone.add(d, at)
	}
	return clone
}

// Release drops all references of r, and removes the store's files that nothing else refers to.
func (r *Refs) Release() {
	r.store.mu.Lock()
	defer r.store.mu.Unlock()
	r.release() //nolint:errcheck // Store.Close tries again and reports the error
}

// The following methods require the store's mutex.

func (r *Refs) find(d wire.Digest) (extent, bool) {
	at, ok := r.blobs[d]
	return at, ok
}

func (r *Refs) hold(d wire.Digest) bool {
	at, ok := r.store.find(d)
	if ok {
		r.add(d, at)
	}
	return ok
}

// add records the file and offset at which the verified blob with digest d is stored, and references that
// file.
func (r *Refs) add(d wire.Digest, at extent) {
	r.blobs[d] = at
	r.use(at.segment)
	if added := r.store.Added; added != nil {
		added(Location{Digest: d, Path: at.segment.path, Offset: at.off, Size: at.size})
	}
}

// use makes r refer to one of the store's files, so that the file is not removed.
func (r *Refs) use(seg *segment) {
	if !r.segments[seg] {
		r.segments[seg] = true
		seg.users++
	}
}

func (r *Refs) release() (err error) {
	for seg := range r.segments {
		err = cmp.Or(err, r.store.release(seg))
	}
	clear(r.blobs)
	clear(r.segments)
	return err
}

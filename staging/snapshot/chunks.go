package snapshot

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/store"
)

// ErrStore matches errors that occur when a chunk is written to the local store.
var ErrStore = errors.New("cannot store the files on this host")

// claim makes the snapshot v refer to a chunk if the store has it, and reports whether it does. A hole in
// a sparse file always counts as present.
func (v *Version) claim(c wire.Chunk) bool { return c.IsHole() || v.chunks.Hold(c.Digest) }

// Put stores a chunk of file content for the snapshot v. The caller must have computed the digest.
func (v *Version) Put(d wire.Digest, data []byte) error {
	if err := v.chunks.Put(d, data); err != nil {
		return fmt.Errorf("%w: %w", ErrStore, err)
	}
	return nil
}

// IsIn reports whether the chunks of the snapshot v are in the store s.
func (v *Version) IsIn(s *store.Store) bool { return v.chunks.Store() == s }

// Clone returns a copy of the snapshot v that must be released separately.
func (v *Version) Clone() *Version {
	clone := *v
	clone.chunks = v.chunks.Clone()
	return &clone
}

// Release drops the references of the snapshot v to its stored chunks. Its list of files remains valid. It
// does nothing if v is nil.
func (v *Version) Release() {
	if v != nil {
		v.chunks.Release()
	}
}

// Blob implements [staging.Source]. It returns only the manifest, modification times and chunks of the
// snapshot v.
func (v *Version) Blob(ctx context.Context, d wire.Digest, buf []byte) ([]byte, error) {
	switch d {
	case v.Name.Root:
		return v.manifest, nil
	case v.Name.Times:
		return v.times, nil
	}
	if data := v.inMemory[d]; data != nil {
		return data, nil
	}
	return v.chunks.Blob(ctx, d, buf)
}

// LinkBlobs puts the manifest, modification times and chunks of the snapshot v into dir, each in a file whose
// name is its digest. The chunks are not copied, so dir must be on the file system of the store.
func (v *Version) LinkBlobs(dir string) error {
	return errors.Join(v.writeLists(dir), v.chunks.Link(dir))
}

// CopyBlobs is like [Version.LinkBlobs], for a directory on any file system.
func (v *Version) CopyBlobs(ctx context.Context, dir string) error {
	for _, c := range v.chunks.Chunks() {
		data, err := Read(ctx, v, c)
		if err := cmp.Or(err, ctx.Err()); err != nil {
			return err
		}
		if err := writeBlob(dir, c.Digest, data); err != nil {
			return err
		}
	}
	return v.writeLists(dir)
}

// StoredSize returns the bytes that [Version.CopyBlobs] writes.
func (v *Version) StoredSize() int64 {
	size := int64(len(v.manifest) + len(v.times))
	for _, c := range v.chunks.Chunks() {
		size += int64(c.Size)
	}
	return size
}

func (v *Version) writeLists(dir string) error {
	return errors.Join(writeBlob(dir, v.Name.Root, v.manifest), writeBlob(dir, v.Name.Times, v.times))
}

//nolint:forbidigo // dir belongs to a hub or pilot, and no job writes to it
func writeBlob(dir string, d wire.Digest, data []byte) error {
	return os.WriteFile(filepath.Join(dir, d.String()), data, 0o600)
}

// Intact reads all chunks of the snapshot v. It reports whether none is damaged and the filter allows
// every file.
func (v *Version) Intact(ctx context.Context, filter Filter) bool {
	intact := true
	for _, f := range v.Files {
		if filter.Allows != nil && !filter.Allows(f.Path) {
			return false
		}
		for _, c := range f.Data() {
			if _, err := Read(ctx, v, c); err != nil {
				intact = false // continue, so that the store detects all damaged chunks
			}
		}
	}
	return intact
}

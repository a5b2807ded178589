package store

import (
	"context"
	"fmt"
	"os"
	"slices"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// SmallFile is the size of the largest files that go into a pack.
const SmallFile = 64 << 10

// Expect has a job refer to the content of a file, and returns the chunks that are still to be given to
// [Store.Put]. A private file never goes to a cache.
func (s *Store) Expect(ctx context.Context, job wire.JobID, f *wire.File, private bool) (missing []wire.Chunk, err error) {
	if f.Size > SmallFile || private {
		return s.expectWhole(ctx, job, f, private)
	}
	for _, c := range f.Chunks {
		if !c.IsHole() && !s.Hold(job, c.Digest) {
			missing = append(missing, c)
		}
	}
	return missing, nil
}

func (s *Store) expectWhole(ctx context.Context, job wire.JobID, f *wire.File, private bool) (missing []wire.Chunk, err error) {
	if !slices.ContainsFunc(f.Chunks, func(c wire.Chunk) bool { return !c.IsHole() }) {
		return nil, nil
	}
	name := cacheName(filePrefix, f.Chunks)
	s.mu.Lock()
	h, whole := s.holdingOf(job), s.findFile(name)
	if whole != nil {
		h.addFile(name, whole)
	}
	s.mu.Unlock()
	if whole != nil || s.Cache != nil && s.takeCachedFile(ctx, h, name, f) {
		return nil, nil
	}
	if missing, err = s.await(h, name, f, private); err != nil {
		return nil, s.failed(err)
	}
	// Other files may have some of its chunks, such as its older version in the cache.
	var buf []byte
	missing = slices.DeleteFunc(missing, func(c wire.Chunk) bool {
		if ctx.Err() != nil || !s.Hold(job, c.Digest) {
			return false
		}
		buf, err = s.read(c.Digest, buf)
		return err == nil && s.Put(job, c.Digest, buf) == nil
	})
	return missing, context.Cause(ctx)
}

// findFile looks for a complete whole file of any job. The mutex is held.
func (s *Store) findFile(name string) *segment {
	for _, h := range s.jobs {
		if seg := h.files[name]; seg != nil && seg.missing == 0 {
			return seg
		}
	}
	return nil
}

// addFile notes a complete whole file.
func (h *holding) addFile(name string, seg *segment) {
	h.files[name] = seg
	for d, at := range seg.extents() {
		h.add(d, at)
	}
}

// await reserves a segment for a whole file, unless the job has one, and returns the chunks that it lacks.
func (s *Store) await(h *holding, name string, f *wire.File, private bool) (missing []wire.Chunk, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if h.files[name] == nil {
		seg, stored := s.newSegment(), int64(0)
		seg.chunks, seg.size, seg.toKeep = f.Chunks, f.Size, !private
		for _, at := range seg.extents() {
			stored += at.size
		}
		if err := s.reserve(seg, stored); err != nil {
			return nil, err
		}
		for d, at := range seg.extents() {
			h.awaited[d] = append(h.awaited[d], at)
			seg.missing++
		}
		h.files[name] = seg
		h.use(seg)
	}
	return slices.DeleteFunc(slices.Clone(f.Chunks), func(c wire.Chunk) bool { return len(h.awaited[c.Digest]) == 0 }), nil
}

// putInFiles writes a verified chunk to its places in whole files. Two fetches may do that at once.
func (s *Store) putInFiles(h *holding, d wire.Digest, data []byte, parts []extent) error {
	for _, at := range parts {
		if at.size != int64(len(data)) {
			return fmt.Errorf("%w: chunk %s has two sizes", wire.ErrInvalid, d)
		}
		if err := at.write(data); err != nil {
			return err
		}
		s.mu.Lock()
		if rest := h.awaited[d]; len(rest) > 0 && rest[0] == at { // all write them in the same order
			if h.awaited[d] = rest[1:]; len(rest) == 1 {
				delete(h.awaited, d)
			}
			at.segment.missing--
			h.add(d, at)
		}
		s.mu.Unlock()
	}
	return nil
}

// CopyTo writes the content of a file into an empty one, which shares the store's blocks where the file
// system can. Holes stay holes. Small files go through buf, of [SmallFile] bytes.
func (s *Store) CopyTo(out *os.File, f *wire.File, buf []byte) (err error) {
	if whole := s.useFile(f); whole != nil {
		defer s.done(whole)
		err = whole.copyTo(out)
	} else {
		err = s.copyChunks(out, f, buf)
	}
	if n := len(f.Chunks); err == nil && n > 0 && f.Chunks[n-1].IsHole() {
		err = out.Truncate(f.Size)
	}
	return err
}

// useFile returns the segment that is a large file, or nil. It stays until done is called.
func (s *Store) useFile(f *wire.File) *segment {
	if f.Size <= SmallFile {
		return nil
	}
	name := cacheName(filePrefix, f.Chunks)
	s.mu.Lock()
	defer s.mu.Unlock()
	seg := s.findFile(name)
	if seg != nil {
		seg.users++
	}
	return seg
}

func (seg *segment) copyTo(out *os.File) error {
	in, err := os.Open(seg.path)
	if err != nil {
		return err
	}
	defer in.Close()
	// In a segment from a cache nobody has verified that holes read as zeros.
	if !slices.ContainsFunc(seg.chunks, func(c wire.Chunk) bool { return c.IsHole() }) && disk.ShareBlocks(out, in, 0) {
		return nil
	}
	for _, at := range seg.extents() {
		if err := disk.CopyRange(out, at.off, in, at.off, at.size); err != nil {
			return err
		}
	}
	return nil
}

func (s *Store) copyChunks(out *os.File, f *wire.File, buf []byte) error {
	for d, at := range (&segment{chunks: f.Chunks}).extents() {
		data, err := s.read(d, buf)
		if err == nil && int64(len(data)) != at.size {
			err = ErrNotHeld
		}
		if err != nil {
			return fmt.Errorf("chunk %s: %w", d, err)
		}
		if _, err := out.WriteAt(data, at.off); err != nil {
			return err
		}
	}
	return nil
}

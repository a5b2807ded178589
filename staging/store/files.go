package store

import (
	"context"
	"fmt"
	"maps"
	"os"
	"slices"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// SmallFile is the size in bytes up to which files are stored together in one file on disk, called a pack.
const SmallFile = 64 << 10

// Verify reads all blobs that the store holds for a job. Damaged blobs count as missing from then on.
func (s *Store) Verify(ctx context.Context, job wire.JobID) {
	s.mu.Lock()
	held := slices.Collect(maps.Keys(s.jobStateOf(job).blobs))
	s.mu.Unlock()
	var buf []byte
	for _, d := range held {
		if ctx.Err() == nil {
			buf, _ = s.read(d, buf)
		}
	}
}

// Expect prepares the store to receive a job's file, and references any of its content that is already
// present. It returns the chunks that the caller must still pass to [Store.Put]. A private file is never
// shared with other stores or added to a cache.
func (s *Store) Expect(ctx context.Context, job wire.JobID, f *wire.File, private bool) (missing []wire.Chunk, err error) {
	if f.Size > SmallFile || (private && !f.Grouped()) {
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
	h := s.jobStateOf(job)
	fileSegment := s.findFile(name)
	if fileSegment != nil {
		h.addFile(name, fileSegment)
	}
	s.mu.Unlock()
	if fileSegment != nil || (s.Cache != nil && s.takeCachedFile(ctx, h, name, f)) {
		return nil, nil
	}

	if !private {
		s.takeLoan(h, job, name, f)
	}
	shared, err := s.reserveFile(h, name, f, private)
	if err != nil {
		return nil, s.wrapError(err)
	}
	var buf []byte
	if shared != nil {
		for d, at := range shared.extents() {
			if ctx.Err() == nil && at.has(d, &buf) {
				s.arrived(h, d, at)
			}
		}
	}

	s.mu.Lock()
	missing = slices.DeleteFunc(slices.Clone(f.Chunks), func(c wire.Chunk) bool { return len(h.awaited[c.Digest]) == 0 })
	s.mu.Unlock()
	// Other files, such as an older version in the cache, may have some of the missing chunks.
	missing = slices.DeleteFunc(missing, func(c wire.Chunk) bool {
		if ctx.Err() != nil || !s.Hold(job, c.Digest) {
			return false
		}
		buf, err = s.read(c.Digest, buf)
		return err == nil && s.Put(job, c.Digest, buf) == nil
	})
	return missing, context.Cause(ctx)
}

// findFile returns the complete, undamaged stored file with this name from any job, or nil. The caller
// must hold s.mu.
func (s *Store) findFile(name string) *segment {
	for _, h := range s.jobs {
		if seg := h.files[name]; seg != nil && seg.missing == 0 && !seg.damaged {
			return seg
		}
	}
	return nil
}

// addFile adds a completely stored file and its chunks to the job.
func (s *jobState) addFile(name string, seg *segment) {
	s.files[name] = seg
	for d, at := range seg.extents() {
		s.add(d, at)
	}
}

// reserveFile reserves space in the store for the file f, unless the job already has that file. It returns
// the new stored file only if another pilot's store has already written to it.
func (s *Store) reserveFile(h *jobState, name string, f *wire.File, private bool) (shared *segment, err error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if old := h.files[name]; old == nil || (old.damaged && old.missing == 0) {
		seg := s.newSegment()
		stored := int64(0)
		seg.chunks = f.Chunks
		seg.size = f.Size
		seg.cacheable = !private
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
		if !private && h.common.shareFile(name, seg) {
			return seg, nil
		}
	}
	return nil, nil
}

// putInFiles writes a verified chunk to its offsets in the stored files that wait for it. Two downloads
// may do that at once.
func (s *Store) putInFiles(h *jobState, d wire.Digest, data []byte, parts []extent) error {
	for _, at := range parts {
		if at.size != int64(len(data)) {
			return fmt.Errorf("%w: chunk %s is listed with two different sizes", wire.ErrInvalid, d)
		}
		if err := at.write(data); err != nil {
			return err
		}
		s.arrived(h, d, at)
	}
	return nil
}

// arrived records that a chunk has been written to its offset in a stored file.
func (s *Store) arrived(h *jobState, d wire.Digest, at extent) {
	s.mu.Lock()
	defer s.mu.Unlock()
	rest := h.awaited[d]
	i := slices.Index(rest, at)
	if i < 0 {
		return
	}
	rest[i] = rest[0]
	h.awaited[d] = rest[1:]
	if len(rest) == 1 {
		delete(h.awaited, d)
	}
	at.segment.missing--
	if at.segment.missing == 0 {
		at.segment.stamp = stampOf(at.segment.path)
	}
	h.add(d, at)
}

// LinkTo creates path as a hard link to the store's copy of a large file, and reports whether it did. The
// caller must set the file's time and a mode without write permission.
func (s *Store) LinkTo(path string, f *wire.File) bool {
	// Do not link if there is a cache, which relies on the file's modification time, or if the file's mode
	// would keep the store from reading it.
	if s.Cache != nil || f.Mode&0o400 == 0 {
		return false
	}
	seg := s.useFile(f)
	if seg == nil {
		return false
	}
	defer s.done(seg)
	s.mu.Lock()
	defer s.mu.Unlock()
	// Check that the file has no link yet, because all hard links share one mode and modification time.
	info, err := os.Lstat(seg.path)
	if err != nil || info.Mode() != 0o600 || seg.hasHoles() {
		return false
	}
	return os.Link(seg.path, path) == nil && os.Chmod(path, 0o400) == nil
}

// CopyTo writes the chunks of f to their offsets in the empty file out, and skips the holes. The copy
// shares the store's blocks if the file system supports that. Chunks are read through buf if it is large
// enough. For a small file that shares a chunk with other files ([wire.File.Grouped]), use a [SmallReader]
// instead. If the store's copy is damaged, the error matches [ErrWrongBytes] or [ErrNotHeld], and the
// caller should fetch the file again.
func (s *Store) CopyTo(out *os.File, f *wire.File, buf []byte) error {
	fileSegment := s.useFile(f)
	if fileSegment == nil {
		return s.copyChunks(out, f, buf)
	}
	defer s.done(fileSegment)
	return fileSegment.copyTo(out)
}

// useFile returns the store's copy of the large file f, or nil. The copy is not removed until [Store.done]
// is called. A copy that has been modified is verified again, and counts as missing if it is damaged.
func (s *Store) useFile(f *wire.File) *segment {
	if f.Size <= SmallFile {
		return nil
	}
	name := cacheName(filePrefix, f.Chunks)

	s.mu.Lock()
	seg := s.findFile(name)
	if seg == nil {
		s.mu.Unlock()
		return nil
	}
	seg.users++
	known := seg.stamp
	s.mu.Unlock()

	now := stampOf(seg.path)
	valid := now == known || (now.size == seg.size && seg.intact())

	s.mu.Lock()
	defer s.mu.Unlock()
	seg.damaged = seg.damaged || !valid
	if seg.damaged {
		s.release(seg) //nolint:errcheck // Close tries again and reports the error
		return nil
	}
	seg.stamp = now
	return seg
}

func (seg *segment) intact() bool {
	var buf []byte
	for d, at := range seg.extents() {
		if !at.has(d, &buf) {
			return false
		}
	}
	return true
}

func (seg *segment) copyTo(out *os.File) error {
	in, err := os.Open(seg.path)
	if err != nil {
		return err
	}
	defer in.Close()
	// Clone the blocks only if the file has no holes, because another process may have written data where
	// the holes should be.
	if !seg.hasHoles() && disk.ShareBlocks(out, in, 0) {
		return nil
	}
	for _, at := range seg.extents() {
		if err := disk.CopyRange(out, at.off, in, at.off, at.size); err != nil {
			return err
		}
	}
	return nil
}

// A SmallReader reads single-chunk files from a store. A chunk that neighbouring files share is read only
// once. A SmallReader is not safe for concurrent use.
type SmallReader struct {
	store *Store
	last  wire.Chunk
	data  []byte // content of the chunk that was read last
}

// NewSmallReader returns a reader that holds no content yet.
func (s *Store) NewSmallReader() *SmallReader { return &SmallReader{store: s} }

// Read returns a file's content, which is valid until the next call. Its errors are those of [Store.CopyTo].
func (r *SmallReader) Read(f *wire.File) (_ []byte, err error) {
	if c := f.Chunks[0]; c != r.last {
		r.last = wire.Chunk{}
		if r.data, err = r.store.read(c.Digest, r.data); err == nil && len(r.data) != int(c.Size) {
			err = ErrNotHeld
		}
		if err != nil {
			return nil, fmt.Errorf("chunk %s: %w", c.Digest, err)
		}
		r.last = c
	}
	return r.data[f.Offset:][:f.Size], nil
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

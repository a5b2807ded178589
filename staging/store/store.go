package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/zeebo/blake3"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Errors that callers branch on, beside [disk.ErrFull].
var (
	ErrNotHeld    = errors.New("not held")
	ErrWrongBytes = errors.New("wrong bytes")
)

// DefaultBytes is the limit of a [Store] that is given none: 64 GiB.
const DefaultBytes = 64 << 30

// segmentPrefix begins the names of all files in a store's directory.
const segmentPrefix = "new-"

// Store keeps blobs in a directory for as long as a job refers to them. It is safe for concurrent use.
type Store struct {
	// Cache is asked for what is missing, and takes what [Store.AddToCache] keeps; nil: there is none. It is on the
	// same file system, and is set before the store is used.
	Cache *Cache
	// Common is a private directory on the same file system. Stores that name the same one fetch and keep a
	// job's files once for all of them. It may be empty, and is set before the store is used.
	Common string

	dir   string
	limit int64

	mu   sync.Mutex
	jobs map[wire.JobID]*holding
	used int64
	made uint64 // segments so far
}

// holding is what a store has for one job.
type holding struct {
	blobs    map[wire.Digest]extent   // that are here
	awaited  map[wire.Digest][]extent // parts of whole files that are not
	files    map[string]*segment      // whole files, complete or not, by their names in a cache
	segments map[*segment]bool        // all that it refers to
	pack     *segment                 // that takes its small blobs; nil: there is none yet
	cached   *cacheView               // nil: the cache was not asked yet

	join    sync.Once
	common  *jobDir    // nil: nothing is shared
	filling sync.Mutex // the job's tree
}

// Open opens a store in a directory, which it makes (0700) when absent, and which must be for the store
// alone. What an earlier process left there is removed. maxBytes bounds all that the store writes; 0
// means [DefaultBytes].
func Open(dir string, maxBytes int64) (*Store, error) {
	s := &Store{dir: dir, limit: cmp.Or(max(maxBytes, 0), DefaultBytes), jobs: make(map[wire.JobID]*holding)}
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, s.failed(err)
	}
	if err := s.removeSegments(); err != nil {
		return nil, s.failed(err)
	}
	return s, nil
}

// failed says which store an error is of. Nil stays nil.
func (s *Store) failed(err error) error {
	if err == nil {
		return nil
	}
	return fmt.Errorf("file store in %s: %w", s.dir, disk.Error(err))
}

func (s *Store) removeSegments() error {
	entries, err := os.ReadDir(s.dir)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, e := range entries {
		if strings.HasPrefix(e.Name(), segmentPrefix) {
			err = cmp.Or(err, disk.Remove(filepath.Join(s.dir, e.Name())))
		}
	}
	return err
}

// holdingOf returns what the store has for a job. The mutex is held.
func (s *Store) holdingOf(job wire.JobID) *holding {
	h := s.jobs[job]
	if h == nil {
		h = &holding{blobs: make(map[wire.Digest]extent), awaited: make(map[wire.Digest][]extent),
			files: make(map[string]*segment), segments: make(map[*segment]bool)}
		s.jobs[job] = h
	}
	return h
}

// use has a segment stay for as long as the job does.
func (h *holding) use(seg *segment) {
	if !h.segments[seg] {
		h.segments[seg] = true
		seg.users++
	}
}

// add notes where a verified blob is.
func (h *holding) add(d wire.Digest, at extent) {
	h.blobs[d] = at
	h.use(at.segment)
}

// newSegment returns a segment that has no file yet. The mutex is held.
func (s *Store) newSegment() *segment {
	s.made++
	return &segment{path: filepath.Join(s.dir, segmentPrefix+strconv.FormatUint(s.made, 36))}
}

// reserve counts bytes that will be written to a segment. The mutex is held.
func (s *Store) reserve(seg *segment, n int64) error {
	if s.used+n > s.limit {
		return fmt.Errorf("%w for %d bytes: it holds %d of %d", disk.ErrFull, n, s.used, s.limit)
	}
	s.used += n
	seg.reserved += n
	return nil
}

// find looks for a blob of any job. The mutex is held.
func (s *Store) find(d wire.Digest) (extent, bool) {
	for _, h := range s.jobs {
		if at, ok := h.blobs[d]; ok {
			return at, true
		}
	}
	return extent{}, false
}

// Hold has a job refer to a blob that the store or its cache has. It reports whether one of them does.
func (s *Store) Hold(job wire.JobID, d wire.Digest) bool {
	s.mu.Lock()
	h := s.holdingOf(job)
	at, ok := s.find(d)
	if ok {
		h.add(d, at)
	}
	s.mu.Unlock()
	return ok || s.Cache != nil && s.takeCachedBlob(h, d)
}

// Put verifies a blob and keeps it for a job: in all files that expect it, or else in a pack. Its error
// matches [ErrWrongBytes], or [disk.ErrFull] when the store's limit is reached or its disk is full.
func (s *Store) Put(job wire.JobID, d wire.Digest, data []byte) error {
	if wire.Digest(blake3.Sum256(data)) != d {
		return fmt.Errorf("chunk %s: %w", d, ErrWrongBytes)
	}
	s.mu.Lock()
	h := s.holdingOf(job)
	parts := slices.Clone(h.awaited[d])
	if len(parts) == 0 {
		defer s.mu.Unlock()
		return s.failed(s.putInPack(h, d, data))
	}
	s.mu.Unlock()
	return s.failed(s.putInFiles(h, d, data, parts))
}

// putInPack appends a blob to a job's pack, unless it is here. The mutex is held.
func (s *Store) putInPack(h *holding, d wire.Digest, data []byte) (err error) {
	if at, ok := s.find(d); ok {
		h.add(d, at)
		return nil
	}
	if h.pack == nil {
		pack := s.newSegment()
		if pack.file, err = os.OpenFile(pack.path, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600); err != nil {
			return err
		}
		h.pack = pack
		h.use(pack)
		h.common.sharePack(pack)
	}
	if len(h.pack.unwritten)+len(data) > packBuffer {
		if err := h.pack.flush(); err != nil {
			return err
		}
	}
	if err := s.reserve(h.pack, int64(len(data))); err != nil {
		return err
	}
	h.add(d, h.pack.append(d, data))
	return nil
}

// Flush ends a series of calls for a job: it writes the small blobs that wait in memory, and frees what
// was read of the cache.
func (s *Store) Flush(job wire.JobID) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.failed(s.holdingOf(job).flush())
}

func (h *holding) flush() error {
	h.cached = nil
	if h.pack == nil {
		return nil
	}
	err := h.pack.flush()
	if err == nil {
		h.pack.unwritten = nil
	}
	return err
}

// Holds reports whether a job refers to a blob.
func (s *Store) Holds(job wire.JobID, d wire.Digest) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := s.jobs[job]
	return h != nil && h.blobs[d].segment != nil
}

// Blob returns a blob of any job, in buf if that is large enough. It is verified again: disks of
// strangers are not trusted with what is passed on. A damaged one is missing from then on.
func (s *Store) Blob(_ context.Context, d wire.Digest, buf []byte) ([]byte, error) {
	return s.read(d, buf)
}

func (s *Store) read(d wire.Digest, buf []byte) ([]byte, error) {
	s.mu.Lock()
	at, ok := s.find(d)
	if !ok {
		s.mu.Unlock()
		return nil, ErrNotHeld
	}
	if skip := at.off - at.segment.written(); skip >= 0 {
		defer s.mu.Unlock()
		return append(buf[:0], at.segment.unwritten[skip:skip+at.size]...), nil
	}
	at.segment.users++ // it may be another job's, which is dropped meanwhile
	s.mu.Unlock()
	defer s.done(at.segment)
	buf, err := at.verified(d, buf)
	if errors.Is(err, ErrWrongBytes) {
		s.mu.Lock()
		defer s.mu.Unlock()
		at.segment.damaged = true
		for _, h := range s.jobs {
			if h.blobs[d] == at {
				delete(h.blobs, d)
			}
		}
	}
	return buf, s.failed(err)
}

// done ends a reader's use of a segment.
func (s *Store) done(seg *segment) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.release(seg) //nolint:errcheck // Close tries again, and tells
}

// release takes a user from a segment, and removes it with the last one. The mutex is held.
func (s *Store) release(seg *segment) error {
	if seg.users--; seg.users > 0 {
		return nil
	}
	s.used -= seg.reserved
	return seg.remove()
}

// Used returns the bytes that the store has written, or has reserved for files that it expects.
func (s *Store) Used() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.used
}

// Drop ends a job's references and removes the segments that no job refers to. All other calls for the
// job must have ended.
func (s *Store) Drop(job wire.JobID) (err error) {
	s.mu.Lock()
	h := s.holdingOf(job)
	for seg := range h.segments {
		err = cmp.Or(err, s.release(seg))
	}
	delete(s.jobs, job)
	common := h.common
	s.mu.Unlock()
	return s.failed(cmp.Or(err, common.leave(), disk.Remove(s.ownTree(job))))
}

// Close removes all blobs, and the directory when nothing else is in it.
func (s *Store) Close() error {
	s.mu.Lock()
	jobs := slices.Collect(maps.Keys(s.jobs))
	s.mu.Unlock()
	for _, job := range jobs {
		s.Drop(job) //nolint:errcheck // what resists is tried again: below, or with the common directory
	}
	return s.failed(errors.Join(s.removeSegments(), os.Remove(s.dir)))
}

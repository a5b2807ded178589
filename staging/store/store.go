package store

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"maps"
	"math"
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

// Errors that callers branch on, in addition to [disk.ErrFull].
var (
	ErrNotHeld    = errors.New("the data is not available on this node")
	ErrWrongBytes = errors.New("the data does not match its digest")
)

// DefaultBytes is the default size limit of a [Store]: 64 GiB.
const DefaultBytes = 64 << 30

// segmentPrefix begins the names of all files in a store's directory.
const segmentPrefix = "new-"

// A Quota limits the bytes of several stores together. A store calls it while holding a lock, so it must not
// call the store.
type Quota interface {
	// Reserve counts n more bytes, or returns an error that matches [disk.ErrFull] if they do not fit.
	Reserve(n int64) error
	// Release stops counting n bytes.
	Release(n int64)
}

// A Store holds blobs (chunks of files, and manifests) in a directory for as long as a job or a [Refs]
// refers to them. It is safe for concurrent use.
type Store struct {
	// Cache, if not nil, is searched for missing blobs and filled by [Store.AddToCache]. If it is on
	// another file system, its files are copied instead of linked. Set it before the store is used.
	Cache *Cache
	// Common, if not empty, is a private directory on the same file system. Stores with the same
	// Common fetch and store a job's files only once. Set it before the store is used.
	Common string
	// Loans are searched for missing files, if the store has a Common. Set it before the store is used.
	Loans Loans
	// Quota, if not nil, replaces the store's own size limit. Set it before the store is used.
	Quota Quota
	// Added, if not nil, is called for each blob that a job gets. It must not call the store. Set it before the
	// store is used.
	Added func(Location)

	dir   string
	limit func() int64 // bytes that the store may hold now

	mu      sync.Mutex
	jobs    map[wire.JobID]*jobState
	singles map[wire.Digest]*segment // stored files that hold exactly one chunk, by its digest; [Refs.Put] creates them
	used    int64                    // bytes written or reserved
	created uint64                   // number of files created in the store so far, used to name the next one
	hasDir  bool
	closed  bool
}

// A jobState is the state of one job in a store.
type jobState struct {
	*Refs
	awaited map[wire.Digest][]extent // where each chunk that has not arrived yet belongs in the stored files
	files   map[string]*segment      // the job's files that are stored individually, complete or not, by the names that they would have in a [Cache]
	pack    *segment                 // the file to which the job's small files and manifests are appended; nil before the first
	cached  *cacheView               // in-memory copy of the cache's indexes; nil until the cache is searched
	loans   map[string]bool          // the names of the files that were taken from [Store.Loans]

	join    sync.Once
	common  *jobDir    // the job's directory that is shared with other stores; nil if there is none
	filling sync.Mutex // held while the directory of [Store.Tree] is written
}

// Open opens a store in dir, which nothing else may use. It creates the directory with mode 0700
// if necessary, and removes the blobs of an earlier process. The store writes at most maxBytes;
// 0 means [DefaultBytes].
func Open(dir string, maxBytes int64) (*Store, error) {
	if maxBytes <= 0 {
		maxBytes = DefaultBytes
	}
	s := newStore(dir, func() int64 { return maxBytes })
	if err := os.Mkdir(dir, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return nil, s.wrapError(err)
	}
	s.hasDir = true
	if err := s.removeSegments(); err != nil {
		return nil, s.wrapError(err)
	}
	return s, nil
}

// OpenLazy returns a store that creates dir when it writes its first blob; dir must not exist.
// The store never holds more bytes than free reports for its disk, so it takes at most half of the
// space that was available to it.
func OpenLazy(dir string, free func(dir string) (int64, error)) *Store {
	return newStore(dir, func() int64 {
		n, err := free(dir)
		if err != nil {
			return math.MaxInt64 // free space unknown: set no limit, and let a write fail if the disk is full
		}
		return n
	})
}

func newStore(dir string, limit func() int64) *Store {
	return &Store{
		dir:     dir,
		limit:   limit,
		jobs:    make(map[wire.JobID]*jobState),
		singles: make(map[wire.Digest]*segment),
	}
}

// makeDir creates the store's directory if [OpenLazy] has postponed that. The caller must hold s.mu.
func (s *Store) makeDir() error {
	if s.closed {
		return fs.ErrClosed
	}
	if s.hasDir {
		return nil
	}
	err := os.Mkdir(s.dir, 0o700)
	s.hasDir = err == nil
	return err
}

// wrapError adds the store's directory to an error. It returns nil for nil.
func (s *Store) wrapError(err error) error {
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
		path := filepath.Join(s.dir, e.Name())
		// Most entries are files, for which os.Remove is cheaper. The rest are directories of jobs'
		// read-only files.
		if strings.HasPrefix(e.Name(), segmentPrefix) && os.Remove(path) != nil {
			err = cmp.Or(err, disk.Remove(path))
		}
	}
	return err
}

// jobStateOf returns the state of a job, creating it if necessary. The caller must hold s.mu.
func (s *Store) jobStateOf(job wire.JobID) *jobState {
	h := s.jobs[job]
	if h == nil {
		h = &jobState{
			Refs:    s.NewRefs(),
			awaited: make(map[wire.Digest][]extent),
			files:   make(map[string]*segment),
		}
		s.jobs[job] = h
	}
	return h
}

// newSegment chooses the path for a new file in the store, without creating the file. The caller must hold
// s.mu.
func (s *Store) newSegment() *segment {
	s.created++
	return &segment{path: filepath.Join(s.dir, segmentPrefix+strconv.FormatUint(s.created, 36))}
}

// reserve counts n bytes that will be written to the file seg against the store's size limit. The caller
// must hold s.mu.
func (s *Store) reserve(seg *segment, n int64) error {
	if err := s.makeDir(); err != nil {
		return err
	}
	if s.Quota != nil {
		if err := s.Quota.Reserve(n); err != nil {
			return err
		}
	} else if limit := s.limit(); s.used+n > limit {
		return fmt.Errorf("%w for %d more bytes (%d of %d bytes are in use)", disk.ErrFull, n, s.used, limit)
	}
	s.used += n
	seg.reserved += n
	return nil
}

// find returns the location of an undamaged blob with digest d anywhere in the store. The caller must hold
// s.mu.
func (s *Store) find(d wire.Digest) (extent, bool) {
	if seg := s.singles[d]; seg != nil && !seg.damaged {
		return extent{segment: seg, size: seg.size}, true
	}
	for _, h := range s.jobs {
		if at, ok := h.find(d); ok {
			return at, true
		}
	}
	return extent{}, false
}

// Hold adds a job's reference to a blob if the store or its cache has it, and reports whether it does.
func (s *Store) Hold(job wire.JobID, d wire.Digest) bool {
	s.mu.Lock()
	h := s.jobStateOf(job)
	ok := h.hold(d)
	s.mu.Unlock()
	return ok || (s.Cache != nil && s.takeCachedBlob(h, d))
}

// Put verifies a chunk or manifest and stores it for a job. It writes the data to all files that
// [Store.Expect] has prepared for it, or else to the file that bundles the job's small files. The error
// matches [ErrWrongBytes] if data does not have the digest d, and [disk.ErrFull] if the store's limit is
// reached or its disk is full.
func (s *Store) Put(job wire.JobID, d wire.Digest, data []byte) error {
	if wire.Digest(blake3.Sum256(data)) != d {
		return fmt.Errorf("chunk %s: %w", d, ErrWrongBytes)
	}
	s.mu.Lock()
	h := s.jobStateOf(job)
	parts := slices.Clone(h.awaited[d])
	if len(parts) == 0 {
		defer s.mu.Unlock()
		return s.wrapError(s.putInPack(h, d, data))
	}
	s.mu.Unlock()
	return s.wrapError(s.putInFiles(h, d, data, parts))
}

// putInPack appends a blob to the file that collects a job's small blobs, unless the store has it. The
// caller must hold s.mu.
func (s *Store) putInPack(h *jobState, d wire.Digest, data []byte) (err error) {
	if h.hold(d) {
		return nil
	}

	if h.pack == nil {
		if err := s.makeDir(); err != nil {
			return err
		}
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

// putSingle writes a blob to a file of its own. If such a file exists but is damaged, putSingle rewrites
// it, which also repairs it for its earlier users. The caller must hold s.mu.
func (s *Store) putSingle(d wire.Digest, data []byte) (extent, error) {
	seg := s.singles[d]
	if seg == nil {
		seg = s.newSegment()
		seg.single = true
		seg.size = int64(len(data))
		seg.chunks = []wire.Chunk{{Digest: d, Size: uint32(len(data))}}
		if err := s.reserve(seg, seg.size); err != nil {
			return extent{}, err
		}
	}

	if err := os.WriteFile(seg.path, data, 0o600); err != nil {
		if seg.users == 0 {
			s.discard(seg) //nolint:errcheck // Close tries again and reports the error
		}
		return extent{}, err
	}
	seg.damaged = false
	s.singles[d] = seg
	return extent{segment: seg, size: seg.size}, nil
}

// Flush writes a job's buffered small files and manifests to disk, and frees the in-memory index of the
// cache. Call it at the end of a download.
func (s *Store) Flush(job wire.JobID) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.wrapError(s.jobStateOf(job).flush())
}

func (s *jobState) flush() error {
	s.cached = nil
	if s.pack == nil {
		return nil
	}
	err := s.pack.flush()
	if err == nil {
		s.pack.unwritten = nil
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

// Blob returns a blob, in buf if that is large enough. It verifies the blob again, because the disk
// of a host is not trusted. If the blob is damaged, the error matches [ErrWrongBytes] and the store
// treats the blob as missing from then on.
func (s *Store) Blob(_ context.Context, d wire.Digest, buf []byte) ([]byte, error) {
	return s.read(d, buf)
}

func (s *Store) read(d wire.Digest, buf []byte) ([]byte, error) {
	return s.readFrom(s.find, d, buf)
}

// readFrom reads and verifies a blob. It calls find with the mutex held.
func (s *Store) readFrom(find func(wire.Digest) (extent, bool), d wire.Digest, buf []byte) ([]byte, error) {
	s.mu.Lock()
	at, ok := find(d)
	if !ok {
		s.mu.Unlock()
		return nil, ErrNotHeld
	}
	if skip := at.off - at.segment.written(); skip >= 0 {
		defer s.mu.Unlock()
		return append(buf[:0], at.segment.unwritten[skip:skip+at.size]...), nil
	}

	at.segment.users++ // take a reference, because all others may be released during the read
	s.mu.Unlock()
	defer s.done(at.segment)

	buf, err := at.verified(d, buf)
	if errors.Is(err, ErrWrongBytes) || (err != nil && at.segment.single) {
		s.mu.Lock()
		defer s.mu.Unlock()
		at.segment.damaged = true
		for _, h := range s.jobs {
			if h.blobs[d] == at {
				delete(h.blobs, d)
			}
		}
	}
	return buf, s.wrapError(err)
}

// done drops the reference that a reader took to one of the store's files.
func (s *Store) done(seg *segment) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.release(seg) //nolint:errcheck // Close tries again and reports the error
}

// release drops one reference to one of the store's files, and removes the file if that was the last. The
// caller must hold s.mu.
func (s *Store) release(seg *segment) error {
	seg.users--
	if seg.users > 0 {
		return nil
	}
	return s.discard(seg)
}

// discard removes a file of the store that nothing refers to. The caller must hold s.mu.
func (s *Store) discard(seg *segment) error {
	s.used -= seg.reserved
	if s.Quota != nil {
		s.Quota.Release(seg.reserved)
	}
	if seg.single {
		delete(s.singles, seg.chunks[0].Digest)
	}
	return seg.remove()
}

// Used returns the bytes that the store has written, or has reserved for files that it expects.
func (s *Store) Used() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.used
}

// Drop releases a job's data, and removes the store's files that nothing else refers to. All other calls
// for the job must have returned.
func (s *Store) Drop(job wire.JobID) error {
	s.mu.Lock()
	h := s.jobStateOf(job)
	err := h.release()
	delete(s.jobs, job)
	common := h.common
	s.mu.Unlock()
	return s.wrapError(cmp.Or(err, common.leave(), disk.Remove(s.ownTree(job))))
}

// Close removes all blobs, and the directory if nothing else is in it. Afterwards the store
// accepts no blobs.
func (s *Store) Close() error {
	s.mu.Lock()
	jobs := slices.Collect(maps.Keys(s.jobs))
	hadDir := s.hasDir
	s.hasDir = false
	s.closed = true
	s.mu.Unlock()
	for _, job := range jobs {
		s.Drop(job) //nolint:errcheck // the files are removed again below, or with the common directory
	}
	if !hadDir {
		return nil
	}
	return s.wrapError(errors.Join(s.removeSegments(), os.Remove(s.dir)))
}

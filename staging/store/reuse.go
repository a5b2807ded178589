package store

import (
	"context"
	"errors"
	"fmt"
	"os"
	"sync"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// AddToCache adds the content that has arrived for a job so far to the store's cache, if it has one.
func (s *Store) AddToCache(job wire.JobID) error {
	if s.Cache == nil {
		return nil
	}

	fresh, err := s.seal(job)
	if err != nil || len(fresh) == 0 {
		return s.wrapError(err)
	}

	err = disk.SafeDir(s.Cache.Dir)
	for name, seg := range fresh {
		if err == nil {
			before := stampOf(seg.path)
			err = s.Cache.add(name, seg)
			s.mu.Lock()
			if seg.stamp == before { // record the new modification time, because adding the file to the cache has changed it
				seg.stamp = stampOf(seg.path)
			}
			s.mu.Unlock()
		}
	}

	if err = errors.Join(err, s.Cache.Prune()); err != nil {
		return fmt.Errorf("add files to the cache %s: %w", s.Cache.Dir, err)
	}
	return nil
}

// seal returns the stored files of a job that should be added to the cache, by their names in the cache.
// Those files do not change afterwards.
func (s *Store) seal(job wire.JobID) (map[string]*segment, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	h := s.jobStateOf(job)
	if err := h.flush(); err != nil {
		return nil, err
	}
	fresh := make(map[string]*segment)
	if h.pack != nil {
		fresh[cacheName(packPrefix, h.pack.chunks)] = h.pack
		h.pack = nil
	}
	for name, seg := range h.files {
		if seg.cacheable && seg.missing == 0 {
			fresh[name] = seg
			seg.cacheable = false
		}
	}
	return fresh, nil
}

// link links or copies a cached file into the store for a job, without verifying it. It returns nil if the
// cache has no usable file of that name.
func (s *Store) link(h *jobState, name string) *segment {
	s.mu.Lock()
	seg := s.newSegment()
	s.mu.Unlock()

	if !s.Cache.get(name, seg.path) {
		return nil
	}
	info, err := os.Lstat(seg.path)
	usable := err == nil && info.Mode().IsRegular()
	if usable && isPack(name) {
		seg.file, err = os.Open(seg.path)
	}
	if !usable || err != nil {
		os.Remove(seg.path)
		return nil
	}

	seg.size = info.Size()
	s.mu.Lock()
	defer s.mu.Unlock()
	h.use(seg)
	return seg
}

// takeCachedFile adds a whole file from the cache to a job. It reports whether the cache has an undamaged
// copy.
func (s *Store) takeCachedFile(ctx context.Context, h *jobState, name string, f *wire.File) bool {
	seg := s.link(h, name)
	if seg == nil {
		return false
	}

	seg.chunks = f.Chunks
	var buf []byte
	for d, at := range seg.extents() {
		if ctx.Err() != nil {
			return false
		}
		if seg.size != f.Size || !at.has(d, &buf) {
			s.Cache.remove(name) //nolint:errcheck // on failure the next reader detects the damage too
			return false
		}
	}

	s.Cache.renew(name)
	s.mu.Lock()
	defer s.mu.Unlock()
	seg.stamp = stampOf(seg.path)
	h.addFile(name, seg)
	return true
}

// A cacheView is a job's in-memory index of the chunks that the files in the [Cache] contain.
type cacheView struct {
	mu     sync.Mutex
	blobs  map[wire.Digest]cachedBlob // location in the cache of each chunk, by digest; nil until the cache's index files have been read
	linked map[string]*segment        // cached files that have been linked or copied into the store, by name; nil for one that is missing or unusable
	buf    []byte
}

type cachedBlob struct {
	segment   string
	off, size int64
}

func (v *cacheView) load(c *Cache) {
	v.blobs = make(map[wire.Digest]cachedBlob)
	v.linked = make(map[string]*segment)
	within, _ := c.list()
	for _, s := range within {
		if s.indexed == 0 {
			continue
		}
		for d, at := range (&segment{chunks: c.index(s.Name())}).extents() {
			if _, newer := v.blobs[d]; !newer && at.size <= maxBlob {
				v.blobs[d] = cachedBlob{s.Name(), at.off, at.size}
			}
		}
	}
}

// takeCachedBlob adds a blob from the cache to a job. It reports whether the cache has an undamaged copy.
func (s *Store) takeCachedBlob(h *jobState, d wire.Digest) bool {
	s.mu.Lock()
	if h.cached == nil {
		h.cached = new(cacheView)
	}
	v := h.cached
	s.mu.Unlock()

	v.mu.Lock()
	defer v.mu.Unlock()
	if v.blobs == nil {
		v.load(s.Cache)
	}

	b, ok := v.blobs[d]
	if !ok {
		return false
	}

	seg, ok := v.linked[b.segment]
	if !ok {
		seg = s.link(h, b.segment)
		v.linked[b.segment] = seg
		// Postpone the expiry only of cached files that bundle many small files; a partly used large file
		// is outdated and should expire.
		if isPack(b.segment) {
			s.Cache.renew(b.segment)
		}
	}
	if seg == nil {
		return false
	}

	at := extent{segment: seg, off: b.off, size: b.size}
	if !at.has(d, &v.buf) {
		s.Cache.remove(b.segment) //nolint:errcheck // on failure the next reader detects the damage too
		return false
	}
	at.sum = checksum(v.buf)

	s.mu.Lock()
	defer s.mu.Unlock()
	h.add(d, at)
	return true
}

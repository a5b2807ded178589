package store

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"time"

	"github.com/zeebo/blake3"

	"github.com/zorilla-grid/zorilla/gat/filelock"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A jobDir is what the stores with one [Store.Common] have together for one job:
//
//	inputs-ID.lock               each store holds it shared; the last one removes all this
//	inputs-ID/file-DIGEST        a whole file, complete or not
//	inputs-ID/pack-NAME          a pack of one of the stores, which may still grow
//	inputs-ID/pack-NAME.index    its blobs so far
//	inputs-ID/ROOT.lock          held by the store that fetches a set
//	inputs-ID/tree               see [Store.Tree]
//
// A file's name says what each of its bytes must be, so several stores may write it at once.
type jobDir struct {
	path string
	lock *os.File

	mu    sync.Mutex
	packs map[string]*segment // that were looked at, by name; their chunks are those that were
}

const (
	jobPrefix  = "inputs-"
	lockSuffix = ".lock"
	treeName   = "tree"
	// resumeTime is how long the files of a killed pilot wait for its successor, at least.
	resumeTime = 10 * time.Minute
)

// jobName does not tell a job's identity, which may be a secret.
func jobName(job wire.JobID) string {
	sum := blake3.Sum256(job[:])
	return fmt.Sprintf("%s%x", jobPrefix, sum[:8])
}

// join returns a job's holding, and its common directory if there can be one.
func (s *Store) join(ctx context.Context, job wire.JobID) (*holding, *jobDir) {
	s.mu.Lock()
	h := s.holdingOf(job)
	s.mu.Unlock()
	h.join.Do(func() {
		if s.Common == "" {
			return
		}
		d := &jobDir{path: filepath.Join(s.Common, jobName(job)), packs: make(map[string]*segment)}
		d.lock = awaitLock(ctx, d.path+lockSuffix, filelock.Shared)
		if d.lock == nil {
			return
		}
		removeStale(s.Common, d.path)
		if disk.SafeDir(d.path) != nil {
			d.leave() //nolint:errcheck // it goes with the session
			return
		}
		s.mu.Lock()
		defer s.mu.Unlock()
		h.common = d
	})
	return h, h.common
}

func (d *jobDir) leave() error {
	if d == nil {
		return nil
	}
	filelock.Release(d.lock)
	return removeUnused(d.path)
}

func removeUnused(path string) error {
	f, err := filelock.TryPath(path+lockSuffix, filelock.Exclusive)
	if err != nil {
		return nil // another store uses it
	}
	defer filelock.Release(f)
	return errors.Join(disk.Remove(path), os.Remove(f.Name()))
}

// removeStale removes what killed pilots have left of other jobs.
func removeStale(common, but string) {
	entries, _ := os.ReadDir(common)
	for _, e := range entries {
		path := filepath.Join(common, e.Name())
		if !e.IsDir() || !strings.HasPrefix(e.Name(), jobPrefix) || path == but {
			continue
		}
		if info, err := e.Info(); err == nil && time.Since(info.ModTime()) > resumeTime {
			removeUnused(path) //nolint:errcheck // it goes with the session
		}
	}
}

// Together calls fetch, which is to bring what the store lacks of a set. It first waits while another store
// with the same [Store.Common] fetches that set: what that one has brought is not missing here.
func (s *Store) Together(ctx context.Context, job wire.JobID, root wire.Digest, fetch func() error) error {
	h, d := s.join(ctx, job)
	if d == nil {
		return fetch()
	}
	return oneFirst(ctx, filepath.Join(d.path, fmt.Sprintf("%x%s", root[:], lockSuffix)), func() error {
		s.takePacks(ctx, h, d)
		return fetch()
	})
}

// shareFile makes a new segment the same file as that of the other stores. It reports whether that has
// content already. After a failure the segment is the store's own.
func (d *jobDir) shareFile(name string, seg *segment) (begun bool) {
	if d == nil {
		return false
	}
	path := filepath.Join(d.path, name)
	if f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600); err == nil {
		f.Close()
	}
	info, err := os.Lstat(path)
	return err == nil && info.Mode().IsRegular() && info.Size() <= seg.size && os.Link(path, seg.path) == nil && info.Size() > 0
}

// sharePack lets other stores read a new pack.
func (d *jobDir) sharePack(pack *segment) {
	if d == nil {
		return
	}
	if path := filepath.Join(d.path, packPrefix+rand.Text()); os.Link(pack.path, path) == nil {
		pack.index = path + indexSuffix
	}
}

// takePacks gives a job the blobs that other stores have put into their packs since the last call.
func (s *Store) takePacks(ctx context.Context, h *holding, d *jobDir) {
	d.mu.Lock()
	defer d.mu.Unlock()
	entries, _ := os.ReadDir(d.path) // what cannot be read is fetched
	for _, e := range entries {
		name, isIndex := strings.CutSuffix(e.Name(), indexSuffix)
		if !isIndex {
			continue
		}
		path := filepath.Join(d.path, name)
		index, _ := os.ReadFile(path + indexSuffix) // first: a network file system shows a pack as it was when it was opened
		if d.packs[name] == nil && len(d.packs) < maxPacks {
			d.packs[name] = s.linkPack(h, path)
		}
		if pack := d.packs[name]; pack != nil {
			s.takeBlobs(ctx, h, pack, decodeIndex(index[min(len(index), len(pack.chunks)*indexRecord):]))
		}
	}
}

func (s *Store) linkPack(h *holding, path string) *segment {
	s.mu.Lock()
	defer s.mu.Unlock()
	pack := s.newSegment()
	if os.Link(path, pack.path) != nil {
		return nil
	}
	pack.file, _ = os.Open(pack.path) // else each read opens it
	h.use(pack)
	return pack
}

// takeBlobs verifies the next blobs of another store's pack.
func (s *Store) takeBlobs(ctx context.Context, h *holding, pack *segment, next []wire.Chunk) {
	var buf []byte
	for _, c := range next {
		if ctx.Err() != nil || c.Size > maxBlob {
			return
		}
		s.mu.Lock()
		at := extent{segment: pack, off: pack.size, size: int64(c.Size)}
		pack.chunks, pack.size = append(pack.chunks, c), pack.size+at.size
		_, held := h.blobs[c.Digest]
		s.mu.Unlock()
		if !held && at.has(c.Digest, &buf) {
			at.sum = checksum(buf)
			s.mu.Lock()
			h.add(c.Digest, at)
			s.mu.Unlock()
		}
	}
}

// Tree returns the directory with the files of a job that all its workers read and none changes. The first
// store to ask has fill make its content. It appears whole, and goes with the job.
func (s *Store) Tree(ctx context.Context, job wire.JobID, fill func(dir string) error) (string, error) {
	h, d := s.join(ctx, job)
	h.filling.Lock()
	defer h.filling.Unlock()
	if d == nil {
		return s.ownTree(job), makeTree(s.ownTree(job), fill)
	}
	path := filepath.Join(d.path, treeName)
	return path, oneFirst(ctx, path+lockSuffix, func() error { return makeTree(path, fill) })
}

// ownTree is the place of a job's tree where there is no common directory.
func (s *Store) ownTree(job wire.JobID) string {
	return filepath.Join(s.dir, segmentPrefix+jobName(job))
}

func makeTree(path string, fill func(dir string) error) error {
	if _, err := os.Lstat(path); err == nil {
		return nil
	}
	part := path + "." + rand.Text()
	if err := os.Mkdir(part, 0o700); err != nil {
		return err
	}
	defer disk.Remove(part) //nolint:errcheck // it goes with its directory
	if err := fill(part); err != nil {
		return err
	}
	if err := os.Rename(part, path); !errors.Is(err, fs.ErrExist) { // else another store was faster
		return err
	}
	return nil
}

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

	"github.com/zorilla-grid/zorilla/gat/x/filelock"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A jobDir holds the files of one job that are shared by all stores with the same [Store.Common]:
//
//	inputs-ID.lock             each store holds a shared lock; the last one removes all these files
//	inputs-ID/file-DIGEST      a whole file, complete or not
//	inputs-ID/pack-NAME        a pack of one of the stores, which may still grow
//	inputs-ID/pack-NAME.index  the blobs in that pack so far
//	inputs-ID/ROOT.lock        held by the store that fetches a file set
//	inputs-ID/tree             see [Store.Tree]
//
// A file's name determines its content, so several stores may write it at once.
type jobDir struct {
	path string
	lock *os.File

	mu    sync.Mutex
	packs map[string]*segment // shared files of small blobs seen so far, by name; each lists only the chunks checked so far
}

const (
	jobPrefix  = "inputs-"
	lockSuffix = ".lock"
	treeName   = "tree"
	// resumeTime is the minimum time for which the files of a killed pilot are kept for its successor.
	resumeTime = 10 * time.Minute
)

// jobName returns the directory name for a job. It does not reveal the job's ID, which may be a secret.
func jobName(job wire.JobID) string {
	sum := blake3.Sum256(job[:])
	return fmt.Sprintf("%s%x", jobPrefix, sum[:8])
}

// join returns a job's state, and the job's directory that is shared with other pilots' stores, or nil if
// there cannot be one.
func (s *Store) join(ctx context.Context, job wire.JobID) (*jobState, *jobDir) {
	s.mu.Lock()
	h := s.jobStateOf(job)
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
			d.leave() //nolint:errcheck // the files are removed with the session directory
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
		return nil // another pilot's store still uses the directory
	}
	return errors.Join(disk.Remove(path), filelock.Remove(f))
}

// removeStale removes the job directories that killed pilots left behind. It skips the directory except.
func removeStale(common, except string) {
	entries, _ := os.ReadDir(common)
	for _, e := range entries {
		path := filepath.Join(common, e.Name())
		if !e.IsDir() || !strings.HasPrefix(e.Name(), jobPrefix) || path == except {
			continue
		}
		if info, err := e.Info(); err == nil && time.Since(info.ModTime()) > resumeTime {
			removeUnused(path) //nolint:errcheck // the files are removed with the session directory
		}
	}
}

// FetchOnce calls fetch, which should download the parts of a file set that the store lacks. If another store
// with the same [Store.Common] is fetching that set, FetchOnce first waits for it, so that its blobs need
// not be downloaded again.
func (s *Store) FetchOnce(ctx context.Context, job wire.JobID, root wire.Digest, fetch func() error) error {
	h, d := s.join(ctx, job)
	if d == nil {
		return fetch()
	}
	return runFirstExclusively(ctx, filepath.Join(d.path, fmt.Sprintf("%x%s", root[:], lockSuffix)), func() error {
		s.importPacks(ctx, h, d)
		return fetch()
	})
}

// shareFile creates the new file seg as a hard link to the copy in the job's directory that all pilots
// share. It reports whether that copy already has content. After a failure, the file remains private to
// this store.
func (d *jobDir) shareFile(name string, seg *segment) (hasContent bool) {
	if d == nil {
		return false
	}
	path := filepath.Join(d.path, name)
	if f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600); err == nil {
		f.Close()
	}
	info, err := os.Lstat(path)
	if err != nil || !info.Mode().IsRegular() || info.Size() > seg.size {
		return false
	}
	return os.Link(path, seg.path) == nil && info.Size() > 0
}

// sharePack hard-links a new pack (a file of many small blobs) into the job's shared directory, so that
// other stores can read it.
func (d *jobDir) sharePack(pack *segment) {
	if d == nil {
		return
	}
	if path := filepath.Join(d.path, packPrefix+rand.Text()); os.Link(pack.path, path) == nil {
		pack.index = path + indexSuffix
	}
}

// importPacks adds to a job the small blobs that other pilots' stores have written to the shared directory
// since the last call.
func (s *Store) importPacks(ctx context.Context, h *jobState, d *jobDir) {
	d.mu.Lock()
	defer d.mu.Unlock()
	// Ignore an error, because data that cannot be read from the shared directory is downloaded instead.
	entries, _ := os.ReadDir(d.path)
	for _, e := range entries {
		name, isIndex := strings.CutSuffix(e.Name(), indexSuffix)
		if !isIndex {
			continue
		}
		path := filepath.Join(d.path, name)
		// Read the index before opening the data file, because a network file system shows a file as it
		// was when opened.
		index, _ := os.ReadFile(path + indexSuffix)
		if d.packs[name] == nil && len(d.packs) < maxPacks {
			d.packs[name] = s.linkPack(h, path)
		}
		if pack := d.packs[name]; pack != nil {
			s.importBlobs(ctx, h, pack, decodeIndex(index[min(len(index), len(pack.chunks)*indexRecord):]))
		}
	}
}

func (s *Store) linkPack(h *jobState, path string) *segment {
	s.mu.Lock()
	defer s.mu.Unlock()
	pack := s.newSegment()
	if os.Link(path, pack.path) != nil {
		return nil
	}
	pack.file, _ = os.Open(pack.path) // on failure, each read opens the file
	h.use(pack)
	return pack
}

// importBlobs verifies the next blobs in a file that another pilot's store has written, and adds the
// intact ones to the job.
func (s *Store) importBlobs(ctx context.Context, h *jobState, pack *segment, next []wire.Chunk) {
	var buf []byte
	for _, c := range next {
		if ctx.Err() != nil || c.Size > maxBlob {
			return
		}
		s.mu.Lock()
		at := extent{segment: pack, off: pack.size, size: int64(c.Size)}
		pack.chunks = append(pack.chunks, c)
		pack.size = pack.size + at.size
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

// Tree returns the directory with a job's read-only files, which all its workers share. The first store to
// call Tree calls fill to create the content. The directory appears atomically, and is removed with the
// job.
func (s *Store) Tree(ctx context.Context, job wire.JobID, fill func(dir string) error) (string, error) {
	h, d := s.join(ctx, job)
	h.filling.Lock()
	defer h.filling.Unlock()
	if d == nil {
		return s.ownTree(job), makeTree(s.ownTree(job), fill)
	}
	path := filepath.Join(d.path, treeName)
	return path, runFirstExclusively(ctx, path+lockSuffix, func() error { return makeTree(path, fill) })
}

// ownTree returns the directory for a job's read-only files if the store shares no directory with other
// stores.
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
	defer disk.Remove(part) //nolint:errcheck // a leftover is removed with its parent directory
	if err := fill(part); err != nil {
		return err
	}
	if err := os.Rename(part, path); !errors.Is(err, fs.ErrExist) { // ErrExist means that another store was faster
		return err
	}
	return nil
}

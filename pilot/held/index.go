package held

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"sync"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/store"
)

// A Syncer writes files to their disk.
type Syncer interface {
	// SyncTrees behaves like [disk.SyncTrees].
	SyncTrees(paths ...string) error
}

// indexName is the name of the file of an [Index].
const indexName = "index"

// An Index writes the locations of a store's blobs to a file, and syncs the blobs. It is safe for concurrent use.
type Index struct {
	dir        string // contains the index and the store
	disk       Syncer
	flushStore func() error // writes the blobs that the store has in memory

	flushing sync.Mutex // held during a flush, so that the bundles that arrive meanwhile share the next one

	mu       sync.Mutex
	pending  bytes.Buffer
	unsynced map[string]bool // the files of the pending locations
}

// NewIndex returns the index of the blobs that a job gets in a store. The store must be new, and below dir.
func NewIndex(dir string, files *staging.Store, job wire.JobID, d Syncer) *Index {
	index := &Index{
		dir:        dir,
		disk:       d,
		flushStore: func() error { return files.Flush(job) },
		unsynced:   make(map[string]bool),
	}
	files.Added = index.add
	return index
}

func (index *Index) add(l store.Location) {
	index.mu.Lock()
	defer index.mu.Unlock()
	index.unsynced[l.Path] = true

	l.Path, _ = filepath.Rel(index.dir, l.Path) // the store's path begins with index.dir
	_ = wire.WriteValue(&index.pending, l)      // a buffer does not fail
}

// flush appends the new locations to the index's file, and syncs it and their blobs.
func (index *Index) flush() error {
	index.flushing.Lock()
	defer index.flushing.Unlock()

	path := filepath.Join(index.dir, indexName)
	f, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o600)
	if err != nil {
		return err
	}

	index.mu.Lock()
	_, err = index.pending.WriteTo(f)
	unsynced := index.unsynced
	index.unsynced = make(map[string]bool)
	index.mu.Unlock()

	err = errors.Join(err, f.Close())
	if err == nil && len(unsynced) > 0 {
		err = errors.Join(index.flushStore(), index.sync(append(slices.Sorted(maps.Keys(unsynced)), path)))
	}
	if err != nil { // other bundles may need those files too
		index.mu.Lock()
		defer index.mu.Unlock()
		maps.Copy(index.unsynced, unsynced)
	}
	return err
}

// maxSynced is how many files are synced in one call. With more, [disk.SyncTrees] would wait for the data of all users
// of the login node.
const maxSynced = 32

func (index *Index) sync(paths []string) (err error) {
	for part := range slices.Chunk(paths, maxSynced) {
		err = errors.Join(err, index.disk.SyncTrees(part...))
	}
	return err
}

// Blobs serves the chunks and manifests that some indexes list.
type Blobs struct {
	locations map[wire.Digest][]store.Location // several, because the files of one bundle may be deleted before another's
}

// NewBlobs returns a source without blobs. It must not be used before the last call of [Blobs.ReadIndex].
func NewBlobs() *Blobs { return &Blobs{make(map[wire.Digest][]store.Location)} }

// ReadIndex adds the blobs of the [Index] in dir. Its last entry may be incomplete.
func (b *Blobs) ReadIndex(dir string) error {
	f, err := os.Open(filepath.Join(dir, indexName))
	if err != nil {
		return err
	}
	defer f.Close()

	r := bufio.NewReader(f)
	for {
		var l store.Location
		if wire.ReadValue(r, 0, &l) != nil {
			return nil
		}
		if filepath.IsLocal(l.Path) {
			l.Path = filepath.Join(dir, l.Path)
			b.locations[l.Digest] = append(b.locations[l.Digest], l)
		}
	}
}

// Blob implements [staging.Source].
func (b *Blobs) Blob(_ context.Context, d wire.Digest, _ []byte) ([]byte, error) {
	for _, l := range b.locations[d] {
		if data, err := l.Read(); err == nil {
			return data, nil
		}
	}
	return nil, staging.ErrNotHeld // another source may have an intact copy
}

package store

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/zeebo/blake3"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A Cache is a directory that keeps downloaded files for later runs, after their [Store] is removed:
//
//	file-DIGEST          a whole file
//	pack-DIGEST          small files and manifests
//	NAME.index           digest and size of each chunk of NAME; a file of one chunk needs none
//	NAME.new             a file that is being added
//
// DIGEST is the digest of the index. A cached file's modification time is the time of its last use. The
// directory is used only if the user owns it and other users have no access.
type Cache struct {
	Dir      string
	MaxBytes int64         // size limit in bytes; the least recently used files are removed first
	Lease    time.Duration // a cached file that is unused for this long is ignored, and removed by the next Prune
}

const (
	filePrefix  = "file-"
	packPrefix  = "pack-"
	indexSuffix = ".index"
	draftSuffix = ".new"
	indexRecord = len(wire.Digest{}) + 4
)

// draftTimeout is how long a copy into a [Cache] may make no progress before its writer is presumed dead.
const draftTimeout = 10 * time.Minute

// Limits on the contents of a [Cache], which bound the cost of reading it.
const (
	maxSegments = 20_000  // maximum number of cached files, because the directory is listed in full
	maxPacks    = 256     // maximum number of packs (files that hold many small files), because each pack in use stays open
	maxIndexed  = 250_000 // maximum number of chunks in all indexes, because the indexes are read into memory
)

func encodeIndex(chunks []wire.Chunk) []byte {
	b := make([]byte, 0, len(chunks)*indexRecord)
	for _, c := range chunks {
		b = binary.LittleEndian.AppendUint32(append(b, c.Digest[:]...), c.Size)
	}
	return b
}

// cacheName returns the name in a [Cache] of the file that consists of the given chunks.
func cacheName(prefix string, chunks []wire.Chunk) string {
	return fmt.Sprintf("%s%x", prefix, blake3.Sum256(encodeIndex(chunks)))
}

func isPack(name string) bool { return strings.HasPrefix(name, packPrefix) }

func (c *Cache) path(name string) string { return filepath.Join(c.Dir, name) }

// index returns the list of chunks of a cached file, or nil if its index file is missing or damaged.
func (c *Cache) index(name string) []wire.Chunk {
	b, err := os.ReadFile(c.path(name + indexSuffix))
	if err != nil || len(b)%indexRecord != 0 || !strings.HasSuffix(name, fmt.Sprintf("%x", blake3.Sum256(b))) {
		return nil
	}
	return decodeIndex(b)
}

// decodeIndex decodes an index file, which lists the digest and size of each chunk of a stored file. It
// ignores an incomplete last record.
func decodeIndex(b []byte) (chunks []wire.Chunk) {
	for r := range slices.Chunk(b[:len(b)-len(b)%indexRecord], indexRecord) {
		chunks = append(chunks, wire.Chunk{Digest: wire.Digest(r), Size: binary.LittleEndian.Uint32(r[indexRecord-4:])})
	}
	return chunks
}

// usableSize returns the size of a cached file, or -1 if it does not exist or has expired.
func (c *Cache) usableSize(name string) int64 {
	info, err := os.Lstat(c.path(name))
	if err != nil || !info.Mode().IsRegular() || c.expired(info) {
		return -1
	}
	return info.Size()
}

// put gives the cache a hard link to the file src, or else a copy. Many hosts may share the cache and download the
// same file, so it leaves the copying to the first of them.
func (c *Cache) put(name, src string) error {
	draft := c.path(name + draftSuffix)
	if os.Link(src, draft) == nil {
		defer os.Remove(draft) // the renaming does nothing if both are links to one file
		return os.Rename(draft, c.path(name))
	}

	if info, err := os.Lstat(src); err != nil || info.Size() > c.MaxBytes || info.Size() == c.usableSize(name) {
		return err
	}
	if info, err := os.Lstat(draft); err == nil && time.Since(info.ModTime()) > draftTimeout {
		os.Remove(draft)
	}
	err := copyFile(src, draft)
	if errors.Is(err, fs.ErrExist) {
		return nil
	}
	if err != nil {
		return err
	}
	return os.Rename(draft, c.path(name))
}

// get creates dst as a hard link to a cached file, or else as a copy. It reports whether it did.
func (c *Cache) get(name, dst string) bool {
	if disk.CheckDir(c.Dir) != nil || c.usableSize(name) < 0 {
		return false
	}
	return os.Link(c.path(name), dst) == nil || copyFile(c.path(name), dst) == nil
}

// copyFile copies src to dst, which must not exist. It leaves no partial copy.
func copyFile(src, dst string) error {
	in, err := os.Open(src)
	if err != nil {
		return err
	}
	defer in.Close()
	out, err := os.OpenFile(dst, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if err != nil {
		return err
	}

	_, err = io.Copy(out, in)
	if err = errors.Join(err, out.Close()); err != nil {
		os.Remove(dst)
	}
	return err
}

// add adds a completely downloaded file of the store to the cache.
func (c *Cache) add(name string, seg *segment) error {
	if err := c.put(name, seg.path); err != nil {
		return err
	}
	c.renew(name)
	if !isPack(name) && len(seg.chunks) == 1 {
		return nil
	}
	return os.WriteFile(c.path(name+indexSuffix), encodeIndex(seg.chunks), 0o600)
}

// renew sets a cached file's modification time to now, which postpones its expiry.
func (c *Cache) renew(name string) {
	now := time.Now()
	os.Chtimes(c.path(name), now, now) //nolint:errcheck // on failure the segment only expires sooner
}

// expired reports whether a cached file has been unused for longer than c.Lease. A time far in the future
// comes from a wrong clock, and also counts as expired.
func (c *Cache) expired(info fs.FileInfo) bool { return time.Since(info.ModTime()).Abs() > c.Lease }

func (c *Cache) remove(name string) (err error) {
	for _, name := range []string{name + indexSuffix, name} {
		if e := os.Remove(c.path(name)); !errors.Is(e, fs.ErrNotExist) {
			err = errors.Join(err, e)
		}
	}
	return err
}

// cached describes one data file in a [Cache].
type cached struct {
	fs.FileInfo
	indexed int64 // size in bytes of the index file that lists the cached file's chunks
}

// list returns the cached files that are within the cache's limits, most recently used first, and the
// names of all other directory entries.
func (c *Cache) list() (within []cached, over []string) {
	if disk.CheckDir(c.Dir) != nil {
		return nil, nil
	}

	entries, _ := os.ReadDir(c.Dir) // an unreadable cache counts as empty
	var all []cached
	for _, e := range entries {
		info, err := e.Info()
		name, isIndex := strings.CutSuffix(e.Name(), indexSuffix)
		switch last := len(all) - 1; {
		case err != nil: // the file has just been removed
		case !isIndex:
			all = append(all, cached{FileInfo: info})
		case last >= 0 && all[last].Name() == name: // ReadDir sorts by name, so an index directly follows its file
			all[last].indexed = info.Size()
		default:
			over = append(over, e.Name())
		}
	}

	slices.SortStableFunc(all, func(a, b cached) int { return b.ModTime().Compare(a.ModTime()) })
	var bytes, indexed int64
	packs := 0
	for _, s := range all {
		tooLarge := bytes+s.Size()+s.indexed > c.MaxBytes || indexed+s.indexed > int64(maxIndexed*indexRecord)
		tooMany := len(within) == maxSegments || (isPack(s.Name()) && packs == maxPacks)
		exceeds := tooLarge || tooMany
		if c.expired(s) || !s.Mode().IsRegular() || exceeds {
			over = append(over, s.Name())
			continue
		}
		within = append(within, s)
		bytes = bytes + s.Size() + s.indexed
		indexed = indexed + s.indexed
		if isPack(s.Name()) {
			packs++
		}
	}
	return within, over
}

// Prune removes the cached files that exceed the cache's limits or have been unused for longer than
// c.Lease. It also removes the directory if that leaves it empty.
func (c *Cache) Prune() (err error) {
	within, over := c.list()
	for _, name := range over {
		err = errors.Join(err, c.remove(name))
	}
	if len(within) == 0 && len(over) > 0 {
		os.Remove(c.Dir) // fails unless the directory is empty
	}
	return err
}

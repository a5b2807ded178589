package store

import (
	"encoding/binary"
	"errors"
	"fmt"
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

// A Cache is a directory of segments that outlive their stores:
//
//	file-DIGEST          a whole file
//	pack-DIGEST          small files and manifests
//	NAME.index           digest and size of each chunk of NAME; a file of one chunk needs none
//
// DIGEST is that of the index. A segment's modification time is that of its last use. The directory is used only if
// it is the user's own, and closed to others.
type Cache struct {
	Dir   string
	Most  int64         // bytes; the segments that were not used for longest go first
	Lease time.Duration // after its last use a segment is not used any more, and goes with the next Prune
}

const (
	filePrefix  = "file-"
	packPrefix  = "pack-"
	indexSuffix = ".index"
	indexRecord = len(wire.Digest{}) + 4
)

// Further bounds of a cache, for the sake of those who read it.
const (
	maxSegments = 20_000  // it is listed
	maxPacks    = 256     // each that is used stays open
	maxIndexed  = 250_000 // chunks; the indexes are read into memory
)

func encodeIndex(chunks []wire.Chunk) []byte {
	b := make([]byte, 0, len(chunks)*indexRecord)
	for _, c := range chunks {
		b = binary.LittleEndian.AppendUint32(append(b, c.Digest[:]...), c.Size)
	}
	return b
}

// cacheName returns the name that a segment has in a cache.
func cacheName(prefix string, chunks []wire.Chunk) string {
	return fmt.Sprintf("%s%x", prefix, blake3.Sum256(encodeIndex(chunks)))
}

func isPack(name string) bool { return strings.HasPrefix(name, packPrefix) }

func (c *Cache) path(name string) string { return filepath.Join(c.Dir, name) }

// index returns the chunks of a segment; nil if its index is missing or damaged.
func (c *Cache) index(name string) []wire.Chunk {
	b, err := os.ReadFile(c.path(name + indexSuffix))
	if err != nil || len(b)%indexRecord != 0 || !strings.HasSuffix(name, fmt.Sprintf("%x", blake3.Sum256(b))) {
		return nil
	}
	return decodeIndex(b)
}

// decodeIndex leaves out a last record that is not complete.
func decodeIndex(b []byte) (chunks []wire.Chunk) {
	for r := range slices.Chunk(b[:len(b)-len(b)%indexRecord], indexRecord) {
		chunks = append(chunks, wire.Chunk{Digest: wire.Digest(r), Size: binary.LittleEndian.Uint32(r[indexRecord-4:])})
	}
	return chunks
}

// add puts a complete segment into the cache.
func (c *Cache) add(name string, seg *segment) error {
	os.Remove(c.path(name)) // one that is there was of no use
	if err := os.Link(seg.path, c.path(name)); err != nil && !errors.Is(err, fs.ErrExist) {
		return err
	}
	c.renew(name)
	if !isPack(name) && len(seg.chunks) == 1 {
		return nil
	}
	return os.WriteFile(c.path(name+indexSuffix), encodeIndex(seg.chunks), 0o600)
}

// renew begins a segment's lease anew.
func (c *Cache) renew(name string) {
	now := time.Now()
	os.Chtimes(c.path(name), now, now) //nolint:errcheck // then it goes sooner
}

// expired reports whether a segment's lease is over. A time far ahead is that of a clock that was wrong.
func (c *Cache) expired(info fs.FileInfo) bool { return time.Since(info.ModTime()).Abs() > c.Lease }

func (c *Cache) remove(name string) (err error) {
	for _, name := range []string{name + indexSuffix, name} {
		if e := os.Remove(c.path(name)); !errors.Is(e, fs.ErrNotExist) {
			err = errors.Join(err, e)
		}
	}
	return err
}

// A cached segment is one that a cache has.
type cached struct {
	fs.FileInfo
	indexed int64 // bytes of its index
}

// list returns the segments that are within the cache's bounds, the one used last first, and the names
// of all others.
func (c *Cache) list() (within []cached, over []string) {
	if disk.CheckDir(c.Dir) != nil {
		return nil, nil
	}
	entries, _ := os.ReadDir(c.Dir) // what cannot be listed is not there
	var all []cached
	for _, e := range entries {
		info, err := e.Info()
		name, isIndex := strings.CutSuffix(e.Name(), indexSuffix)
		switch last := len(all) - 1; {
		case err != nil:
		case !isIndex:
			all = append(all, cached{FileInfo: info})
		case last >= 0 && all[last].Name() == name: // entries are sorted
			all[last].indexed = info.Size()
		default:
			over = append(over, e.Name())
		}
	}
	slices.SortStableFunc(all, func(a, b cached) int { return b.ModTime().Compare(a.ModTime()) })
	var bytes, indexed int64
	packs := 0
	for _, s := range all {
		if c.expired(s) || !s.Mode().IsRegular() || bytes+s.Size()+s.indexed > c.Most || len(within) == maxSegments ||
			indexed+s.indexed > int64(maxIndexed*indexRecord) || isPack(s.Name()) && packs == maxPacks {
			over = append(over, s.Name())
			continue
		}
		within, bytes, indexed = append(within, s), bytes+s.Size()+s.indexed, indexed+s.indexed
		if isPack(s.Name()) {
			packs++
		}
	}
	return within, over
}

// Prune removes what is over the cache's bounds or its lease, and the directory if nothing else was in it.
func (c *Cache) Prune() (err error) {
	within, over := c.list()
	for _, name := range over {
		err = errors.Join(err, c.remove(name))
	}
	if len(within) == 0 && len(over) > 0 {
		os.Remove(c.Dir) // only when it is empty
	}
	return err
}

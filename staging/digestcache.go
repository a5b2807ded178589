package staging

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/zeebo/blake3"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

const (
	settleTime     = 2 * time.Second // timestamp resolution of the coarsest file systems
	minHashedBytes = 16 << 20        // bytes of an input that must be newly hashed before its cache file is rewritten
	maxList        = 128 << 20       // maximum bytes in one cache file: enough for about two million input files
	maxCacheBytes  = 256 << 20       // maximum bytes in all cache files
	maxLists       = 4096
	lease          = 30 * 24 * time.Hour // how long a cache file is stored after its last use
)

// A cache file consists of records followed by their digest. A record is a key, the number of chunks, and
// the digest and size of each chunk.
const (
	digestSize = len(wire.Digest{})
	headSize   = len(key{}) + 4
	chunkSize  = digestSize + 4
)

// A Stamp is metadata of a file that changes when the file changes.
type Stamp struct {
	size, modified, changed int64
	inode                   uint64
}

// StampOf returns the size, times and inode number of a file, for detecting changes.
func StampOf(info fs.FileInfo) Stamp {
	s := Stamp{size: info.Size(), modified: info.ModTime().UnixNano()}
	s.inode, s.changed = disk.ChangeStamp(info)
	return s
}

type key [16]byte

func cacheKey(name string, s Stamp) key {
	sum := blake3.Sum256(fmt.Append(nil, s.size, s.modified, s.changed, s.inode, wire.ChunkSize(s.size), " ", name))
	return key(sum[:])
}

// A DigestCache stores the chunk digests of the launcher's files, so that a later run need not read a file
// whose size, times and inode are unchanged. It is a directory with one list for each large input. A list
// that is missing or damaged, or that cannot be written, is not an error.
//
// A file that changed just before it was read is not cached, because it may have changed again within the
// same tick of the file system's clock.
//
// A DigestCache is for one set of files, and is not safe for concurrent use.
type DigestCache struct {
	dir   string
	began time.Time
	lists map[string]*digestList
}

// OpenDigestCache returns a cache in dir, which is created when first needed. Call it before the input
// files are examined.
func OpenDigestCache(dir string, now time.Time) *DigestCache {
	return &DigestCache{dir: dir, began: now, lists: make(map[string]*digestList)}
}

// A digestList holds the cached chunk digests of the files in one input file or directory.
type digestList struct {
	path    string
	settled int64          // files changed after this time, in nanoseconds since 1970, are too recent to have their digests cached
	old     map[key][]byte // encoded chunks of each file, as loaded from disk
	next    []byte
	read    int64 // total size of the files that were added now and were not cached before
}

// listOf returns the cached digests of an input file or directory, and loads them on first use.
func (c *DigestCache) listOf(input string) *digestList {
	l := c.lists[input]
	if l == nil {
		abs, _ := filepath.Abs(input)
		l = &digestList{path: filepath.Join(c.dir, fmt.Sprintf("%x", blake3.Sum256([]byte(abs)))), settled: c.began.Add(-settleTime).UnixNano()}
		l.load()
		c.lists[input] = l
	}
	return l
}

func (l *digestList) load() {
	b, _ := os.ReadFile(l.path)
	end := len(b) - digestSize
	if end < 0 || blake3.Sum256(b[:end]) != [digestSize]byte(b[end:]) {
		return
	}
	l.old = make(map[key][]byte)
	for b = b[:end]; len(b) >= headSize; b = b[end:] {
		end = headSize + chunkSize*int(binary.LittleEndian.Uint32(b[headSize-4:]))
		if end > len(b) {
			return
		}
		l.old[key(b)] = b[headSize:end]
	}
}

// find returns the cached chunks of a file whose metadata is s, or nil if there are none.
func (l *digestList) find(name string, s Stamp) (chunks []wire.Chunk) {
	for r := range slices.Chunk(l.old[cacheKey(name, s)], chunkSize) {
		chunks = append(chunks, wire.Chunk{Digest: wire.Digest(r), Size: binary.LittleEndian.Uint32(r[digestSize:])})
	}
	return chunks
}

// add caches the chunk digests of a file. The digests of files that are not added again are dropped when
// the cache file is rewritten.
func (l *digestList) add(name string, s Stamp, chunks []wire.Chunk) {
	if max(s.modified, s.changed) > l.settled || len(l.next) > maxList {
		return
	}
	k := cacheKey(name, s)
	if l.old[k] == nil {
		l.read += s.size
	}
	l.next = binary.LittleEndian.AppendUint32(append(l.next, k[:]...), uint32(len(chunks)))
	for _, c := range chunks {
		l.next = binary.LittleEndian.AppendUint32(append(l.next, c.Digest[:]...), c.Size)
	}
}

// save writes the cache files of the inputs for which enough new data was hashed. It does nothing if c is
// nil.
func (c *DigestCache) save() {
	if c == nil {
		return
	}
	written := false
	for _, l := range c.lists {
		if l.read >= minHashedBytes {
			written = c.write(l) == nil || written
		} else if l.old != nil {
			os.Chtimes(l.path, c.began, c.began) //nolint:errcheck // on failure the list only expires sooner
		}
		l.old = nil
		l.next = nil
	}
	if written {
		c.prune()
	}
}

func (c *DigestCache) write(l *digestList) error {
	sum := blake3.Sum256(l.next)
	return errors.Join(os.MkdirAll(c.dir, 0o700), os.WriteFile(l.path, append(l.next, sum[:]...), 0o600))
}

// prune removes expired cache files, and the least recently used ones beyond the limits.
func (c *DigestCache) prune() {
	entries, _ := os.ReadDir(c.dir)
	var all []fs.FileInfo
	for _, e := range entries {
		if info, err := e.Info(); err == nil {
			all = append(all, info)
		}
	}
	slices.SortFunc(all, func(a, b fs.FileInfo) int { return b.ModTime().Compare(a.ModTime()) })

	var size int64
	for i, info := range all {
		size += info.Size()
		if size > maxCacheBytes || i >= maxLists || c.began.Sub(info.ModTime()) > lease {
			os.Remove(filepath.Join(c.dir, info.Name()))
		}
	}
}

// invalidate removes the cache files that this build has used. It is called when a file does not match its
// cached digests. After save, it is safe for concurrent use. It does nothing if c is nil.
func (c *DigestCache) invalidate() {
	if c == nil {
		return
	}
	for _, l := range c.lists {
		os.Remove(l.path)
	}
}

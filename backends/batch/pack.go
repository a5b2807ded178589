package batch

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"encoding/base64"
	"fmt"
	"slices"
	"sync"
)

// A packer encodes a file as lines of text for inclusion in a script.
type packer func(data []byte) []byte

// encoded returns packed as lines of base64, which every host has a tool to decode.
func encoded(packed []byte) []byte {
	var lines bytes.Buffer
	for line := range slices.Chunk([]byte(base64.StdEncoding.EncodeToString(packed)), 1024) {
		lines.Write(line)
		lines.WriteByte('\n')
	}
	return lines.Bytes()
}

// compress compresses data to gzip's format.
func compress(data []byte) []byte {
	var out bytes.Buffer
	z, _ := gzip.NewWriterLevel(&out, gzip.BestCompression)
	_, _ = z.Write(data) // writing to a bytes.Buffer cannot fail
	z.Close()
	return out.Bytes()
}

// minCachedSize is the size in bytes from which compression is slow enough to cache its result.
const minCachedSize = 64 << 10

// A compressor compresses files. It caches the results for the last two large files, because the same file
// is often submitted repeatedly.
type compressor struct {
	mu   sync.Mutex
	last [2]compressedFile // the two most recently compressed large files, the newest first
}

type compressedFile struct {
	digest [sha256.Size]byte
	packed []byte
}

func (c *compressor) compress(data []byte) []byte {
	if len(data) < minCachedSize {
		return compress(data)
	}
	digest := sha256.Sum256(data)
	c.mu.Lock()
	defer c.mu.Unlock() // hold the lock while compressing, because a concurrent caller most likely needs the same file
	for _, f := range c.last {
		if f.digest == digest && f.packed != nil {
			return f.packed
		}
	}
	f := compressedFile{digest, compress(data)}
	c.last = [2]compressedFile{f, c.last[0]}
	return f.packed
}

// shorten is a packer for scripts that are shown to people. It returns only a note of the file's size.
func shorten(data []byte) []byte {
	return fmt.Appendf(nil, "(%d bytes, packed with gzip and base64)\n", len(data))
}

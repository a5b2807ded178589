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

// packer packs a file for a script: gzip's output in lines of text.
type packer func(data []byte) []byte

// encoded writes packed bytes as lines of base64, which every host has a tool for.
func encoded(packed []byte) []byte {
	var lines bytes.Buffer
	for line := range slices.Chunk([]byte(base64.StdEncoding.EncodeToString(packed)), 1024) {
		lines.Write(line)
		lines.WriteByte('\n')
	}
	return lines.Bytes()
}

// squeeze compresses data to gzip's format.
func squeeze(data []byte) []byte {
	var out bytes.Buffer
	z, _ := gzip.NewWriterLevel(&out, gzip.BestCompression)
	_, _ = z.Write(data) // writing to a bytes.Buffer cannot fail
	z.Close()
	return out.Bytes()
}

// large is from where on compressing takes time, in bytes.
const large = 64 << 10

// squeezer compresses files, a large one that comes again and again once.
type squeezer struct {
	mu   sync.Mutex
	last [2]squeezed // the last large files, the newest first
}

type squeezed struct {
	digest [sha256.Size]byte
	packed []byte
}

func (s *squeezer) squeeze(data []byte) []byte {
	if len(data) < large {
		return squeeze(data)
	}
	digest := sha256.Sum256(data)
	s.mu.Lock()
	defer s.mu.Unlock() // whoever comes meanwhile wants the same file most likely
	for _, f := range s.last {
		if f.digest == digest && f.packed != nil {
			return f.packed
		}
	}
	f := squeezed{digest, squeeze(data)}
	s.last = [2]squeezed{f, s.last[0]}
	return f.packed
}

// shorten is a packer for scripts that people read.
func shorten(data []byte) []byte {
	return fmt.Appendf(nil, "(%d bytes, packed with gzip and base64)\n", len(data))
}

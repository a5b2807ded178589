package batch

import (
	"bytes"
	"testing"
)

// A large file is compressed only once, even if it is submitted repeatedly.
func TestCompressorCachesLargeFiles(t *testing.T) {
	t.Parallel()
	var s compressor
	a := bytes.Repeat([]byte("a"), minCachedSize)
	b := bytes.Repeat([]byte("b"), minCachedSize)
	first := s.compress(a)
	s.compress(b)
	if again := s.compress(bytes.Clone(a)); &again[0] != &first[0] {
		t.Error("the same file was compressed twice")
	}
}

package batch

import (
	"bytes"
	"testing"
)

// A large file is compressed only once, even if it is submitted repeatedly.
func TestSqueezer(t *testing.T) {
	t.Parallel()
	var s squeezer
	a, b := bytes.Repeat([]byte("a"), large), bytes.Repeat([]byte("b"), large)
	first := s.squeeze(a)
	s.squeeze(b)
	if again := s.squeeze(bytes.Clone(a)); &again[0] != &first[0] {
		t.Error("the same file was compressed twice")
	}
}

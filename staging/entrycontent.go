package staging

import (
	"os"
	"slices"

	"github.com/zorilla-grid/zorilla/staging/store"
)

// Content returns the content of the regular file that an entry describes. As for a set from [Assemble], it comes from
// the entry's source unless the snapshot has it intact. The caller must have limited the file's size.
func (s *InputSnapshot) Content(e *Entry) ([]byte, error) {
	if !e.InSnapshot() {
		return os.ReadFile(e.Source)
	}

	content := make([]byte, e.File.Size)
	rest := content
	for i, c := range e.File.Chunks {
		if !s.readChunk(rest[:c.Size], e, i) {
			return os.ReadFile(e.Source)
		}
		rest = rest[c.Size:]
	}
	return content, nil
}

// IsLost reports whether an entry's file may have been lent, and has since changed both in the snapshot and at its
// source. It reads the snapshot only if the source has changed.
func (s *InputSnapshot) IsLost(e *Entry) bool {
	if e.File.Size < store.MinLoan || !e.InSnapshot() {
		return false
	}
	info, err := os.Stat(e.Source)
	if err == nil && isAsListed(info, e.File.Size, e.Modified) {
		return false
	}

	var buf []byte
	for i, c := range e.File.Chunks {
		buf = slices.Grow(buf[:0], int(c.Size))[:c.Size]
		if !s.readChunk(buf, e, i) {
			return true
		}
	}
	return false
}

// readChunk reads chunk i of an entry into buf, which has its size, and reports whether it is intact. It skips a hole.
func (s *InputSnapshot) readChunk(buf []byte, e *Entry, i int) bool {
	c := e.File.Chunks[i]
	return c.IsHole() || (s.read(buf, e.SnapshotOffsets[i]) == nil && ChunkOf(buf) == c)
}

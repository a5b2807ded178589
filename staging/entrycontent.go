package staging

import "os"

// Content returns the content of the regular file that an entry describes. As for a set from [Assemble], it comes from
// the entry's source unless the snapshot has it intact. The caller must have limited the file's size.
func (s *InputSnapshot) Content(e *Entry) ([]byte, error) {
	if !e.InSnapshot() {
		return os.ReadFile(e.Source)
	}

	content := make([]byte, e.File.Size)
	rest := content
	for i, c := range e.File.Chunks {
		chunk := rest[:c.Size]
		isIntact := c.IsHole() || (s.read(chunk, e.SnapshotOffsets[i]) == nil && ChunkOf(chunk) == c)
		if !isIntact {
			return os.ReadFile(e.Source)
		}
		rest = rest[c.Size:]
	}
	return content, nil
}

package staging

import "os"

// Content returns the content of the regular file that an entry describes. As for a set from [Assemble], it comes from
// the entry's source unless the snapshot has it. The caller must have limited the file's size.
func (s *InputSnapshot) Content(e *Entry) ([]byte, error) {
	if !e.InSnapshot() {
		return os.ReadFile(e.Source)
	}

	content := make([]byte, e.File.Size)
	rest := content
	for i, c := range e.File.Chunks {
		if !c.IsHole() {
			if err := s.read(rest[:c.Size], e.SnapshotOffsets[i]); err != nil {
				return nil, err
			}
		}
		rest = rest[c.Size:]
	}
	return content, nil
}

package tasks

import "io"

// Limits on the results that a table holds in memory.
const (
	spillAfter   = 8 << 20  // bytes of rows after which results are moved to the spill file
	maxUnspilled = 16       // length of a result that always stays in memory
	spillBuffer  = 64 << 10 // bytes that are collected for one write
)

// A SpillFile is temporary storage for the results of a large [Table]. The table only appends to it.
type SpillFile interface {
	io.ReaderAt
	io.WriterAt
}

// A spill buffers the writes to a [SpillFile].
type spill struct {
	file    SpillFile // nil if all results stay in memory
	size    int64     // bytes in the file
	pending []byte    // the bytes that follow those in the file
	full    bool      // a write has failed, so later results stay in memory
	readErr error     // the latest error from reading the file
}

// add stores a text and returns its offset, or -1 if it cannot be stored. The newest text is always in
// memory.
func (s *spill) add(text string) int64 {
	if s.file == nil || s.full {
		return -1
	}
	if len(s.pending) >= spillBuffer {
		if _, err := s.file.WriteAt(s.pending, s.size); err != nil {
			s.full = true
			return -1
		}
		s.size += int64(len(s.pending))
		s.pending = s.pending[:0]
	}
	offset := s.size + int64(len(s.pending))
	s.pending = append(s.pending, text...)
	return offset
}

// get returns a stored text. If that fails, it returns "" and sets s.readErr.
func (s *spill) get(offset, length int64) string {
	if offset >= s.size {
		return string(s.pending[offset-s.size:][:length])
	}
	text := make([]byte, length)
	if n, err := s.file.ReadAt(text, offset); n < len(text) {
		s.readErr = err
		return ""
	}
	return string(text)
}

package tasks

import (
	"io"
	"slices"
)

// Limits on the results that a table holds in memory.
const (
	spillAfter   = 8 << 20  // bytes of rows after which results are moved to the spill file
	maxUnspilled = 16       // length of a result that always stays in memory
	spillBuffer  = 64 << 10 // bytes that are collected for one write
)

// Dimensions of the read cache. Tasks end roughly in order, so the results of neighbouring rows are usually
// close together in the file.
const (
	cachePageSize = 8 << 10 // bytes
	cachePages    = 256
)

// A SpillFile is temporary storage for the results of a large [Table]. The table only appends to it.
//
// For a million results of 200 bytes, as in BenchmarkMillion with -million.json, the file reduces the peak
// memory of a rerun by 68 %, from 317 MB to 101 MB.
type SpillFile interface {
	io.ReaderAt
	io.WriterAt
}

// A spill buffers the reads and writes of a [SpillFile].
type spill struct {
	file    SpillFile // nil if all results stay in memory
	size    int64     // bytes in the file
	pending []byte    // the bytes that follow those in the file
	full    bool      // a write has failed, so later results stay in memory
	readErr error     // the latest error from reading the file

	cache [cachePages]cachePage // indexed by the page's number in the file, modulo cachePages
}

// A cachePage is a copy of a part of the file. It extends beyond cachePageSize if a text continues there.
type cachePage struct {
	offset int64
	data   []byte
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

	page := &s.cache[offset/cachePageSize%cachePages]
	start := offset - offset%cachePageSize
	end := offset + length
	if page.offset != start || start+int64(len(page.data)) < end {
		size := int(max(min(start+cachePageSize, s.size), end) - start)
		data := slices.Grow(page.data[:0], size)[:size]
		if n, err := s.file.ReadAt(data, start); n < size {
			*page = cachePage{}
			s.readErr = err
			return ""
		}
		*page = cachePage{start, data}
	}
	return string(page.data[offset-start : end-start])
}

package disk

import (
	"bytes"
	"io"
	"os"
)

// sparseStep is how many bytes are read before the next search for a hole.
const sparseStep = 256 << 10

// dataFinder returns a function that finds the first data of a file at or after an offset.
func dataFinder(f *os.File, size int64) func(off int64) int64 {
	if size <= sparseStep || !ReportsHoles(f) {
		return func(off int64) int64 { return off }
	}
	return func(off int64) int64 { return NextData(f, off, size) }
}

// Equal reports whether the first size bytes of two files can be read and are equal. It skips
// the holes that both have, where the file system reports them.
func Equal(a, b *os.File, size int64) bool {
	nextA := dataFinder(a, size)
	nextB := dataFinder(b, size)
	bufA := make([]byte, min(size, sparseStep))
	bufB := make([]byte, min(size, sparseStep))
	for off := int64(0); ; off += sparseStep {
		off = min(nextA(off), nextB(off))
		if off >= size {
			return true
		}
		n := min(size-off, sparseStep)
		_, errA := a.ReadAt(bufA[:n], off)
		_, errB := b.ReadAt(bufB[:n], off)
		if errA != nil || errB != nil || !bytes.Equal(bufA[:n], bufB[:n]) {
			return false
		}
	}
}

// CopySparse copies the first size bytes of a file into an empty one. In a large file, long
// runs of zeros become holes, so the copy of a sparse file does not fill the disk.
func CopySparse(out, in *os.File, size int64) error {
	next := dataFinder(in, size)
	buf := make([]byte, min(size, sparseStep))
	for off := next(0); off < size; off = next(off + sparseStep) {
		data := buf[:min(size-off, sparseStep)]
		if _, err := io.ReadFull(io.NewSectionReader(in, off, size-off), data); err != nil {
			return err
		}
		if size > sparseStep {
			data = bytes.TrimRight(data, "\x00")
		}
		if _, err := out.WriteAt(data, off); err != nil {
			return err
		}
	}
	return out.Truncate(size)
}

var zeros [64 << 10]byte

// IsZero reports whether b contains only zeros.
func IsZero(b []byte) bool {
	for len(b) > 0 {
		n := min(len(b), len(zeros))
		if !bytes.Equal(b[:n], zeros[:n]) {
			return false
		}
		b = b[n:]
	}
	return true
}

// WriteSparse writes data to a part of a file that is a hole. It skips each 64 KiB of zeros.
func WriteSparse(out *os.File, data []byte, off int64) error {
	from := 0
	for at := 0; at < len(data); at += len(zeros) {
		end := min(at+len(zeros), len(data))
		if !IsZero(data[at:end]) {
			continue
		}
		if _, err := out.WriteAt(data[from:at], off+int64(from)); err != nil {
			return err
		}
		from = end
	}
	_, err := out.WriteAt(data[from:], off+int64(from))
	return err
}

package image

import (
	"errors"
	"fmt"
	"io"
	"os"

	"github.com/zorilla-grid/zorilla/gat/bytesize"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Limits against decompression bombs. They grow with the size of the packed image. Real images expand by a factor
// of 2 to 5, and have more than 1,000 packed bytes for each file.
const (
	baseBytes     = 1 << 30
	maxExpansion  = 100
	baseEntries   = 250_000
	bytesPerEntry = 256
	maxEntries    = 10_000_000
)

// The free disk space is checked each time that this many bytes have been written. A file or directory counts as
// entryCost bytes.
const (
	diskCheckBytes = 16 << 20
	entryCost      = 4096
)

// ErrTooLarge matches the errors for an image that expands to too many bytes or files.
var ErrTooLarge = errors.New("the image may be a decompression bomb")

// ErrDiskFull matches the error for an image that does not fit on the disk.
var ErrDiskFull = errors.New("the disk is almost full")

// A budget limits the bytes and files to which an image expands.
type budget struct {
	dir     string // a directory on the disk that is written to
	packed  int64  // size of the image's files
	minFree int64

	bytes, entries int64 // the amounts so far
	unchecked      int64 // bytes written since the last check of the disk
	buf            []byte
}

func newBudget(dir string, packed, minFree int64) *budget {
	return &budget{dir: dir, packed: packed, minFree: minFree, buf: make([]byte, 256<<10)}
}

// check returns an error if n more bytes would exceed the limit.
func (b *budget) check(n int64) error {
	if limit := baseBytes + maxExpansion*b.packed; n < 0 || n > limit-b.bytes {
		return fmt.Errorf("%w: its %s expand to more than %s", ErrTooLarge, bytesize.Format(b.packed), bytesize.Format(limit))
	}
	return nil
}

// addBytes counts n uncompressed bytes.
func (b *budget) addBytes(n int64) error {
	err := b.check(n)
	if err == nil {
		b.bytes += n
	}
	return err
}

// addEntry counts a file or directory.
func (b *budget) addEntry() error {
	b.entries++
	if limit := min(baseEntries+b.packed/bytesPerEntry, maxEntries); b.entries > limit {
		return fmt.Errorf("%w: its %s expand to more than %d files", ErrTooLarge, bytesize.Format(b.packed), limit)
	}
	return b.wrote(entryCost)
}

// wrote counts n bytes on the disk, and returns an error if too little space is left.
func (b *budget) wrote(n int64) error {
	b.unchecked += n
	if b.unchecked < diskCheckBytes {
		return nil
	}
	b.unchecked = 0
	if free, err := disk.Free(b.dir); err == nil && free < b.minFree {
		return fmt.Errorf("%w: %s has %s free", ErrDiskFull, b.dir, bytesize.Format(free))
	}
	return nil
}

// reader returns a reader that counts the bytes of r.
func (b *budget) reader(r io.Reader) io.Reader { return countingReader{b, r} }

type countingReader struct {
	budget *budget
	r      io.Reader
}

func (c countingReader) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	if err := c.budget.addBytes(int64(n)); err != nil {
		return 0, err
	}
	return n, err
}

// copy writes the content of r to the empty file f, and returns its size. Long runs of zeros become holes.
func (b *budget) copy(f *os.File, r io.Reader) (size int64, err error) {
	endsInHole := false
	for err == nil {
		n := 0
		for n < len(b.buf) && err == nil {
			var more int
			more, err = r.Read(b.buf[n:])
			n += more
		}
		if n == 0 {
			break
		}
		endsInHole = disk.IsZero(b.buf[:n])
		if !endsInHole {
			if _, err := f.WriteAt(b.buf[:n], size); err != nil {
				return size, err
			}
			if err := b.wrote(int64(n)); err != nil {
				return size, err
			}
		}
		size += int64(n)
	}
	if err != io.EOF {
		return size, err
	}
	if endsInHole {
		return size, f.Truncate(size)
	}
	return size, nil
}

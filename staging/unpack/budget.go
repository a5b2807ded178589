// Package unpack limits the size, the number of files and the time to which an untrusted archive or image may expand.
// Every format uses the same [Budget].
package unpack

import (
	"cmp"
	"errors"
	"fmt"
	"io"
	"os"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Limits against decompression bombs. They grow with the packed size. Real images expand by a factor
// of 2 to 5, and have more than 1,000 packed bytes for each file.
const (
	baseBytes     = 1 << 30
	maxExpansion  = 100
	baseEntries   = 250_000
	bytesPerEntry = 256
	maxEntries    = 10_000_000
)

// Limits of the time. Real images take less than a second for each packed MiB, also on a network file system.
const (
	baseTime   = 2 * time.Minute
	timePerMiB = 10 * time.Second
)

// The free disk space is checked each time that this many bytes have been written. A file or directory counts as
// entryCost bytes.
const (
	diskCheckBytes = 16 << 20
	entryCost      = 4096
)

// ErrTooLarge matches the errors for an archive that expands to too many bytes or files, or takes too long.
var ErrTooLarge = errors.New("the file may be a decompression bomb")

// ErrDiskFull matches the error for an archive that does not fit on the disk.
var ErrDiskFull = errors.New("the disk is almost full")

// A Budget limits the work for one archive or image, with all its parts. It is not safe for concurrent use.
type Budget struct {
	dir     string // a directory on the disk that is written to
	packed  int64  // size of the archive
	minFree int64
	start   time.Time

	bytes, entries int64 // the amounts so far
	unchecked      int64 // bytes written since the last check of the disk
	buf            []byte
}

// NewBudget returns the budget for an archive of packed bytes, and starts its time. At least minFree bytes must remain
// free on the disk of dir, which is empty if nothing is written.
func NewBudget(dir string, packed, minFree int64) *Budget {
	return &Budget{dir: dir, packed: packed, minFree: minFree, start: time.Now()}
}

// Bytes returns the number of uncompressed bytes so far.
func (b *Budget) Bytes() int64 { return b.bytes }

// CheckTime returns an error if the time is over. All methods that count something call it.
func (b *Budget) CheckTime() error {
	if limit := baseTime + time.Duration(b.packed>>20)*timePerMiB; time.Since(b.start) > limit {
		return fmt.Errorf("%w: its %s take more than %v to unpack", ErrTooLarge, bytesize.Format(b.packed), limit)
	}
	return nil
}

// Check returns an error if n more bytes would exceed the limit.
func (b *Budget) Check(n int64) error {
	if limit := baseBytes + maxExpansion*b.packed; n < 0 || n > limit-b.bytes {
		return fmt.Errorf("%w: its %s expand to more than %s", ErrTooLarge, bytesize.Format(b.packed), bytesize.Format(limit))
	}
	return b.CheckTime()
}

// AddBytes counts n uncompressed bytes.
func (b *Budget) AddBytes(n int64) error {
	err := b.Check(n)
	if err == nil {
		b.bytes += n
	}
	return err
}

// AddEntry counts a file or directory.
func (b *Budget) AddEntry() error {
	b.entries++
	if limit := min(baseEntries+b.packed/bytesPerEntry, maxEntries); b.entries > limit {
		return fmt.Errorf("%w: its %s expand to more than %d files", ErrTooLarge, bytesize.Format(b.packed), limit)
	}
	return cmp.Or(b.CheckTime(), b.wrote(entryCost))
}

// wrote counts n bytes on the disk, and returns an error if too little space is left.
func (b *Budget) wrote(n int64) error {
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

// Reader returns a reader that counts the bytes of r.
func (b *Budget) Reader(r io.Reader) io.Reader { return countingReader{b, r} }

type countingReader struct {
	budget *Budget
	r      io.Reader
}

func (c countingReader) Read(p []byte) (int, error) {
	n, err := c.r.Read(p)
	if err := c.budget.AddBytes(int64(n)); err != nil {
		return 0, err
	}
	return n, err
}

// Copy writes the content of r to the empty file f, and returns its size. Long runs of zeros become holes.
// It does not count the bytes; see [Budget.Reader].
func (b *Budget) Copy(f *os.File, r io.Reader) (size int64, err error) {
	if b.buf == nil {
		b.buf = make([]byte, 256<<10)
	}

	endsInHole := false
	for err == nil {
		if err := b.CheckTime(); err != nil {
			return size, err
		}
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

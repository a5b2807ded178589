package disk

import (
	"errors"
	"fmt"
	"io"
	"os"
)

// ErrFull says that a disk, a quota or a store is full.
var ErrFull = errors.New("no space left")

// A FileID is the same for all hard links to a file.
type FileID struct{ device, inode uint64 }

// Error makes an error match [ErrFull] when it says so in the system's way.
func Error(err error) error {
	if noSpace(err) && !errors.Is(err, ErrFull) {
		return fmt.Errorf("%w: %w", ErrFull, err)
	}
	return err
}

// CopyRange copies a part of a file into another, inside the kernel where it can. It moves the
// positions of both.
func CopyRange(out *os.File, to int64, in *os.File, from, size int64) error {
	if _, err := out.Seek(to, io.SeekStart); err != nil {
		return err
	}
	if _, err := in.Seek(from, io.SeekStart); err != nil {
		return err
	}
	_, err := io.CopyN(out, in, size)
	return err
}

package disk

import (
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"

	"github.com/zorilla-grid/zorilla/gat/x/errno"
)

// ErrFull means that a disk, a quota or a store is full.
var ErrFull = errors.New("no space left")

// A FileID is the same for all hard links to a file.
type FileID struct{ device, inode uint64 }

// Error wraps err so that it matches [ErrFull] if it is a system error for lack of space. It returns other
// errors unchanged.
func Error(err error) error {
	if errno.Is(err, syscall.ENOSPC, syscall.EDQUOT) && !errors.Is(err, ErrFull) {
		return fmt.Errorf("%w: %w", ErrFull, err)
	}
	return err
}

// CopyRange copies size bytes from one file to another, inside the kernel if possible. It changes the
// offsets of both files.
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

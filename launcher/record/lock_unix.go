//go:build unix

package record

import (
	"errors"
	"os"

	"github.com/zorilla-grid/zorilla/gat/x/filelock"
)

// lockDir locks an output directory against other runs on this machine until unlock is called, which may be done
// repeatedly. It succeeds without a lock if the file system cannot lock directories.
func lockDir(path string) (unlock func(), err error) {
	d, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	if errors.Is(filelock.TrySystem(d, filelock.Exclusive), filelock.ErrLocked) {
		d.Close()
		return nil, ErrOutInUse
	}
	return func() { filelock.Release(d) }, nil
}

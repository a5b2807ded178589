package disk

import (
	"errors"
	"os"

	"golang.org/x/sys/unix"
)

const hasSyncFS = true

// syncFS writes all unwritten data of the file system that contains dir to the disk.
func syncFS(dir string) error {
	f, err := os.Open(dir)
	if err != nil {
		return err
	}
	if err = unix.Syncfs(int(f.Fd())); err != nil {
		err = &os.PathError{Op: "syncfs", Path: dir, Err: err}
	}
	return errors.Join(err, f.Close())
}

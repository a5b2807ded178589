package record

import (
	"context"
	"errors"
	"os"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/filelock"
)

// Lock locks the file at path exclusively until the returned file is closed. It returns [ErrRunning] if
// another process holds the lock for a second. It waits that long because [filelock.Held] also takes the
// lock briefly.
func Lock(path string) (*os.File, error) {
	ctx, cancel := context.WithTimeoutCause(context.Background(), time.Second, ErrRunning)
	defer cancel()
	return filelock.WaitPath(ctx, path, filelock.Exclusive)
}

// lockDir locks an output directory against other runs on this machine until the returned file is
// closed. It returns nil if the file system cannot lock directories.
func lockDir(path string) (*os.File, error) {
	d, err := os.Open(path)
	if err != nil {
		return nil, err
	}
	err = filelock.TrySystem(d, filelock.Exclusive)
	if err == nil {
		return d, nil
	}
	d.Close()
	if errors.Is(err, filelock.ErrLocked) {
		return nil, ErrOutInUse
	}
	return nil, nil
}

package record

import (
	"context"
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

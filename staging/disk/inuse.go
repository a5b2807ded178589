package disk

import (
	"context"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
)

// inUseTimeout is how long [RetryInUse] waits. A virus scanner or an indexer closes a file within that time.
const inUseTimeout = 2 * time.Second

var inUseBackoff = backoff.Policy{First: 5 * time.Millisecond, Max: 200 * time.Millisecond}

// RetryInUse calls op, and repeats it for up to two seconds while it fails because another program has a file open.
// It returns the last error.
func RetryInUse(op func() error) error {
	deadline := time.Now().Add(inUseTimeout)
	for pause := inUseBackoff.First; ; pause = inUseBackoff.Next(pause) {
		err := op()
		if !IsInUse(err) || time.Now().After(deadline) {
			return err
		}
		backoff.Sleep(context.Background(), pause)
	}
}

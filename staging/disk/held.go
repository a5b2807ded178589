package disk

import (
	"context"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
)

// heldTimeout is how long [RetryHeld] waits. A virus scanner or an indexer closes a file within that time.
const heldTimeout = 2 * time.Second

var heldBackoff = backoff.Policy{First: 5 * time.Millisecond, Max: 200 * time.Millisecond}

// RetryHeld calls op, and repeats it for up to two seconds while it fails because another program has a file open.
// It returns the last error.
func RetryHeld(op func() error) error {
	deadline := time.Now().Add(heldTimeout)
	for pause := heldBackoff.First; ; pause = heldBackoff.Next(pause) {
		err := op()
		if !IsHeld(err) || time.Now().After(deadline) {
			return err
		}
		backoff.Sleep(context.Background(), pause)
	}
}

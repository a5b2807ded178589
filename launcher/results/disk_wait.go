package results

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// writeBackoff paces the attempts to write results after a disk error.
var writeBackoff = backoff.Policy{First: time.Second, Max: 30 * time.Second}

// A diskWaiter delays the download of results, which remain at their pilots or hubs, while this machine
// cannot write them. It warns the user once for all delayed results. It is safe for concurrent use.
type diskWaiter struct {
	events *record.Emitter
	dir    string
	gone   func() bool // reports whether the output directory was removed, which has its own warning

	mu      sync.Mutex
	warned  bool
	waiting int           // number of calls of wait in progress
	abort   chan struct{} // closed by StopWaiting
}

// DiskReason returns the system's message of an error from writing a file, without the path.
func DiskReason(err error) string {
	if e, ok := errors.AsType[*fs.PathError](err); ok {
		return e.Err.Error()
	}
	if e, ok := errors.AsType[*os.LinkError](err); ok {
		return e.Err.Error()
	}
	return format.OneLine(err)
}

// Retry calls write until it returns an error that does not match [staging.ErrDestination], or nil. After
// a failure it warns the user, and waits until the disk has room for the number of bytes that write
// returned. It gives up, and returns the last error, if the run is interrupted or ctx ends.
func (h *diskWaiter) Retry(ctx context.Context, write func() (need int64, err error)) error {
	for pause := writeBackoff.First; ; pause = writeBackoff.Next(pause) {
		need, err := write()
		if err == nil {
			h.reportRecovery()
		}
		if !errors.Is(err, staging.ErrDestination) || ctx.Err() != nil || !h.wait(ctx, err, need, pause) {
			return err
		}
	}
}

// wait warns of an error, pauses, and then waits until the disk has room for need bytes.
// It reports whether the caller should try again.
func (h *diskWaiter) wait(ctx context.Context, err error, need int64, pause time.Duration) bool {
	if h.gone() {
		return false
	}

	h.mu.Lock()
	h.waiting++
	if !h.warned {
		h.warned = true
		text := fmt.Sprintf("cannot write results to %s: %s; the results wait at their sites, and the program is not run again", h.dir, DiskReason(err))
		h.events.Emit(record.Warned{Text: hint.Add(text, "make room on the disk, or press Ctrl-C to leave the results at the sites")})
	}
	h.mu.Unlock()
	defer func() {
		h.mu.Lock()
		h.waiting--
		h.mu.Unlock()
	}()

	timer := time.NewTimer(pause)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
			free, err := disk.Free(h.dir)
			if err != nil || free >= need {
				return true
			}
			timer.Reset(writeBackoff.First)
		case <-h.abort:
			return false
		case <-ctx.Done():
			return false
		}
	}
}

// reportRecovery reports that results can be written again, once no call is waiting.
func (h *diskWaiter) reportRecovery() {
	h.mu.Lock()
	defer h.mu.Unlock()
	if h.warned && h.waiting == 0 {
		h.warned = false
		h.events.Emit(record.Warned{Text: "results can be written again"})
	}
}

// StopWaiting ends all waiting for disk space. From now on, results that cannot be written are left on
// their hosts; see [Outputs.Park].
func (h *diskWaiter) StopWaiting() {
	h.mu.Lock()
	defer h.mu.Unlock()
	select {
	case <-h.abort:
	default:
		close(h.abort)
	}
}

package results

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"sync"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// writeBackoff paces the attempts to write results after a disk error.
var writeBackoff = backoff.Policy{First: time.Second, Max: 30 * time.Second}

// writeTimeout is how long a write is repeated if the output directory is usable and its disk has room. Such an
// error, for example a file that is too large for FAT, may never end.
const writeTimeout = 30 * time.Second

// A diskWaiter delays the download of results, which remain at their pilots or hubs, while this machine
// cannot write them. It warns the user once for all delayed results. It is safe for concurrent use.
type diskWaiter struct {
	events *record.Emitter
	out    *record.Out

	mu        sync.Mutex
	warned    bool
	waiting   int                         // number of calls of wait in progress
	permanent map[syscall.Errno]time.Time // until when each error is not retried
	abort     chan struct{}               // closed by StopWaiting
}

func newDiskWaiter(out *record.Out, events *record.Emitter) *diskWaiter {
	return &diskWaiter{events: events, out: out, permanent: make(map[syscall.Errno]time.Time), abort: make(chan struct{})}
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
// returned. It gives up, and returns the last error, if the run is interrupted or ctx ends. It also gives up
// after [writeTimeout], unless the disk is full or the whole directory is unavailable.
func (w *diskWaiter) Retry(ctx context.Context, write func() (need int64, err error)) error {
	var deadline time.Time
	for pause := writeBackoff.First; ; pause = writeBackoff.Next(pause) {
		var need int64
		err := disk.RetryInUse(func() (err error) {
			need, err = write()
			return err
		})
		if err == nil {
			w.reportRecovery()
		}
		if !errors.Is(err, staging.ErrDestination) || ctx.Err() != nil || w.out.Removed() { // a removal has its own warning
			return err
		}

		mustWait := errors.Is(err, disk.ErrFull) || w.out.Probe() != nil
		if mustWait || deadline.IsZero() {
			deadline = time.Now().Add(writeTimeout)
		}
		if !mustWait && w.isPermanent(err, deadline) {
			return err
		}
		if !w.wait(ctx, err, need, min(pause, time.Until(deadline))) {
			return err
		}
	}
}

// isPermanent reports whether the same error has lasted until a deadline, in this write or in one that gave up
// less than [writeTimeout] ago. The tasks of a sweep thus do not wait one after the other.
func (w *diskWaiter) isPermanent(err error, deadline time.Time) bool {
	errno, _ := errors.AsType[syscall.Errno](err) // all errors without a number count as one
	now := time.Now()

	w.mu.Lock()
	defer w.mu.Unlock()
	if !now.Before(deadline) {
		w.permanent[errno] = now.Add(writeTimeout)
		w.warned = false // the next write that succeeds is not a recovery
	}
	return now.Before(w.permanent[errno])
}

// wait warns of an error, pauses, and then waits until a full disk has room for need bytes.
// It reports whether the caller should try again.
func (w *diskWaiter) wait(ctx context.Context, err error, need int64, pause time.Duration) bool {
	w.mu.Lock()
	w.waiting++
	if !w.warned {
		w.warned = true
		text := fmt.Sprintf("cannot write results to %s: %s; the results wait at their sites, and the program is not run again", w.out.Path, DiskReason(err))
		w.events.Emit(record.Warned{Text: hint.Add(text, record.DiskAdvice(err)+", or press Ctrl-C to leave the results at the sites")})
	}
	w.mu.Unlock()
	defer func() {
		w.mu.Lock()
		w.waiting--
		w.mu.Unlock()
	}()

	if !errors.Is(err, disk.ErrFull) {
		need = 0
	}
	due := timing.After(ctx, pause)
	for {
		select {
		case <-due:
			free, err := disk.Free(w.out.Path)
			if err != nil || free >= need {
				return true
			}
			due = timing.After(ctx, writeBackoff.First)
		case <-w.abort:
			return false
		case <-ctx.Done():
			return false
		}
	}
}

// reportRecovery reports that results can be written again, once no call is waiting.
func (w *diskWaiter) reportRecovery() {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.warned && w.waiting == 0 {
		w.warned = false
		w.events.Emit(record.Warned{Text: "results can be written again"})
	}
}

// StopWaiting ends all waiting for disk space. From now on, results that cannot be written are left on
// their hosts; see [Outputs.Leave].
func (w *diskWaiter) StopWaiting() {
	w.mu.Lock()
	defer w.mu.Unlock()
	select {
	case <-w.abort:
	default:
		close(w.abort)
	}
}

package hub

import (
	"context"
	"errors"
	"io"
	"log/slog"
	"time"

	"golang.org/x/sync/semaphore"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/held"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/spool"
)

// maxDelivering is the number of stdout and stderr streams of one job that a hub sends at a time. Only those
// have an open file.
const maxDelivering = 32

// deliveryBackoff paces the tries to send a worker's stdout or stderr to the launcher.
var deliveryBackoff = backoff.Policy{First: 100 * time.Millisecond, Max: 5 * time.Second}

// A heldOutput is the stdout and stderr of one worker that the launcher has not acknowledged.
type heldOutput struct {
	lease  *lease
	bytes  int64 // reserved in lease
	spools []*spool.Spool
	record string // the path of the bundle's [held.Record]

	isOriginal bool // that record is the pilot's own
}

// read stores the output of worker w, which follows a [wire.Handover] on its stream.
func (o *heldOutput) read(r io.Reader, job wire.JobID, w *wire.WorkerEnd, log *slog.Logger) (err error) {
	reserve := func(n int64) error {
		err := o.lease.Reserve(n)
		if err == nil {
			o.bytes += n
		}
		return err
	}

	o.spools, err = held.ReadOutputs(r, job, w, o.lease.dir, reserve, log)
	return err
}

// deliver sends the output until the launcher has it or no longer wants it, or until ctx ends.
//
// Each try waits for a new turn, so that an output which the launcher refuses does not block the others. The turn
// includes the pause after a failure, which limits the rate of all retries while the launcher is away.
func (o *heldOutput) deliver(ctx context.Context, turns *semaphore.Weighted, open func(context.Context) (staging.Stream, error), log *slog.Logger) {
	rest := o.spools
	pause := deliveryBackoff.First
	for len(rest) > 0 && turns.Acquire(ctx, 1) == nil {
		err := rest[0].Deliver(ctx, open)
		if err == nil || errors.Is(err, staging.ErrSuperseded) {
			rest = rest[1:]
		} else {
			log.Debug("cannot deliver a worker's output, retrying", "error", err)
			backoff.Sleep(ctx, pause)
			pause = deliveryBackoff.Next(pause)
		}
		turns.Release(1)
	}
}

// drop removes the output's files.
func (o *heldOutput) drop() {
	for _, s := range o.spools {
		s.Drop()
	}
	o.lease.Release(o.bytes)
}

package spool

import (
	"context"
	"errors"
	"time"
)

const (
	// manyWorkers is the largest number of workers for which each stdout and stderr has a permanently open
	// stream to the launcher.
	manyWorkers = 256
	// maxStreams is how many streams a [Sink] accepts at once. Refused senders retry later.
	maxStreams = 4 * manyWorkers
	// batchBytes is the amount of buffered output that is sent without waiting for [Options.Pause] to
	// pass.
	batchBytes = 1 << 20
)

// PauseFor returns the [Options.Pause] for a job with the given number of workers. With this pause, the
// launcher receives about a thousand batches per second when all workers print.
func PauseFor(workers int) time.Duration {
	if workers <= manyWorkers {
		return 0
	}
	return time.Duration(workers) * time.Millisecond
}

// errBatchSent means that a stream was closed because the launcher has received the current batch of
// output.
var errBatchSent = errors.New("the batch has been delivered")

// awaitBatch waits until it is time to send the next batch of the worker's output. It returns false if
// there will be no more batches.
func (s *Spool) awaitBatch(ctx context.Context) (bool, error) {
	for {
		size, ended := s.Size()
		waiting := size - s.ackedBytes()
		if ended || waiting >= batchBytes {
			return waiting > 0, nil
		}
		var due <-chan time.Time
		if waiting > 0 {
			due = time.After(time.Until(s.nextBatch))
		}
		select {
		case <-due:
			return true, nil
		case <-s.data:
		case <-ctx.Done():
			return false, context.Cause(ctx)
		}
	}
}

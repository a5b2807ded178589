package spool

import (
	"context"
	"errors"
	"time"
)

const (
	// manyWorkers is the largest job whose outputs have a stream each, all the time.
	manyWorkers = 256
	// maxStreams is how many streams a sink takes at once. Other spools try again.
	maxStreams = 4 * manyWorkers
	// batchBytes is how much output waits for no pause.
	batchBytes = 1 << 20
)

// PauseFor returns [Options.Pause] for a job of so many workers: home gets about a thousand
// batches a second when all of them print.
func PauseFor(workers int) time.Duration {
	if workers <= manyWorkers {
		return 0
	}
	return time.Duration(workers) * time.Millisecond
}

// errBatchSent says that a stream was closed because the sink has a batch.
var errBatchSent = errors.New("the batch is at home")

// awaitBatch waits until a batch is to be sent, and reports false when there will be none.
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

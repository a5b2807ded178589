package spool

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"golang.org/x/sync/errgroup"
)

const (
	openTimeout  = 30 * time.Second
	closeTimeout = time.Second
)

// ConfirmEvery is how often the holder of a delivered output should check for a new launcher; see [Spool.Confirm].
const ConfirmEvery = 2 * time.Second

// redialBackoff paces the attempts to open an output stream.
var redialBackoff = backoff.Policy{First: 50 * time.Millisecond, Max: 5 * time.Second}

// deliver sends the output to the launcher, reopening the stream as needed, until all of it is
// acknowledged.
func (s *Spool) deliver(ctx context.Context, open func(context.Context) (staging.Stream, error)) error {
	pause := redialBackoff.First
	for {
		before := s.ackedBytes()
		err := s.sendOver(ctx, open)
		switch {
		case err == nil:
			close(s.done)
			return nil
		case errors.Is(err, errBatchSent):
			pause = redialBackoff.First
			s.nextBatch = time.Now().Add(s.o.Pause)
			continue
		case errors.Is(err, staging.ErrSuperseded):
			s.supersede()
			close(s.done)
			return err // returning an error also stops the reading of the worker's pipe; the outdated worker will be killed
		case ctx.Err() != nil:
			return context.Cause(ctx)
		}

		s.o.Log.Debug("output stream broke", "rank", s.key.Rank, "fd", s.key.FD, "error", err)
		if s.ackedBytes() > before {
			pause = redialBackoff.First
		}
		// The jitter keeps senders that were refused together from returning together.
		if !backoff.Sleep(ctx, pause+rand.N(s.o.Pause+1)) {
			return context.Cause(ctx)
		}
		pause = redialBackoff.Next(pause)
	}
}

func (s *Spool) ackedBytes() int64 {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.acked
}

// sendOver opens one stream to the launcher and sends the worker's output over it.
func (s *Spool) sendOver(ctx context.Context, open func(context.Context) (staging.Stream, error)) error {
	if s.o.Pause > 0 {
		if more, err := s.awaitBatch(ctx); !more {
			return err
		}
	}
	return s.openAndSend(ctx, open)
}

// Confirm tells a launcher that has taken the job over that its predecessor has received the whole output. It may be
// called once [Spool.Run] has returned nil.
func (s *Spool) Confirm(ctx context.Context, open func(context.Context) (staging.Stream, error)) error {
	if err := s.openAndSend(ctx, open); !errors.Is(err, errBatchSent) {
		return err
	}
	return nil
}

func (s *Spool) openAndSend(ctx context.Context, open func(context.Context) (staging.Stream, error)) error {
	openCtx, cancel := timing.WithTimeout(ctx, openTimeout)
	stream, err := open(openCtx)
	cancel()
	if err != nil {
		return fmt.Errorf("open output stream: %w", err)
	}
	defer stream.Close()
	s.setOnline(true)
	defer s.setOnline(false)
	return s.send(ctx, stream)
}

// send runs the output protocol on one stream. It returns nil when the launcher has the whole output.
func (s *Spool) send(ctx context.Context, stream staging.Stream) error {
	request := s.key
	request.Acked = s.ackedBytes()
	resume, err := transport.Exchange[wire.Resume](ctx, stream, wire.StreamOutput, &request)
	if err != nil {
		return err
	}
	if resume.Refused {
		return fmt.Errorf("output of worker %d, attempt %d: %w", s.key.Rank, s.key.Attempt, staging.ErrSuperseded)
	}
	if err := s.ack(resume.Offset); err != nil {
		return err
	}

	limit := int64(math.MaxInt64) // offset at which this stream ends
	if s.o.Pause > 0 {
		limit, _ = s.Size()
		if limit == resume.Offset {
			return errBatchSent
		}
	}

	// From here on there is no timeout, because the user may pause the output for hours. Only the network
	// layer's failure detection ends a dead stream.
	g, ctx := errgroup.WithContext(ctx)
	undo := context.AfterFunc(ctx, func() { stream.Close() })
	defer undo()
	all := make(chan int64, 1) // receives the output's size once the end has been sent

	g.Go(func() error {
		size, err := s.sendBlocks(ctx, stream, resume.Offset, limit)
		if err == nil {
			all <- size
		}
		return err
	})

	g.Go(func() error {
		size := int64(-1)
		for {
			received, err := wire.ReadAs[*wire.Received](stream, 1<<10)
			if err != nil {
				return err
			}
			if err := s.ack(received.Offset); err != nil {
				return err
			}
			if received.Offset == limit {
				return errBatchSent
			}

			// The output is complete only when the launcher acknowledges its full size and the end marker
			// has been sent.
			select {
			case size = <-all:
			default:
			}
			if size < 0 {
				if n, ended := s.Size(); ended && received.Offset == n {
					select {
					case size = <-all:
					case <-ctx.Done():
						return context.Cause(ctx)
					}
				}
			}
			if received.Offset == size {
				s.awaitClose(stream)
				return nil
			}
		}
	})

	return g.Wait()
}

// awaitClose waits up to closeTimeout for the launcher to close the stream. Closing it here first could
// discard the end of the output while it is in flight.
func (s *Spool) awaitClose(stream staging.Stream) {
	t := time.AfterFunc(closeTimeout, func() { stream.Close() })
	defer t.Stop()
	for {
		if _, err := wire.ReadFrame(stream, 1<<10); err != nil {
			return
		}
	}
}

// sendBlocks sends blocks from offset off as data becomes available, until it reaches limit or the end of
// the output. It returns the offset reached.
func (s *Spool) sendBlocks(ctx context.Context, stream staging.Stream, off, limit int64) (int64, error) {
	buf := make([]byte, 4+firstRing)
	for {
		n, end, err := s.next(buf[4:], off)
		if err != nil {
			return 0, err
		}
		n = int(min(int64(n), limit-off))
		if off == limit && !end {
			return off, nil
		}

		if n == 0 && !end {
			select {
			case <-s.data:
				continue
			case <-ctx.Done():
				return 0, context.Cause(ctx)
			}
		}

		binary.BigEndian.PutUint32(buf, uint32(n))
		if _, err := stream.Write(buf[:4+n]); err != nil {
			return 0, err
		}
		off += int64(n)
		if end {
			return off, nil
		}

		if 4+n == len(buf) && n < maxBlock {
			buf = make([]byte, 4+min(2*n, maxBlock)) // use larger blocks for a worker that prints a lot
		}
	}
}

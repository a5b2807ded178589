package executor

import (
	"context"
	"errors"
	"io"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/spool"
)

// holdProbe and maxHoldProbes limit how long another process may hold the empty output pipe of an exited
// worker open. Such a process either could not be killed, or received the pipe without being a descendant
// of the worker.
const (
	holdProbe     = time.Second
	maxHoldProbes = 5 // number of consecutive checks that find the pipe empty before it is closed
)

// An output streams one file descriptor of a worker to the launcher.
type output struct {
	fd    uint8
	pipe  io.ReadCloser
	spool *spool.Spool
	done  chan struct{} // closed when sending the output has ended
}

// streamOutput starts to send the worker's stdout or stderr to the launcher.
func (a *attempt) streamOutput(fd uint8, pipe io.ReadCloser) *output {
	key := a.start.Key
	o := &output{fd: fd, pipe: pipe, done: make(chan struct{})}
	o.spool = spool.New(wire.Output{Job: key.Job, Rank: key.Rank, Attempt: key.Attempt, FD: fd}, pipe,
		spool.Options{Dir: a.x.Dir.Path, Log: a.x.Log, Pause: spool.PauseFor(a.start.Size)})
	a.x.running.Go(func() {
		informed := a.primary().Launcher
		open := func(ctx context.Context) (staging.Stream, error) {
			return a.x.Agent.OpenStream(ctx, a.primary().Launcher, wire.StreamOutput)
		}
		err := o.spool.Run(a.ctx, open)
		close(o.done)
		if err != nil && a.ctx.Err() == nil && !errors.Is(err, staging.ErrSuperseded) {
			a.log.Warn("cannot send worker output to the launcher", "fd", fd, "error", err)
		}

		// The launcher may be killed before it has collected the worker. Its successor waits for the output too.
		size, _ := o.spool.Size()
		for err == nil && size > 0 && backoff.Sleep(a.ctx, spool.ConfirmEvery) {
			if launcher := a.primary().Launcher; launcher != informed && o.spool.Confirm(a.ctx, open) == nil {
				informed = launcher
			}
		}
	})
	return o
}

// drain waits until all output of an exited worker has been read. If another process keeps the
// empty pipe open for maxHoldProbes probes in a row, drain closes the pipe and returns false.
// It keeps waiting while output is not read because the launcher is unreachable.
func (o *output) drain(ctx context.Context, every time.Duration) bool {
	probe := time.NewTicker(every)
	defer probe.Stop()

	held := 0
	for {
		select {
		case <-o.spool.Ended():
			return held < maxHoldProbes
		case <-o.done:
			return held < maxHoldProbes
		case <-ctx.Done():
			return true
		case <-probe.C:
			switch {
			case held == maxHoldProbes: // the pipe is already closed, but its reader may still be waiting for buffer memory
			case !isDrained(o.pipe):
				held = 0
			default:
				held++
				if held == maxHoldProbes {
					o.pipe.Close()
				}
			}
		}
	}
}

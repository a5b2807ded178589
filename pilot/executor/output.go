package executor

import (
	"context"
	"errors"
	"os"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/spool"
)

// How long another process may hold the empty pipe of an ended worker open: one that could
// not be killed, or one that got the pipe and is no descendant of the worker.
const (
	holdProbe    = time.Second
	holdPatience = 5 // probes in a row
)

// An output sends home what a worker prints on one descriptor.
type output struct {
	fd    uint8
	pipe  *os.File
	spool *spool.Spool
	over  chan struct{} // closed when the spool has nothing more to do
}

// output begins to send one of the worker's outputs home.
func (t *attempt) output(fd uint8, pipe *os.File) *output {
	key := t.start.Key
	o := &output{fd: fd, pipe: pipe, over: make(chan struct{})}
	o.spool = spool.New(wire.Output{Job: key.Job, Rank: key.Rank, Attempt: key.Attempt, FD: fd}, pipe,
		spool.Options{Dir: t.x.Dir.Path, Log: t.x.Log, Pause: spool.PauseFor(t.start.Size)})
	t.x.running.Go(func() {
		defer close(o.over)
		err := o.spool.Run(t.ctx, func(ctx context.Context) (staging.Stream, error) {
			return t.x.Agent.OpenStream(ctx, t.start.Primary, wire.StreamOutput)
		})
		if err != nil && t.ctx.Err() == nil && !errors.Is(err, staging.ErrSuperseded) {
			t.log.Warn("output lost", "fd", fd, "error", err)
		}
	})
	return o
}

// rest waits until all that an ended worker had printed was read. If another process holds
// the empty pipe open for holdPatience looks in a row, rest closes the pipe and returns false.
// It waits on while output is not read because home cannot be reached.
func (o *output) rest(ctx context.Context, every time.Duration) bool {
	probe := time.NewTicker(every)
	defer probe.Stop()
	held := 0
	for {
		select {
		case <-o.spool.Ended():
			return held < holdPatience
		case <-o.over:
			return held < holdPatience
		case <-ctx.Done():
			return true
		case <-probe.C:
			switch {
			case held == holdPatience: // closed: what was read may still wait for memory
			case !isDrained(o.pipe):
				held = 0
			default:
				if held++; held == holdPatience {
					o.pipe.Close()
				}
			}
		}
	}
}

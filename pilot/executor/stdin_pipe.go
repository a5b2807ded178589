package executor

import (
	"context"
	"fmt"
	"os"
	"sync"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/staging/feed"
	"github.com/zorilla-grid/zorilla/staging/spool"
)

// receiveStdin connects the standard input to a pipe on the launcher. It waits until the launcher has agreed to send that
// from its beginning.
func receiveStdin(ctx context.Context, w workerSettings, l *launch) (undo func(), err error) {
	if !w.program.PipedStdin {
		return nil, nil
	}
	theirs, ours, err := os.Pipe()
	if err != nil {
		return nil, fmt.Errorf("open standard input: %w", err)
	}
	spool.WidenPipe(ours, feed.PipeSize)
	l.openStdin = func(_ context.Context, spec *process.Spec) error {
		spec.Stdin = theirs
		return nil
	}

	a := l.attempt
	accepted := make(chan struct{})
	receiver := feed.Receiver{
		Open: func(ctx context.Context, offset int64) (feed.Stream, error) {
			request := wire.StdinWanted{Key: a.start.Key, Offset: offset}
			return transport.Send(ctx, a.x.Agent, a.primary().Launcher, wire.StreamStdin, &request)
		},
		Accepted: sync.OnceFunc(func() { close(accepted) }),
		To:       ours,
		Log:      a.log,
	}
	receiving, stop := context.WithCancel(a.ctx)
	a.x.running.Go(func() { receiver.Run(receiving) })

	// The pipe stays open until the worker has exited, also if the pilot is stopping. The program would otherwise take
	// a part of its input for the whole.
	undo = func() {
		stop()
		theirs.Close()
		ours.Close()
	}
	select {
	case <-accepted:
		return undo, nil
	case <-ctx.Done():
		return undo, context.Cause(ctx)
	}
}

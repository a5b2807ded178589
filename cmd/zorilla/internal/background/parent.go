package background

import (
	"context"
	"io"
	"os"
	"os/signal"
	"sync"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/record"
)

// A Parent is the command that has started this process with [Start]. It is safe for concurrent use.
type Parent[Reply any] struct {
	conn   io.Closer
	stream *control.Stream
	gone   <-chan struct{} // closed when the command has disconnected

	mu      sync.Mutex
	replied bool
}

// Connect returns the command that has started this process, or nil if this is not a background process. The caller
// must call [Parent.Finish]. From then on, SIGHUP and SIGPIPE do not end this process.
func Connect[Reply any](ctx context.Context) (*Parent[Reply], error) {
	socket := os.Getenv(socketVariable)
	if socket == "" {
		return nil, nil
	}
	_ = os.Unsetenv(socketVariable) // local workers must not inherit the variable

	// Catch the signals, because child processes would inherit ignored ones.
	signal.Notify(make(chan os.Signal, 1), syscall.SIGPIPE, syscall.SIGHUP)

	conn, err := control.Socket(socket)(ctx)
	if err != nil {
		return nil, err
	}
	connected, stream := control.NewPipeStream(conn, conn)
	return &Parent[Reply]{conn: conn, stream: stream, gone: connected.Done()}, nil
}

// Event sends an event to the command. It drops the event after the reply.
func (p *Parent[Reply]) Event(e record.Event) {
	if !p.hasReplied() {
		p.stream.Event(e)
	}
}

// Ask prompts the command's user. It fails after the reply.
func (p *Parent[Reply]) Ask(ctx context.Context, site, question string, secret bool) (string, error) {
	return p.stream.Ask(ctx, site, question, secret)
}

// WithStop returns a copy of ctx that is canceled when the command asks this process to stop, or when the command
// dies before the reply. The caller must call cancel.
func (p *Parent[Reply]) WithStop(ctx context.Context) (_ context.Context, cancel func()) {
	ctx, stop := context.WithCancel(ctx)
	var wg sync.WaitGroup
	wg.Go(func() {
		select {
		case <-p.stream.Stop():
		case <-p.stream.StopNow():
		case <-ctx.Done():
		case <-p.gone:
			if p.hasReplied() {
				return
			}
		}
		stop()
	})

	return ctx, func() {
		stop()
		wg.Wait()
	}
}

// StopNow returns a channel that is closed when the command asks this process to stop at once.
func (p *Parent[Reply]) StopNow() <-chan struct{} { return p.stream.StopNow() }

// Detach sends the reply, and lets the command return while this process continues. Only the first reply counts.
func (p *Parent[Reply]) Detach(reply Reply) {
	p.send(lastMessage[Reply]{Reply: reply, Detached: true}, nil)
}

// Finish must be called before this process exits. Unless the process has detached, it sends err, or the reply if
// err is nil.
func (p *Parent[Reply]) Finish(reply Reply, err error) {
	defer p.conn.Close()
	p.send(lastMessage[Reply]{Reply: reply}, err)

	// Wait for the command to disconnect. It stops listening when this process exits, so an earlier exit could
	// lose a connection that it has not yet accepted.
	select {
	case <-p.gone:
	case <-time.After(timeout):
	}
}

func (p *Parent[Reply]) send(last lastMessage[Reply], err error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if !p.replied {
		p.replied = true
		p.stream.Finish(last, err)
	}
}

func (p *Parent[Reply]) hasReplied() bool {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.replied
}

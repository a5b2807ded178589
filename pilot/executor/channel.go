package executor

import (
	"context"
	"os"
	"path/filepath"
	"sync"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/access"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// channels counts the open channels. A channel is a two-way byte stream between a worker's program and the
// launcher.
type channels struct {
	mu   sync.Mutex
	open int
}

// add adds n to the count. When the count reaches zero, it removes dir before another channel can use it.
func (c *channels) add(n int, dir string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.open += n
	if c.open == 0 {
		disk.Remove(dir) //nolint:errcheck // it is removed later with the session's directory
	}
}

func (e *Executor) channelDir() string { return filepath.Join(e.Dir.Path, "channels") }

// openChannel returns the worker's end of its channel to the launcher. The channel outlives the
// attempt, so that the last bytes arrive.
func (l *launch) openChannel(ctx context.Context) (*os.File, error) {
	ctx, cancel := context.WithTimeout(ctx, access.ChannelTimeout)
	defer cancel()

	t := l.attempt
	x := l.x
	stream, err := transport.Send(ctx, x.Agent, t.start.Primary, wire.StreamChannel, &t.start.Key)
	if err != nil {
		return nil, err
	}

	ours, theirs, err := l.channelPair()
	if err != nil {
		stream.Reset()
		return nil, err
	}

	x.channels.add(1, x.channelDir())
	x.Agent.Go(func() {
		access.CopyChannel(x.Agent.Context(), ours, stream)
		x.channels.add(-1, x.channelDir())
	})
	return theirs, nil
}

// channelPair returns the two ends of a channel on this host. It creates them in the worker's network namespace, if
// the worker has one.
func (l *launch) channelPair() (access.ChannelConn, *os.File, error) {
	if l.network != nil && l.plan.Network.Namespaces {
		return l.network.SocketPair()
	}
	return access.ChannelPair()
}

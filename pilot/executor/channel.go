package executor

import (
	"context"
	"os"
	"path/filepath"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/channel"
	"github.com/zorilla-grid/zorilla/pilot/scratch"
)

func (x *Executor) channelDir() string { return filepath.Join(x.Dir.Path, "channels") }

// openChannel returns the worker's end of its channel to home. The channel outlives the attempt, so
// that the last bytes arrive.
func (t *attempt) openChannel() (*os.File, error) {
	ctx, cancel := context.WithTimeout(t.starting, channel.Patience)
	defer cancel()
	x := t.x
	stream, err := x.Agent.OpenStream(ctx, t.start.Primary, wire.StreamChannel)
	if err != nil {
		return nil, err
	}
	if err := wire.WriteValue(stream, &t.start.Key); err != nil {
		stream.Reset()
		return nil, err
	}
	ours, theirs, err := channel.Pair()
	if err != nil {
		stream.Reset()
		return nil, err
	}
	x.channels.Add(1)
	x.Agent.Go(func() {
		if channel.Join(t.agent, ours, stream); x.channels.Add(-1) == 0 {
			scratch.Remove(x.channelDir()) //nolint:errcheck // it goes with the session's directory
		}
	})
	return theirs, nil
}

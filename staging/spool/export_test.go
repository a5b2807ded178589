package spool

import (
	"context"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
)

// Done is closed when all output is acknowledged, or the spool is superseded.
func (s *Spool) Done() <-chan struct{} { return s.done }

// ReadOutput reads the request of an output stream, as the caller of [Sink.Accept] does.
func ReadOutput(ctx context.Context, s staging.Stream) (wire.Output, error) {
	out, err := transport.ReadRequest[wire.Output](ctx, s, wire.StreamOutput)
	if err != nil {
		return wire.Output{}, err
	}
	return *out, nil
}

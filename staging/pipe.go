package staging

import (
	"context"
	"errors"
	"io"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// LocalRequest returns a request, without a set, that reads from a source in this process. Lookup is as for [Serve].
func LocalRequest(ctx context.Context, lookup func(wire.JobID) (Source, error)) Request {
	return Request{
		Holders: []wire.NodeID{{1}}, // Open ignores the holder
		Open: func(context.Context, wire.NodeID) (Stream, error) {
			here, there := NewPipe()
			go Serve(ctx, there, lookup) //nolint:errcheck // the reader gets the error
			return here, nil
		},
	}
}

// pipe is one end of a stream within this process.
type pipe struct {
	*io.PipeReader
	*io.PipeWriter
}

// NewPipe returns the two ends of a stream within this process.
func NewPipe() (a, b Stream) {
	ar, bw := io.Pipe()
	br, aw := io.Pipe()
	return pipe{ar, aw}, pipe{br, bw}
}

// Close implements [Stream].
func (p pipe) Close() error { return errors.Join(p.PipeReader.Close(), p.PipeWriter.Close()) }

// CloseWrite implements [Stream].
func (p pipe) CloseWrite() error { return p.PipeWriter.Close() }

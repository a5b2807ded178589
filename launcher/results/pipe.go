package results

import (
	"context"
	"errors"
	"io"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
)

// localRequest returns a request that reads a file set from a source in this process.
func localRequest(ctx context.Context, source staging.Source, set staging.Name) staging.Request {
	return staging.Request{
		Set:     set,
		Holders: []wire.NodeID{{1}}, // Open ignores the holder
		Open: func(context.Context, wire.NodeID) (staging.Stream, error) {
			here, there := newPipe()
			go staging.Serve(ctx, there, func(wire.JobID) (staging.Source, error) { return source, nil }) //nolint:errcheck // the reader gets the error
			return here, nil
		},
	}
}

// pipe is one end of a stream within this process.
type pipe struct {
	*io.PipeReader
	*io.PipeWriter
}

func newPipe() (a, b pipe) {
	ar, bw := io.Pipe()
	br, aw := io.Pipe()
	return pipe{ar, aw}, pipe{br, bw}
}

// Close implements [staging.Stream].
func (p pipe) Close() error { return errors.Join(p.PipeReader.Close(), p.PipeWriter.Close()) }

// CloseWrite implements [staging.Stream].
func (p pipe) CloseWrite() error { return p.PipeWriter.Close() }

package home

import (
	"context"
	"errors"
	"io"
	"os"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// Copy writes a set of this machine into a directory. The umask limits the modes of the copies.
func Copy(ctx context.Context, set *staging.Set, into *os.Root, umask disk.Umask) error {
	var g staging.Gathered
	_, err := g.Fetch(ctx, staging.Request{
		Set: set.Name(), Holders: []wire.NodeID{{1}}, Umask: umask,
		Open: func(context.Context, wire.NodeID) (staging.Stream, error) {
			here, there := newPipe()
			go staging.Serve(ctx, there, func(wire.JobID) (staging.Source, error) { return set, nil }) //nolint:errcheck // the other end knows
			return here, nil
		},
	}, into)
	return err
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

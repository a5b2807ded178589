package results

import (
	"errors"
	"io"
)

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

package daemon

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net/http/httputil"
	"os"

	"github.com/zorilla-grid/zorilla/pilot/host/system"
)

// A command passes a pipe to its session through a Unix socket. The data has HTTP's chunked encoding, which marks its
// end. Without that, the exit of the command would look like the end of the input.

// offerPipe sends a pipe to the first process that connects to a new socket at path. The caller must call stop.
func offerPipe(pipe io.Reader, path string) (stop func(), err error) {
	listener, err := system.ListenUnix(path)
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithCancel(context.Background())

	go func() { // a read from a pipe cannot be interrupted, so stop does not wait for it
		conn, err := listener.Accept()
		if err != nil {
			return
		}
		defer conn.Close()
		defer context.AfterFunc(ctx, func() { conn.Close() })()

		chunks := httputil.NewChunkedWriter(conn)
		_, err = io.Copy(chunks, pipe)
		if err == nil {
			chunks.Close()
		}
	}()

	return func() {
		cancel()
		listener.Close()
		os.Remove(path)
	}, nil
}

// A commandPipe reads the pipe that [offerPipe] sends.
type commandPipe struct {
	io.Closer
	chunks io.Reader
}

func dialPipe(ctx context.Context, path string) (*commandPipe, error) {
	conn, err := system.DialUnix(ctx, path)
	if err != nil {
		return nil, fmt.Errorf("read standard input: %w", err)
	}
	return &commandPipe{Closer: conn, chunks: httputil.NewChunkedReader(conn)}, nil
}

var errPipeLost = errors.New("the command that submitted the job has stopped sending its pipe before the end")

func (p *commandPipe) Read(buf []byte) (int, error) {
	n, err := p.chunks.Read(buf)
	if err != nil && err != io.EOF {
		err = errPipeLost
	}
	return n, err
}

package vm

import (
	"cmp"
	"context"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"strconv"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/access"
	"github.com/zorilla-grid/zorilla/pilot/command"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
)

// inputDrainTimeout is how long a stub waits for the last bytes that a command wrote to its standard input socket.
const inputDrainTimeout = 10 * time.Second

// stubMain runs a command in the VM whose [Machine] listens on socket, and ends as the command does. The other
// arguments are those of [Machine.Command].
func stubMain(socket, memory string, stubArgs []string) (status int, err error) {
	ctx := context.Background()
	signals := command.CatchSignals()
	stub, stubErr := command.ParseStub(stubArgs)
	limit, limitErr := strconv.ParseInt(memory, 10, 64)
	if err := cmp.Or(stubErr, limitErr); err != nil {
		return 0, err
	}
	options := runOptions{Memory: limit}
	if err := options.describeStdin(); err != nil {
		return 0, fmt.Errorf("examine standard input: %w", err)
	}

	conn, err := dialMachine(ctx, socket, request{Op: opRun, ID: os.Getpid(), Run: options})
	if err != nil {
		return 0, err
	}
	drain := func() {}
	started := func() (err error) {
		drain, err = forwardStdin(ctx, socket, options.Stdin)
		return err
	}
	exit, err := stub.Run(conn, command.Client{Signals: signals, Started: started})
	if err != nil {
		return 0, err
	}
	drain()
	return exit.Imitate(), nil
}

// describeStdin sets the kind of standard input to that of this process.
func (o *runOptions) describeStdin() error {
	info, err := os.Stdin.Stat()
	if err != nil {
		return err
	}
	switch {
	case info.Mode().IsRegular():
		path, err := os.Readlink("/proc/self/fd/0")
		o.Stdin = stdinFile
		o.File = []byte(path)
		return err
	case info.Mode()&fs.ModeSocket != 0 && isListening(os.Stdin):
		o.Stdin = stdinListener
	case info.Mode()&(fs.ModeSocket|fs.ModeNamedPipe) != 0:
		o.Stdin = stdinStream
	}
	return nil
}

// dialMachine opens a stream to the agent, through the [Machine] that listens on socket.
func dialMachine(ctx context.Context, socket string, r request) (*net.UnixConn, error) {
	conn, err := system.DialUnix(ctx, socket)
	if err != nil {
		return nil, err
	}
	return conn, wire.WriteValue(conn, r)
}

// forwardStdin starts to connect the standard input of this process to that of the command. The function drain
// waits for the data that the command has written to its standard input.
func forwardStdin(ctx context.Context, socket string, kind stdinKind) (drain func(), err error) {
	dial := func() (*net.UnixConn, error) {
		conn, err := dialMachine(ctx, socket, request{Op: opInput, ID: os.Getpid()})
		if err == nil {
			_, err = readReply(conn)
		}
		return conn, err
	}

	switch kind {
	case stdinListener:
		l, err := net.FileListener(os.Stdin)
		if err != nil {
			return nil, err
		}
		go access.Serve(l, wire.MaxSlots, func(c net.Conn) {
			if to, err := dial(); err == nil {
				access.Join(ctx, c, to)
			}
		})
	case stdinStream:
		to, err := dial()
		if err != nil {
			return nil, err
		}
		go func() {
			_, _ = io.Copy(to, os.Stdin) // an error means that the command no longer reads
			_ = to.CloseWrite()
		}()

		ended := make(chan struct{})
		go func() {
			defer close(ended)
			_, _ = io.Copy(os.Stdin, to) // an error means that the other end no longer reads
		}()
		return func() {
			select {
			case <-ended:
			case <-time.After(inputDrainTimeout):
			}
		}, nil
	}
	return func() {}, nil
}

package access

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"syscall"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A ShellCommand describes the command that a client asks the server to run.
type ShellCommand struct {
	Argv     []string      // empty means the user's shell
	Env      []string      // changes to the server's environment: K=V to set, K to unset, or results of [EnvChanges]
	Dir      string        // absolute; if it does not exist, the server's directory is used
	Terminal *TerminalSize // nil to use pipes instead of a terminal
}

// TerminalSize is the size of a terminal in characters.
type TerminalSize struct{ Rows, Columns uint16 }

// start is a client's first frame. Its fields are byte slices because arguments and paths need not be
// UTF-8.
type start struct {
	Arguments []byte `cbor:"Words"` // an encoded [wire.Arguments]
	Dir       []byte
	Terminal  *TerminalSize
}

// A frame is a message in either direction after the start frame.
type frame struct {
	// Fields that the client sends.
	Stdin  []byte        `cbor:"1,keyasint,omitempty"`
	EOF    bool          `cbor:"2,keyasint,omitempty"`
	Signal int           `cbor:"3,keyasint,omitempty"`
	Resize *TerminalSize `cbor:"4,keyasint,omitempty"`

	// Fields that the server sends.
	Stdout []byte `cbor:"5,keyasint,omitempty"`
	Stderr []byte `cbor:"6,keyasint,omitempty"`
	Taken  bool   `cbor:"7,keyasint,omitempty"` // acknowledges one frame of input
	Exit   *uint8 `cbor:"8,keyasint,omitempty"`
}

const (
	maxData = 32 << 10
	// window is the maximum number of unacknowledged input frames. The server can buffer that many, so it
	// never stops reading, and a signal reaches even a command that does not read its input.
	window = 16
)

// A link sends and receives frames. Its send method is safe for concurrent use.
type link struct {
	conn net.Conn
	mu   sync.Mutex
}

func (l *link) send(f frame) error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return wire.WriteValue(l.conn, &f)
}

func (l *link) receive() (f frame, err error) {
	err = wire.ReadValue(l.conn, 2*maxData, &f)
	return f, err
}

// ErrBroken is returned if the connection ends before the command does.
var ErrBroken = errors.New("the worker exited, or the connection to it was lost")

// A ShellClient controls a command started with [StartShell].
type ShellClient struct{ link }

// StartShell asks the server at the other end of conn to run c. The server kills the command when the
// connection ends.
func StartShell(conn net.Conn, c ShellCommand) (*ShellClient, error) {
	arguments := wire.Arguments{Args: c.Argv, Env: c.Env}
	return &ShellClient{link{conn: conn}}, wire.WriteValue(conn, &start{arguments.Encode(), []byte(c.Dir), c.Terminal})
}

// Signal sends a signal to the command.
func (c *ShellClient) Signal(s syscall.Signal) { c.send(frame{Signal: int(s)}) } //nolint:errcheck // Wait reports a broken connection

// Resize changes the size of the command's terminal.
func (c *ShellClient) Resize(s TerminalSize) { c.send(frame{Resize: &s}) } //nolint:errcheck // Wait reports a broken connection

// Wait copies input and output until the command has ended, and returns its exit status as a shell
// would. A read of stdin may still be waiting then.
func (c *ShellClient) Wait(stdin io.Reader, stdout, stderr io.Writer) (int, error) {
	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	sent := make(chan struct{}, window)
	go c.feed(ctx, stdin, sent)
	for {
		f, err := c.receive()
		switch {
		case err != nil:
			err = ErrBroken
		case f.Exit != nil:
			return int(*f.Exit), nil
		case f.Taken && len(sent) > 0:
			<-sent
		case f.Stdout != nil:
			_, err = stdout.Write(f.Stdout)
		case f.Stderr != nil:
			_, err = stderr.Write(f.Stderr)
		}
		if err != nil {
			return 0, err
		}
	}
}

func (c *ShellClient) feed(ctx context.Context, stdin io.Reader, sent chan<- struct{}) {
	for buf := make([]byte, maxData); ; {
		n, err := stdin.Read(buf)
		select {
		case sent <- struct{}{}:
		case <-ctx.Done():
			return
		}
		if c.send(frame{Stdin: buf[:n], EOF: err != nil}) != nil || err != nil {
			return
		}
	}
}

package command

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"syscall"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// ErrBroken is returned if the connection ends before the command does, or carries an invalid message.
var ErrBroken = errors.New("the worker exited, or the connection to it was lost")

// A Client is the local end of a command. Only Stdout and Stderr are required.
type Client struct {
	Stdin          io.Reader // nil if the command gets its input in another way
	Stdout, Stderr io.Writer
	Signals        <-chan os.Signal    // signals to send to the command
	Sizes          <-chan TerminalSize // new sizes of the command's terminal
	// Started is called once, when the command has started. An error ends Run.
	Started func() error
}

// Run asks the server at the other end of conn to run a command, and copies its streams until it has ended. The
// caller must then close conn. A read of Stdin may still be waiting.
func (c Client) Run(conn io.ReadWriter, r Request) (Exit, error) {
	if err := writeRequest(conn, r); err != nil {
		return Exit{}, fmt.Errorf("send the command: %w", err)
	}

	ctx, cancel := context.WithCancel(context.Background())
	defer cancel()
	server := &sender{w: conn}
	unacknowledged := make(chan struct{}, window)
	go c.sendEvents(ctx, server)
	if c.Stdin != nil {
		go c.sendInput(ctx, server, unacknowledged)
	}

	for started := c.Started; ; {
		f, err := readFrame(conn)
		switch {
		case err != nil:
			err = ErrBroken
		case f.Exit != nil:
			return *f.Exit, nil
		case f.Started && started != nil:
			err = started()
			started = nil
		case f.Taken && len(unacknowledged) > 0:
			<-unacknowledged
		case f.Stdout != nil:
			_, err = c.Stdout.Write(f.Stdout)
		case f.Stderr != nil:
			_, err = c.Stderr.Write(f.Stderr)
		}
		if err != nil {
			return Exit{}, err
		}
	}
}

// sendEvents sends the signals and the sizes of the terminal, until ctx ends.
func (c Client) sendEvents(ctx context.Context, server *sender) {
	for {
		var f frame
		select {
		case s := <-c.Signals:
			f.Signal = uint8(s.(syscall.Signal))
		case size := <-c.Sizes:
			f.Resize = &size
		case <-ctx.Done():
			return
		}
		_ = server.send(f) // Run reports a broken connection
	}
}

// sendInput sends the standard input. It adds an element to unacknowledged before each frame.
func (c Client) sendInput(ctx context.Context, server *sender, unacknowledged chan<- struct{}) {
	for buf := make([]byte, maxData); ; {
		n, err := c.Stdin.Read(buf)
		select {
		case unacknowledged <- struct{}{}:
		case <-ctx.Done():
			return
		}
		if server.send(frame{Stdin: buf[:n], EOF: err != nil}) != nil || err != nil {
			return
		}
	}
}

// Relay copies the frames of a server to a client until the command has ended, and returns its exit. It continues
// if the client has gone, so the caller learns when the server has stopped the command.
func Relay(client io.Writer, server io.Reader) (Exit, error) {
	for {
		f, err := readFrame(server)
		if err != nil {
			return Exit{}, ErrBroken
		}

		_ = wire.WriteValue(client, &f) // the client may have been killed
		if f.Exit != nil {
			return *f.Exit, nil
		}
	}
}

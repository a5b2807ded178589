package command

import (
	"context"
	"fmt"
	"io"
	"net"
	"slices"
	"syscall"
	"time"
)

const (
	// ErrorPrefix begins the message about a command that could not be started.
	ErrorPrefix = "zorilla-pilot: "
	// ExitNotStarted is the exit status of such a command.
	ExitNotStarted = 127

	// clientTimeout is how long a server waits for the request, and for the client to disconnect after the exit. An
	// emulated virtual machine can be very slow.
	clientTimeout = 5 * time.Minute
)

// A Starter starts the process of a request. Data that is written to stdout and stderr reaches the client.
type Starter func(r Request, stdout, stderr io.Writer) (*Process, error)

// A Process is a command that a [Starter] has started.
type Process struct {
	Stdin  io.WriteCloser     // receives the client's input; nil discards it
	Resize func(TerminalSize) // nil if there is no terminal
	Signal func(syscall.Signal)
	// Wait waits until the command has ended and its output has been written. If ctx ends, the client has
	// disconnected, and Wait must stop the command. An error means that the exit is unknown.
	Wait func(ctx context.Context) (Exit, error)
}

// Serve runs the command that the client at conn requests, and returns when the command has ended and the client has
// disconnected. It calls start and [Process.Wait] on the calling goroutine. The caller must close conn.
//
// If start fails, the client gets the error on its standard error, and the status [ExitNotStarted].
func Serve(conn net.Conn, start Starter) error {
	_ = conn.SetReadDeadline(time.Now().Add(clientTimeout)) // fails only if the read fails too
	r, err := readRequest(conn)
	if err != nil {
		return fmt.Errorf("read the command: %w", err)
	}
	_ = conn.SetReadDeadline(time.Time{})

	// After an error of a write, receive fails too.
	client := &sender{w: conn}
	stderr := output{client: client, stderr: true}
	p, err := start(r, output{client: client}, stderr)
	if err == nil {
		_ = client.send(frame{Started: true})
	} else {
		fmt.Fprintln(stderr, ErrorPrefix+err.Error())
		p = &Process{
			Signal: func(syscall.Signal) {},
			Wait:   func(context.Context) (Exit, error) { return Exit{Code: ExitNotStarted}, nil },
		}
	}

	connected, disconnect := context.WithCancel(context.Background())
	go func() {
		defer disconnect()
		p.receive(conn, client)
	}()
	exit, err := p.Wait(connected)
	if err != nil {
		return err
	}
	exit.Discarded = exit.Discarded[:min(len(exit.Discarded), maxData)]
	_ = client.send(frame{Exit: &exit})

	// Closing with unread input would reset the connection, and could lose the last frames.
	select {
	case <-connected.Done():
	case <-time.After(clientTimeout):
	}
	return nil
}

// receive applies the client's input, signals and sizes to p, until the client disconnects or breaks the protocol.
func (p *Process) receive(conn io.Reader, client *sender) {
	input := make(chan frame, window)
	defer close(input)
	go p.writeInput(input, client)

	for {
		switch f, err := readFrame(conn); {
		case err != nil:
			return
		case f.Signal != 0:
			p.Signal(syscall.Signal(f.Signal))
		case f.Resize != nil && p.Resize != nil:
			p.Resize(*f.Resize)
		case f.Resize != nil || p.Stdin == nil: // the process has no terminal or input for this frame
		case len(input) == window: // the client sent more unacknowledged frames than allowed
			return
		default:
			input <- f
		}
	}
}

// writeInput writes frames of input to the command. It acknowledges only those that the command has accepted, so a
// client stops reading when the command has closed its input.
func (p *Process) writeInput(input <-chan frame, client *sender) {
	for f := range input {
		_, err := p.Stdin.Write(f.Stdin)
		if f.EOF {
			p.Stdin.Close()
		} else if err == nil {
			_ = client.send(frame{Taken: true}) // receive notices a broken connection
		}
	}
}

// output sends a command's output as frames.
type output struct {
	client *sender
	stderr bool
}

func (o output) Write(p []byte) (n int, err error) {
	for part := range slices.Chunk(p, maxData) {
		f := frame{Stdout: part}
		if o.stderr {
			f = frame{Stderr: part}
		}
		if err := o.client.send(f); err != nil {
			return n, err
		}
		n += len(part)
	}
	return n, nil
}

package vm

import (
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"sync"
	"sync/atomic"
	"syscall"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// A guestCommand is a command that runs in the guest.
type guestCommand struct {
	id   int
	slot int
	pid  atomic.Int64 // 0 unless the command is running

	// At most one of the following fields is set, before the command starts.
	stream net.Conn // the other end of the standard input
	socket string   // the path of the listening socket that is the standard input

	connected atomic.Bool // connectInput closes the stream, after it has sent the command's last bytes
}

// An eventWriter sends events from several goroutines.
type eventWriter struct {
	mu sync.Mutex
	w  io.Writer
}

func (e *eventWriter) send(ev event) error {
	e.mu.Lock()
	defer e.mu.Unlock()
	return wire.WriteValue(e.w, ev)
}

// An outputWriter sends the data that is written to it as events.
type outputWriter struct {
	events *eventWriter
	stderr bool
}

func (o outputWriter) Write(p []byte) (n int, err error) {
	for n < len(p) && err == nil {
		part := p[n:min(n+blockSize, len(p))]
		if o.stderr {
			err = o.events.send(event{Stderr: part})
		} else {
			err = o.events.send(event{Stdout: part})
		}
		n += len(part)
	}
	return n, err
}

// run runs a command until it exits or the host closes the stream. It returns after all processes of the command
// have ended.
func (a *guestAgent) run(ctx context.Context, s io.ReadWriter, r *request) error {
	events := &eventWriter{w: s}
	c := a.addCommand(r.ID)
	defer a.removeCommand(c)
	p, err := a.start(ctx, c, s, r.Command, events)
	if err != nil {
		fmt.Fprintln(outputWriter{events, true}, messagePrefix, err)
		if errors.Is(err, fs.ErrNotExist) { // the exit statuses are those of a shell
			return events.send(event{Exited: true, Code: 127})
		}
		return events.send(event{Exited: true, Code: 126})
	}
	c.pid.Store(int64(p.PID()))
	_ = events.send(event{Started: true}) // after an error, deliverSignals fails too
	go deliverSignals(s, p)
	exit := p.Exit()
	c.pid.Store(0)
	_ = p.WorkDir.Remove() // the supervisor's directory for the command is unused
	if exit.Err != nil {
		return exit.Err
	}
	return events.send(event{Exited: true, Code: exit.Code, Signal: int(exit.Signal), Usage: Usage{exit.Memory, exit.OverMemory, exit.CPU}})
}

// deliverSignals sends the stub's signals to the process group of p. When the stream ends, it kills p and returns.
func deliverSignals(s io.Reader, p *process.Process) {
	defer p.Kill(0)
	for {
		var ev event
		if wire.ReadValue(s, 0, &ev) != nil {
			return
		}
		signalGroup(p.PID(), syscall.Signal(ev.Signal))
	}
}

// addCommand registers a command, and gives it the lowest free slot. Successive tasks thus use the same guard.
func (a *guestAgent) addCommand(id int) *guestCommand {
	a.mu.Lock()
	defer a.mu.Unlock()
	c := &guestCommand{id: id}
	for a.commands[c.slot] != nil {
		c.slot++
	}
	a.commands[c.slot] = c
	return c
}

func (a *guestAgent) removeCommand(c *guestCommand) {
	if c.stream != nil && c.connected.CompareAndSwap(false, true) {
		c.stream.Close()
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.commands, c.slot)
}

// running returns the command with an ID, or nil if that command is not running.
func (a *guestAgent) running(id int) *guestCommand {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, c := range a.commands {
		if c.id == id && c.pid.Load() != 0 {
			return c
		}
	}
	return nil
}

// processes returns the processes of a command, or none if the command is not running.
func (a *guestAgent) processes(id int) []int {
	if c := a.running(id); c != nil {
		return process.Family(int(c.pid.Load()))
	}
	return nil
}

// start reads the arguments of a command from s, and starts it.
func (a *guestAgent) start(ctx context.Context, c *guestCommand, s io.Reader, details *command, events *eventWriter) (*process.Process, error) {
	encoded := make([]byte, details.Size)
	if _, err := io.ReadFull(s, encoded); err != nil {
		return nil, err
	}
	arguments, err := wire.DecodeArguments(encoded)
	if err != nil {
		return nil, err
	}
	spec := process.Spec{
		Slot:       c.slot,
		ID:         strconv.Itoa(c.id),
		Argv:       arguments.Args,
		Env:        arguments.Env,
		OutsideDir: filepath.Join(a.root, string(details.Dir)),
		Umask:      disk.Umask(details.Umask),
		Memory:     details.Memory,
		Stdout:     outputWriter{events, false},
		Stderr:     outputWriter{events, true},
	}
	if err := os.MkdirAll(spec.OutsideDir, 0o700); err != nil { // the directory of a shell's server is not mirrored
		return nil, err
	}
	spec.Stdin, err = a.openStdin(c, details)
	if err != nil {
		return nil, fmt.Errorf("open standard input: %w", err)
	}
	defer spec.Stdin.Close()
	return a.supervisor.Start(ctx, spec)
}

// openStdin returns a standard input of the same kind as the stub's.
func (a *guestAgent) openStdin(c *guestCommand, details *command) (stdin *os.File, err error) {
	switch details.Stdin {
	case stdinFile:
		return os.Open(filepath.Join(a.root, string(details.File)))
	case stdinStream:
		c.stream, stdin, err = socketPair()
		return stdin, err
	case stdinListener:
		c.socket = filepath.Join(a.root, guestDir, "input-"+strconv.Itoa(c.slot))
		l, err := listenUnix(c.socket)
		if err != nil {
			return nil, err
		}
		defer l.Close()
		return l.File()
	}
	return os.Open(os.DevNull)
}

// listenUnix listens on a Unix socket, and creates its directory if necessary.
func listenUnix(path string) (*net.UnixListener, error) {
	if err := os.MkdirAll(filepath.Dir(path), 0o700); err != nil {
		return nil, err
	}
	return agent.ListenUnix(path)
}

// connectInput connects a stream to the standard input of a command.
func (a *guestAgent) connectInput(ctx context.Context, s net.Conn, id int) error {
	c := a.running(id)
	if c == nil {
		return answer(s, reply{}, errors.New("the command has ended"))
	}
	if c.stream == nil {
		to, err := agent.DialUnix(ctx, c.socket)
		return join(ctx, s, to, err)
	}
	c.connected.Store(true)
	return join(ctx, s, c.stream, nil)
}

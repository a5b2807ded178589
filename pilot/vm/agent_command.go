package vm

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"sync/atomic"
	"syscall"

	"github.com/zorilla-grid/zorilla/pilot/command"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
	"github.com/zorilla-grid/zorilla/pilot/process"
)

// A agentCommand is a command that runs in the VM.
type agentCommand struct {
	id   int
	slot int
	pid  atomic.Int64 // 0 unless the command is running

	// At most one of the following fields is set, before the command starts.
	stream net.Conn // the other end of the standard input
	socket string   // the path of the listening socket that is the standard input

	connected atomic.Bool // connectInput closes the stream, after it has sent the command's last bytes
}

// run serves a stub. It returns after all processes of the command have ended.
func (a *agentServer) run(ctx context.Context, s net.Conn, r *request) error {
	c := a.addCommand(r.ID)
	defer a.removeCommand(c)
	return command.Serve(s, func(wanted command.Request, stdout, stderr io.Writer) (*command.Process, error) {
		stdin, err := a.openStdin(c, r.Run)
		if err != nil {
			return nil, fmt.Errorf("open standard input: %w", err)
		}
		defer stdin.Close()

		return a.start(ctx, c, wanted.FindDiscarded, process.Spec{
			Slot:       c.slot,
			ID:         strconv.Itoa(c.id),
			Argv:       wanted.Argv,
			Env:        wanted.Env,
			OutsideDir: filepath.Join(a.root, wanted.Dir),
			Umask:      wanted.Umask,
			Memory:     r.Run.Memory,
			Stdin:      stdin,
			Stdout:     stdout,
			Stderr:     stderr,
		})
	})
}

// start starts the process of c.
func (a *agentServer) start(ctx context.Context, c *agentCommand, findDiscarded bool, spec process.Spec) (*command.Process, error) {
	if err := os.MkdirAll(spec.OutsideDir, 0o700); err != nil { // the directory of a shell's server is not mirrored
		return nil, err
	}
	if findDiscarded {
		a.disk.begin()
	}
	p, err := a.supervisor.Start(ctx, spec)
	if err != nil {
		return nil, err
	}
	c.pid.Store(int64(p.PID()))

	wait := func(connected context.Context) (command.Exit, error) {
		defer context.AfterFunc(connected, func() { p.Kill(0) })()
		e := p.Exit()
		c.pid.Store(0)
		_ = p.WorkDir.Remove() // the supervisor's directory for the command is unused

		exit := command.Exit{
			Code:   uint8(max(e.Code, 0)),
			Signal: uint8(e.Signal),
			Usage:  command.Usage{Memory: e.Memory, OverMemory: e.OverMemory, CPU: e.CPU},
		}
		if findDiscarded && connected.Err() == nil {
			exit.Discarded = a.disk.report()
		}
		return exit, e.Err
	}
	return &command.Process{Signal: func(s syscall.Signal) { signalGroup(p.PID(), s) }, Wait: wait}, nil
}

// addCommand registers a command, and gives it the lowest free slot. Successive tasks thus use the same guard.
func (a *agentServer) addCommand(id int) *agentCommand {
	a.mu.Lock()
	defer a.mu.Unlock()
	c := &agentCommand{id: id}
	for a.commands[c.slot] != nil {
		c.slot++
	}
	a.commands[c.slot] = c
	return c
}

func (a *agentServer) removeCommand(c *agentCommand) {
	if c.stream != nil && c.connected.CompareAndSwap(false, true) {
		c.stream.Close()
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	delete(a.commands, c.slot)
}

// find returns the command with an ID, or nil if its stub has disconnected.
func (a *agentServer) find(id int) *agentCommand {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, c := range a.commands {
		if c.id == id {
			return c
		}
	}
	return nil
}

// processes returns the processes of a command, or none if the command is not running.
func (a *agentServer) processes(id int) []int {
	if c := a.find(id); c != nil {
		if pid := c.pid.Load(); pid != 0 {
			return process.Family(int(pid))
		}
	}
	return nil
}

// openStdin returns a standard input of the same kind as the stub's.
func (a *agentServer) openStdin(c *agentCommand, options runOptions) (stdin *os.File, err error) {
	switch options.Stdin {
	case stdinFile:
		return os.Open(filepath.Join(a.root, string(options.File)))
	case stdinStream:
		c.stream, stdin, err = socketPair()
		return stdin, err
	case stdinListener:
		c.socket = filepath.Join(a.root, agentDir, "input-"+strconv.Itoa(c.slot))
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
	return system.ListenUnix(path)
}

// connectInput connects a stream to the standard input of a command.
func (a *agentServer) connectInput(ctx context.Context, s net.Conn, id int) error {
	c := a.find(id)
	if c == nil {
		return answer(s, reply{}, errors.New("the command has ended"))
	}
	if c.stream == nil {
		to, err := system.DialUnix(ctx, c.socket)
		return join(ctx, s, to, err)
	}
	c.connected.Store(true)
	return join(ctx, s, c.stream, nil)
}

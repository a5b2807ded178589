package vm

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/overlay/transport/mux"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/access"
	"github.com/zorilla-grid/zorilla/pilot/command"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
)

const (
	pingInterval    = 10 * time.Second
	followInterval  = time.Second // the shortest pause between two transfers from a running command
	maxAgentStreams = 256         // connections from a VM to the host's services
)

var (
	// ErrStopped is wrapped by the errors of a machine that has powered off, crashed or been killed.
	ErrStopped = errors.New("the virtual machine has stopped")
	// ErrPoweredOff is wrapped by the errors of a machine that the VM itself has stopped. It wraps ErrStopped.
	ErrPoweredOff = fmt.Errorf("%w: it powered off or rebooted", ErrStopped)
	// ErrUnresponsive is wrapped by the errors of a machine whose agent no longer replies.
	ErrUnresponsive = errors.New("the virtual machine does not respond")
)

var platformTag = lazyregexp.New(`^[a-z0-9_]{1,64}$`)

// A Machine is the host's connection to a running VM. It is safe for concurrent use.
type Machine struct {
	// Env is the environment of a login shell of root in the VM.
	Env []string
	// Platform is the VM's platform tag; see [install.Platform].
	Platform string

	ctx     context.Context // ends when the machine has failed or is closed; its cause is the reason
	stop    context.CancelCauseFunc
	running sync.WaitGroup
	mux     *mux.Mux
	stub    []string // the command line of a stub, without the command
	ports   *portForwarder

	transfer sync.Mutex // held during a transfer; guards trees
	trees    map[string]*tree

	mu       sync.Mutex
	commands map[int]*hostCommand // by the process ID of the stub
	services map[string]Service   // by their address in the VM
}

// A hostCommand is the host's record of a command in the VM.
type hostCommand struct {
	done  chan struct{} // closed when the command has ended
	usage command.Usage // valid once done is closed
}

// A Service returns the connection to which a connection from the VM is forwarded.
type Service = func(context.Context) (net.Conn, error)

func newMachine() *Machine {
	m := &Machine{
		trees:    make(map[string]*tree),
		commands: make(map[int]*hostCommand),
		services: make(map[string]Service),
	}
	m.ctx, m.stop = context.WithCancelCause(context.Background())
	return m
}

// connect waits for the agent's first message on conn, and then serves stubs on a socket. Program is the
// path of the pilot's binary.
func (m *Machine) connect(conn net.Conn, socket, program string) error {
	context.AfterFunc(m.ctx, func() { conn.Close() })

	var first hello
	if err := wire.ReadValue(conn, 0, &first); err != nil {
		return m.explain(err)
	}
	login, err := wire.DecodeArguments(first.Env)
	if err != nil {
		return fmt.Errorf("read the VM's environment: %w", err)
	}
	m.Env = login.Env

	if !platformTag.MatchString(first.Platform) { // the tag becomes part of a path on the host
		return fmt.Errorf("%w: the VM's platform %.64q", wire.ErrInvalid, first.Platform)
	}
	m.Platform = first.Platform
	m.stub = []string{program, Subcommand, roleStub, socket}

	stubs, err := system.ListenUnix(socket)
	if err != nil {
		return err
	}
	context.AfterFunc(m.ctx, func() { stubs.Close() })

	m.mux, err = mux.New(conn, true, mux.SmallWindow)
	if err != nil {
		return err
	}

	m.running.Go(func() { access.Serve(stubs, wire.MaxSlots, m.serveStub) })
	m.running.Go(m.serveAgent)
	m.running.Go(m.watch)
	return nil
}

// Stop stops the machine without waiting. Its methods then return cause.
func (m *Machine) Stop(cause error) { m.stop(cause) }

// Err returns the reason why the machine has stopped, or nil while it runs.
func (m *Machine) Err() error { return context.Cause(m.ctx) }

// Close stops the machine, and waits until QEMU has exited.
func (m *Machine) Close() {
	m.stop(ErrStopped)
	if m.mux != nil {
		m.mux.Close()
	}
	m.running.Wait()
}

// exitDelay is how long the end of the connection may precede the exit of QEMU.
const exitDelay = 2 * time.Second

// explain returns the reason why the machine has stopped if that may have caused err. Otherwise it returns err.
func (m *Machine) explain(err error) error {
	_, reported := errors.AsType[remoteError](err)
	if err == nil || reported {
		return err
	}
	if m.mux == nil || m.mux.Session.IsClosed() {
		backoff.Sleep(m.ctx, exitDelay)
	}
	if m.ctx.Err() != nil {
		return context.Cause(m.ctx)
	}
	return err
}

// watch stops a machine whose agent has not replied for replyTimeout, or has closed the connection.
func (m *Machine) watch() {
	lastReply := time.Now()
	for backoff.Sleep(m.ctx, pingInterval) {
		_, err := m.mux.Ping()
		if err == nil {
			lastReply = time.Now()
		} else if time.Since(lastReply) > replyTimeout || m.mux.Session.IsClosed() {
			m.stop(m.explain(ErrUnresponsive))
		}
	}
}

// open opens a stream and sends a request.
func (m *Machine) open(r request) (halfCloser, error) {
	s, err := m.mux.OpenStream()
	if err != nil {
		return halfCloser{}, err
	}
	if err := wire.WriteValue(s, r); err != nil {
		s.Reset()
		return halfCloser{}, err
	}
	return halfCloser{s}, nil
}

// exchange sends a request, and calls use with its stream. It aborts the stream if ctx ends or if the VM stalls.
func (m *Machine) exchange(ctx context.Context, r request, use func(net.Conn) error) error {
	s, err := m.open(r)
	if err != nil {
		return m.explain(err)
	}
	defer s.Close()
	defer context.AfterFunc(ctx, s.Reset)()
	if err := use(timedConn{s}); err != nil {
		s.Reset()
		return m.explain(err)
	}
	return nil
}

// call sends a request and returns the reply.
func (m *Machine) call(ctx context.Context, r request) (got reply, err error) {
	err = m.exchange(ctx, r, func(s net.Conn) error {
		got, err = readReply(s)
		return err
	})
	return got, err
}

// Command returns the command line of a stub whose program runs in the VM; see [command.Stub]. The program also
// gets the stub's standard input. If the stub is killed, all processes of the command are killed. Memory is their
// limit in bytes, or 0.
func (m *Machine) Command(stub command.Stub, memory int64) []string {
	return slices.Concat(m.stub, []string{strconv.FormatInt(memory, 10)}, stub.Args())
}

// serveStub connects a stub to the agent.
func (m *Machine) serveStub(stub net.Conn) {
	var r request
	if wire.ReadValue(timedConn{stub}, 0, &r) != nil || stub.SetDeadline(time.Time{}) != nil {
		return
	}
	if r.Op != opRun {
		if s, err := m.open(r); err == nil {
			access.Join(m.ctx, stub, s)
		}
		return
	}

	c := &hostCommand{done: make(chan struct{})}
	m.mu.Lock()
	m.commands[r.ID] = c
	m.mu.Unlock()
	s, err := m.open(r)
	if err != nil {
		close(c.done)
		return
	}

	var sending sync.WaitGroup
	defer sending.Wait()
	sending.Go(func() {
		_, _ = io.Copy(s, stub) // however the stub ends, the agent must kill the command
		s.Close()
	})
	exit, err := command.Relay(stub, s)
	c.usage = exit.Usage
	close(c.done)
	if err != nil {
		stub.Close()
	}
}

// Wait waits until the processes of a command have ended in the VM. Stub is the process ID of the command's
// stub, which must have exited.
func (m *Machine) Wait(ctx context.Context, stub int) (command.Usage, error) {
	m.mu.Lock()
	c := m.commands[stub]
	delete(m.commands, stub)
	m.mu.Unlock()
	if c == nil {
		return command.Usage{}, nil
	}
	select {
	case <-c.done:
		return c.usage, nil
	case <-ctx.Done():
		return command.Usage{}, context.Cause(ctx)
	case <-time.After(replyTimeout):
		m.stop(ErrUnresponsive)
		return command.Usage{}, ErrUnresponsive
	}
}

// FindProgram returns the path of a program in the VM, as [runtimes.FindProgram] does on the host. It returns ""
// if no directory of the search path has the program.
func (m *Machine) FindProgram(ctx context.Context, name, search string) (string, error) {
	got, err := m.call(ctx, request{Op: opFind, Path: name, Target: search})
	return got.Path, err
}

// Push copies a directory or file of the host to the same path in the VM. Later calls for the same path send
// only the changes since the last transfer.
func (m *Machine) Push(ctx context.Context, path string) error {
	err := m.transferFiles(ctx, path, request{Op: opPush}, func(t *tree, s net.Conn) error { return t.sendAll(ctx, s) })
	if err != nil {
		return fmt.Errorf("copy files into the virtual machine: %w", err)
	}
	return nil
}

// Pull applies the VM's changes to a directory that was pushed.
func (m *Machine) Pull(ctx context.Context, dir string) error {
	err := m.transferFiles(ctx, dir, request{Op: opPull}, func(t *tree, s net.Conn) error { return t.receive(ctx, s, false) })
	if err != nil {
		return fmt.Errorf("copy files from the virtual machine: %w", err)
	}
	return nil
}

// Follow applies the VM's changes to the live files and the complete checkpoints in dir, until ctx ends. Stub is
// the process ID of the stub whose command writes them. Follow repeats a transfer that fails, because the command
// may change a file during the transfer.
func (m *Machine) Follow(ctx context.Context, dir string, stub int, live, checkpoint []string) {
	r := request{ID: stub, Live: live, Checkpoint: checkpoint}
	fetch := func(op operation) {
		r.Op = op
		// Use the machine's context: after an aborted transfer, the two ends could disagree about its effect.
		_ = m.transferFiles(m.ctx, dir, r, func(t *tree, s net.Conn) error { return t.receive(m.ctx, s, true) })
	}
	for pause := followInterval; backoff.Sleep(ctx, pause); {
		if len(checkpoint) > 0 {
			fetch(opSave)
		}
		began := time.Now()
		if len(live) > 0 {
			fetch(opLive)
		}
		pause = max(followInterval, 4*time.Since(began)) // large live files must not occupy the VM
	}
}

func (m *Machine) transferFiles(ctx context.Context, path string, r request, use func(*tree, net.Conn) error) error {
	m.transfer.Lock()
	defer m.transfer.Unlock()
	t := m.trees[path]
	if t == nil {
		info, err := os.Stat(path)
		if err != nil {
			return err
		}
		t = newTree(path, "")
		if !info.IsDir() {
			t = newTree(filepath.Split(path))
		}
		m.trees[path] = t
	}
	r.Path = t.dir
	r.Target = t.only
	return m.exchange(ctx, r, func(s net.Conn) error { return use(t, s) })
}

// Clear makes dir an empty directory in the VM.
func (m *Machine) Clear(ctx context.Context, dir string) error {
	_, err := m.call(ctx, request{Op: opClear, Path: dir})
	return err
}

// Bind makes the VM's file or directory source also appear at target.
func (m *Machine) Bind(ctx context.Context, source, target string) error {
	_, err := m.call(ctx, request{Op: opBind, Path: source, Target: target})
	return err
}

// Protect makes a file or directory read-only in the VM. It cannot be pushed afterwards.
func (m *Machine) Protect(ctx context.Context, path string) error {
	_, err := m.call(ctx, request{Op: opProtect, Path: path})
	return err
}

// Dial connects to a TCP port of the VM's localhost.
func (m *Machine) Dial(ctx context.Context, port uint16) (net.Conn, error) {
	s, err := m.open(request{Op: opDial, Path: "localhost:" + strconv.Itoa(int(port))})
	if err != nil {
		return nil, err
	}
	ctx, cancel := context.WithTimeout(ctx, access.RequestTimeout)
	defer cancel()
	defer context.AfterFunc(ctx, s.Reset)()
	if _, err := readReply(s); err != nil {
		s.Reset()
		return nil, err
	}
	return s, nil
}

// Serve forwards the VM's connections to an address to s. The address is HOST:PORT, or the absolute path of a
// Unix socket.
func (m *Machine) Serve(ctx context.Context, address string, s Service) error {
	m.mu.Lock()
	m.services[address] = s
	m.mu.Unlock()
	if _, err := m.call(ctx, request{Op: opListen, Path: address}); err != nil {
		return fmt.Errorf("listen in the virtual machine: %w", err)
	}
	return nil
}

// serveAgent serves the streams that the VM opens. They can reach only the services of [Machine.Serve].
func (m *Machine) serveAgent() {
	semaphore := make(chan struct{}, maxAgentStreams)
	for {
		s, err := m.mux.AcceptStream()
		if err != nil {
			return
		}
		select {
		case semaphore <- struct{}{}:
		case <-m.ctx.Done():
			return
		}
		m.running.Go(func() {
			defer func() { <-semaphore }()
			if m.connectService(halfCloser{s}) != nil {
				s.Reset()
			}
		})
	}
}

func (m *Machine) connectService(s halfCloser) error {
	var r request
	if err := wire.ReadValue(timedConn{s}, 2*wire.MaxPath, &r); err != nil {
		return err
	}
	m.mu.Lock()
	service := m.services[r.Path]
	m.mu.Unlock()
	if service == nil {
		return fmt.Errorf("%w: no service at %.64q", wire.ErrInvalid, r.Path)
	}
	if err := s.SetDeadline(time.Time{}); err != nil {
		return err
	}
	to, err := service(m.ctx)
	return join(m.ctx, s, to, err)
}

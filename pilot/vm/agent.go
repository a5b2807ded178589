package vm

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/overlay/transport/mux"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/access"
	"github.com/zorilla-grid/zorilla/pilot/command"
	"github.com/zorilla-grid/zorilla/pilot/executor/install"
	"github.com/zorilla-grid/zorilla/pilot/executor/runtimes"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/staging/disk"
	"github.com/zorilla-grid/zorilla/staging/glob"
)

// Subcommand is the first argument with which the pilot's binary must call [Main].
const Subcommand = "vm"

// The arguments that follow Subcommand.
const (
	roleAgent      = "agent"
	roleStub       = "run"
	optionShielded = "--shielded"
)

// Main is the main function of the agent in a VM, and of a stub on the host. Args are the arguments after
// [Subcommand]. It returns the exit status.
func Main(args []string) (status int) {
	var err error
	switch {
	case len(args) > 0 && args[0] == roleAgent:
		err = agentMain(len(args) > 1 && args[1] == optionShielded)
	case len(args) >= 3 && args[0] == roleStub:
		status, err = stubMain(args[1], args[2], args[3:])
	default:
		err = fmt.Errorf("invalid arguments %q", args)
	}
	if err != nil {
		fmt.Fprintln(os.Stderr, command.ErrorPrefix+"virtual machine:", err)
		return 255
	}
	return status
}

const (
	// portName is the name of the serial port between the host and the agent.
	portName = "org.zorilla.agent"
	// portTimeout is how long the agent waits for the kernel to create the port's device.
	portTimeout = 30 * time.Second
	// agentDir holds the agent's own files in the VM.
	agentDir = "/run/zorilla"
	// Program is the path of the pilot's binary in the VM.
	Program = agentDir + "/seed/zorilla-pilot"
	// maxCommands limits the commands that run in a VM at one time: the job's program, and the shells.
	maxCommands = 32
)

func agentMain(shielded bool) error {
	// The boot script starts the agent with these signals ignored. Commands would inherit that, but not a handler.
	signal.Notify(make(chan os.Signal, 1), os.Interrupt, syscall.SIGQUIT, syscall.SIGHUP, syscall.SIGPIPE)
	ctx, cancel := context.WithTimeout(context.Background(), portTimeout)
	defer cancel()
	port, err := openPort(ctx)
	if err != nil {
		return err
	}
	supervisor, err := process.Open(process.Config{
		Root:     agentDir + "/commands",
		Slots:    maxCommands,
		Guard:    []string{Program, "guard"},
		Shielded: shielded,
	})
	if err != nil {
		return err
	}
	return serveHost(context.Background(), port, "/", supervisor)
}

// openPort opens the serial port to the host. It does not rely on udev.
func openPort(ctx context.Context) (*os.File, error) {
	for backoff.Sleep(ctx, 50*time.Millisecond) {
		files, _ := filepath.Glob("/sys/class/virtio-ports/*/name") // the pattern is valid
		for _, file := range files {
			name, err := os.ReadFile(file)
			if err == nil && strings.TrimSpace(string(name)) == portName {
				return os.OpenFile("/dev/"+filepath.Base(filepath.Dir(file)), os.O_RDWR, 0)
			}
		}
	}
	return nil, errors.New("no serial port to the host: the kernel needs the driver virtio_console")
}

// An agentServer serves the requests of the host.
type agentServer struct {
	root       string // the directory in which the host's paths are resolved; "/" except in tests
	mux        *mux.Mux
	supervisor *process.Supervisor
	disk       *diskWatch

	transfer sync.Mutex // held during a transfer; guards trees
	trees    map[string]*tree

	mu       sync.Mutex
	commands map[int]*agentCommand // by their slot of the supervisor
}

// serveHost serves the host until the connection ends.
func serveHost(ctx context.Context, conn io.ReadWriteCloser, root string, supervisor *process.Supervisor) error {
	if err := wire.WriteValue(conn, hello{Env: wire.Arguments{Env: os.Environ()}.Encode(), Platform: install.Platform()}); err != nil {
		return err
	}
	m, err := mux.New(conn, false, mux.SmallWindow)
	if err != nil {
		return err
	}

	a := &agentServer{
		root:       root,
		mux:        m,
		supervisor: supervisor,
		disk:       &diskWatch{root: root},
		trees:      make(map[string]*tree),
		commands:   make(map[int]*agentCommand),
	}

	var handlers sync.WaitGroup
	defer handlers.Wait()
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()

	for {
		s, err := m.AcceptStream()
		if err != nil {
			return m.Close()
		}
		handlers.Go(func() {
			defer s.Close()
			var r request
			if wire.ReadValue(s, 0, &r) == nil {
				_ = a.serve(ctx, halfCloser{s}, &r) // the host has received the error, or the connection has ended
			}
		})
	}
}

func (a *agentServer) serve(ctx context.Context, s halfCloser, r *request) error {
	path := filepath.Join(a.root, r.Path)
	switch r.Op {
	case opRun:
		return a.run(ctx, s, r)
	case opInput:
		return a.connectInput(ctx, s, r.ID)
	case opFind:
		found, _ := runtimes.FindProgram(r.Path, r.Target) // the only error is that there is no such program
		return answer(s, reply{Path: found}, nil)
	case opPush, opPull, opLive, opSave:
		return a.transferFiles(ctx, s, r)
	case opClear:
		a.disk.ignore(r.Path)
		return answer(s, reply{}, clearDir(path))
	case opBind:
		a.disk.ignore(r.Target)
		return answer(s, reply{}, bindMount(path, filepath.Join(a.root, r.Target)))
	case opProtect:
		return answer(s, reply{}, makeReadOnly(path))
	case opPorts:
		return answer(s, reply{Ports: listeningPorts()}, nil)
	case opDial:
		to, err := (&net.Dialer{Timeout: access.RequestTimeout}).DialContext(ctx, "tcp", r.Path)
		return join(ctx, s, to, err)
	case opListen:
		return a.listen(ctx, s, r.Path)
	}
	return answer(s, reply{}, fmt.Errorf("unknown operation %d", r.Op))
}

// clearDir creates a directory, or removes its contents. It does not replace the directory, which may be mounted at
// another path.
func clearDir(dir string) error {
	if err := os.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	entries, err := os.ReadDir(dir)
	for _, e := range entries {
		err = errors.Join(err, disk.Remove(filepath.Join(dir, e.Name())))
	}
	return err
}

// join replies to a request for a connection. Unless err is set, it then copies between the stream and that
// connection until both directions have ended.
func join(ctx context.Context, stream, to net.Conn, err error) error {
	if sendErr := answer(stream, reply{}, err); sendErr != nil {
		if err == nil {
			to.Close()
		}
		return sendErr
	}
	access.Join(ctx, stream, to)
	return nil
}

func (a *agentServer) transferFiles(ctx context.Context, s halfCloser, r *request) error {
	a.transfer.Lock()
	defer a.transfer.Unlock()

	key := filepath.Join(r.Path, r.Target)
	t := a.trees[key]
	if t == nil {
		t = newTree(filepath.Join(a.root, r.Path), r.Target)
		a.trees[key] = t
		a.disk.ignore(key)
	}

	live, liveErr := glob.ParseList(r.Live)
	checkpoint, err := glob.ParseList(r.Checkpoint)
	switch {
	case liveErr != nil || err != nil:
		return cancelTransfer(s, errors.Join(liveErr, err))
	case r.Op == opPush:
		err := t.receive(ctx, s, t.only != "") // a single file may be replaced while a program reads it
		if err != nil {
			_, _ = io.Copy(io.Discard, s) // the host reads the error only after it has sent all files
		}
		return err
	case r.Op == opLive:
		return t.sendLive(ctx, s, liveFiles{live, checkpointFiles{checkpoint}})
	case r.Op == opSave:
		return t.sendCheckpoint(ctx, s, checkpointFiles{checkpoint}, func() []int { return a.processes(r.ID) })
	}
	return t.sendAll(ctx, s)
}

// listen accepts connections at an address in the VM, and connects each to the host's service for that address.
func (a *agentServer) listen(ctx context.Context, s halfCloser, address string) error {
	l, err := a.listenAt(address)
	if err := answer(s, reply{}, err); err != nil {
		return err
	}
	s.Close()
	defer context.AfterFunc(ctx, func() { l.Close() })()

	access.Serve(l, maxAgentStreams, func(c net.Conn) {
		s, err := a.mux.OpenStream()
		if err != nil {
			return
		}
		defer s.Close()
		if wire.WriteValue(s, request{Op: opDial, Path: address}) != nil {
			return
		}
		if _, err := readReply(s); err == nil {
			access.Join(ctx, c, halfCloser{s})
		}
	})
	return nil
}

func (a *agentServer) listenAt(address string) (net.Listener, error) {
	if networkOf(address) == "tcp" {
		return net.Listen("tcp", address)
	}
	return listenUnix(filepath.Join(a.root, address))
}

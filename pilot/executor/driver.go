package executor

import (
	"context"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/access"
	"github.com/zorilla-grid/zorilla/pilot/command"
	"github.com/zorilla-grid/zorilla/pilot/compat/mpi"
	"github.com/zorilla-grid/zorilla/pilot/enter"
	"github.com/zorilla-grid/zorilla/pilot/isolation"
	"github.com/zorilla-grid/zorilla/pilot/network"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
)

// A driver starts the processes of an [enclosure]. There is one for each [isolation.Driver]. Whatever runs the program,
// the result is a process of the pilot's supervisor, which has the program's standard streams, takes its signals and
// ends with its status.
//
// The methods get the enclosure because its copies share one driver, but differ in their mounts. A shell may use a
// driver while its worker does.
type driver interface {
	// start starts a process with the enclosure's mounts.
	start(ctx context.Context, e *enclosure, spec process.Spec) (*process.Process, error)
	// wait waits until a process has exited, and its changes to the mounts are on this host.
	wait(e *enclosure, p *process.Process) process.Exit
	// lookPath returns the name under which spec's program can be started in the directory dir. The error matches
	// [exec.ErrNotFound] if there is no such program. Any other error means that no process can start.
	lookPath(ctx context.Context, e *enclosure, spec process.Spec, dir string) (string, error)
	// failure returns the reason why the driver cannot start further processes, or nil.
	failure() error

	// dial connects to a TCP port of the processes.
	dial(ctx context.Context, e *enclosure, port uint16) (net.Conn, error)
	// share makes ports of the launcher reachable at the processes' localhost.
	share(ctx context.Context, e *enclosure, ports *wire.ReversePorts) error
	// serveMPI calls handle for each connection of the helper that mpirun finds in the directory dir.
	serveMPI(ctx context.Context, e *enclosure, dir string, handle func(net.Conn)) (stop func(), err error)
}

// openDriver gives the worker's enclosure the driver of its plan, and the system of its image.
func openDriver(ctx context.Context, w workerSettings, l *launch) (func(), error) {
	switch l.plan.Driver {
	case isolation.Machine:
		return openMachine(ctx, w, l)
	case isolation.Engine:
		return nil, openEngine(ctx, w, l)
	}
	return nil, openNative(ctx, l)
}

// A nativeDriver starts processes on the host, with the helper of package enter if they need namespaces or filters.
type nativeDriver struct{ hostPorts }

// openNative makes the job's container image, if it has one, the root directory of the worker's processes.
func openNative(ctx context.Context, l *launch) error {
	image := l.system.image
	if image == nil {
		return nil
	}

	// The version of Linux would be a poor guide to overlayfs, because distributions backport features.
	l.entry.Image = realPath(image.dir)
	l.entry.Overlayfs = l.x.tryImage(ctx, enter.Spec{Image: l.entry.Image, Overlayfs: true}) == nil
	l.system.writable = l.entry.Overlayfs
	if !l.entry.Overlayfs {
		l.warn(hint.Add("the image has no writable layer on this host, because that needs overlayfs in a user namespace (Linux 5.11)",
			"write only to the working directory and to /tmp"))
	}
	if l.entry.Sandbox == "" {
		l.entry.System = []mountns.Bind{{Path: "/sys", Real: "/sys"}}
	}
	return prepareContainer(ctx, l)
}

// tryImage returns an error if this host cannot enter the image of s.
func (e *Executor) tryImage(ctx context.Context, s enter.Spec) error {
	ctx, answered := e.probe(ctx)
	defer answered()
	if _, err := s.Locate(ctx, "/", nil, "sh"); !errors.Is(err, exec.ErrNotFound) {
		return err
	}
	return nil
}

func (nativeDriver) start(ctx context.Context, e *enclosure, spec process.Spec) (*process.Process, error) {
	e.entry.Apply(&spec)
	spec.LowPriority = spec.LowPriority || e.entry.Limits.Idle
	return e.x.startProcess(ctx, spec)
}

func (nativeDriver) wait(_ *enclosure, p *process.Process) process.Exit { return p.Exit() }

func (nativeDriver) lookPath(ctx context.Context, e *enclosure, spec process.Spec, dir string) (string, error) {
	name := spec.Argv[0]
	if !e.entry.Isolated() {
		return name, nil // the start reports a missing program
	}

	ctx, answered := e.x.probe(ctx)
	defer answered()
	_, err := e.entry.Locate(ctx, dir, spec.Env, name)
	if err != nil && !errors.Is(err, exec.ErrNotFound) {
		err = fmt.Errorf("cannot isolate the worker: %w", err)
	}
	return name, err
}

func (nativeDriver) failure() error { return nil }

// useStub changes spec to start a stub, which represents the program on the host. The function commandLine returns the
// stub's command line.
func useStub(spec *process.Spec, entry enter.Spec, commandLine func(command.Stub) []string) {
	spec.Argv = commandLine(command.Stub{Argv: spec.Argv, Dir: entry.Dir, Discarded: entry.Discarded})
	spec.Program = ""
	spec.Env = process.Escape(slices.Concat(spec.Common, spec.Env))
	spec.Common = nil
}

// hostPorts has the network methods of the drivers whose processes use the host's kernel.
type hostPorts struct{}

func (hostPorts) dial(ctx context.Context, e *enclosure, port uint16) (net.Conn, error) {
	switch {
	case e.plan.Network.Unreachable:
		return nil, errors.New("the owner of its host does not allow connections to its ports")
	case !e.entry.Sockets.Internet:
		return nil, hint.Errorf(errors.New("its sandbox has no network"), "run the job with --allow-network")
	}

	conn, err := e.network.Dial(ctx, port)
	if err != nil {
		return nil, errNotListening
	}
	return conn, nil
}

// errNotListening reports that a worker has a network, but does not accept connections to a port.
var errNotListening = errors.New("not listening")

// share opens the ports. In a private network they close with that network. On the host's network they close when the
// job is dropped.
func (hostPorts) share(_ context.Context, e *enclosure, ports *wire.ReversePorts) error {
	if e.network == nil {
		return e.x.reversePorts.Add(e.x.Agent.Context(), e.attempt.start.Key.Job, ports)
	}

	var errs []error
	for _, port := range ports.Ports {
		errs = append(errs, e.network.Serve("localhost", port, sharedPort(e.attempt, ports, port)))
	}
	return errors.Join(errs...)
}

// sharedPort returns a function that connects to one of the launcher's shared ports.
func sharedPort(t *attempt, ports *wire.ReversePorts, port uint16) network.Service {
	return func(ctx context.Context) (net.Conn, error) {
		return t.x.reversePorts.Ask(ctx, ports.Launcher, access.DialLauncher, t.start.Key.Job, port)
	}
}

func (hostPorts) serveMPI(_ context.Context, e *enclosure, dir string, handle func(net.Conn)) (func(), error) {
	listener, err := mpi.Listen(dir, e.plan.Sandbox.Level == wire.SandboxLandlock)
	if err != nil {
		return nil, err
	}
	go listener.Serve(handle)
	return func() { _ = listener.Close() }, nil
}

var (
	_ driver = nativeDriver{}
	_ driver = engineDriver{}
	_ driver = (*machineDriver)(nil)
)

// startProcess starts a process of a job. The paths in spec are absolute, so it first checks the session's directory.
func (e *Executor) startProcess(ctx context.Context, spec process.Spec) (*process.Process, error) {
	if err := e.Dir.Check(); err != nil {
		return nil, err
	}
	return e.supervisor.Start(ctx, spec)
}

package executor

import (
	"context"
	"net"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"sync"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/command"
	"github.com/zorilla-grid/zorilla/pilot/compat/mpi"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
	"github.com/zorilla-grid/zorilla/pilot/vm"
)

// A machineDriver starts processes in the virtual machine of one worker. The VM has copies of the files that a
// container would mount. The copies are updated before each command, and the writable ones are copied back afterwards,
// so the stages work only with the host's files.
//
// A worker runs one command at a time. Shells run beside that command, and copy no files.
type machineDriver struct {
	machine *vm.Machine
	mounted map[mountns.Bind]bool // the mounts that the VM has
}

// start starts the stub of a command. The stub needs no sandbox, because it only relays the command's streams.
func (d *machineDriver) start(ctx context.Context, e *enclosure, spec process.Spec) (*process.Process, error) {
	if e.kind != kindShell {
		if err := d.push(ctx, e); err != nil {
			return nil, err
		}
	}

	useStub(&spec, e.entry, func(s command.Stub) []string { return d.machine.Command(s, spec.Memory) })
	spec.Memory = 0
	return e.x.startProcess(ctx, spec)
}

// push updates the VM's copies of the enclosure's mounts.
func (d *machineDriver) push(ctx context.Context, e *enclosure) (err error) {
	m := d.machine
	for _, b := range e.entry.Mounts {
		switch isNew := !d.mounted[b]; {
		case isCopiedBack(e, b):
			err = m.Push(ctx, b.Real)
		case b.Path == b.Real && !b.ReadOnly: // the directory for temporary files
			if isNew || e.kind == kindTask {
				err = m.Clear(ctx, b.Real)
			}
		case b.Path != b.Real && (isNew || e.kind == kindTask): // an earlier mount contains b.Real, and may have replaced it
			if err = m.Bind(ctx, b.Real, b.Path); err == nil && b.ReadOnly {
				err = m.Protect(ctx, b.Path)
			}
		case !isNew: // a read-only mount has not changed since it was pushed
		default:
			if err = m.Push(ctx, b.Real); err == nil {
				err = m.Protect(ctx, b.Real)
			}
		}

		if err != nil {
			return err
		}
		d.mounted[b] = true
	}
	return nil
}

// isCopiedBack reports whether the host needs a VM's changes to a mount.
func isCopiedBack(e *enclosure, b mountns.Bind) bool {
	return b.Path == b.Real && !b.ReadOnly && b.Real != realPath(e.temp)
}

// wait waits for the exit of a stub, and fetches the command's files. If that fails, the exit has an error.
func (d *machineDriver) wait(e *enclosure, stub *process.Process) process.Exit {
	m := d.machine
	t := e.attempt
	var following sync.WaitGroup
	running, stop := context.WithCancel(t.ctx)
	if p := t.start.Program; e.kind&(kindWorker|kindTask) != 0 && len(p.Live)+len(p.Checkpoint) > 0 {
		following.Go(func() { m.Follow(running, realPath(t.workDir.Path()), stub.PID(), p.Live, p.Checkpoint) })
	}
	exit := stub.Exit()
	stop()
	following.Wait()

	usage, err := m.Wait(t.ctx, stub.PID())
	exit.CPU = usage.CPU
	exit.Memory = usage.Memory
	exit.OverMemory = usage.OverMemory

	for _, b := range e.entry.Mounts {
		if err == nil && isCopiedBack(e, b) {
			err = m.Pull(t.ctx, b.Real)
		}
	}
	if err != nil {
		m.Stop(err) // the two copies now differ in unknown ways
		exit = process.Exit{Code: -1, Err: m.Err()}
	}
	return exit
}

func (d *machineDriver) lookPath(ctx context.Context, e *enclosure, spec process.Spec, _ string) (string, error) {
	name := spec.Argv[0]
	if strings.Contains(name, "/") {
		return name, nil
	}
	if err := d.push(ctx, e); err != nil { // the program may belong to the job's packages
		return "", err
	}

	path, err := d.machine.FindProgram(ctx, name, valueOf(spec.Env, "PATH"))
	if err == nil && path == "" {
		err = exec.ErrNotFound
	}
	return path, err
}

func (d *machineDriver) failure() error { return d.machine.Err() }

func (d *machineDriver) dial(ctx context.Context, _ *enclosure, port uint16) (net.Conn, error) {
	return d.machine.Dial(ctx, port)
}

func (d *machineDriver) share(ctx context.Context, e *enclosure, ports *wire.ReversePorts) error {
	for _, port := range ports.Ports {
		if err := d.machine.Serve(ctx, "localhost:"+strconv.Itoa(int(port)), sharedPort(e.attempt, ports, port)); err != nil {
			return err
		}
	}
	return nil
}

func (d *machineDriver) serveMPI(ctx context.Context, _ *enclosure, dir string, handle func(net.Conn)) (func(), error) {
	connect := func(context.Context) (net.Conn, error) {
		ours, theirs := net.Pipe()
		go func() {
			defer ours.Close()
			handle(ours)
		}()
		return theirs, nil
	}

	endsWithMachine := func() {}
	return endsWithMachine, d.machine.Serve(ctx, filepath.Join(realPath(dir), mpi.SocketName), connect)
}

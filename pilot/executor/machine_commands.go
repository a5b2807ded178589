package executor

import (
	"context"
	"fmt"
	"os/exec"
	"strings"
	"sync"

	"github.com/zorilla-grid/zorilla/gat/hint"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
	"github.com/zorilla-grid/zorilla/pilot/vm"
)

// A machine is the virtual machine of a worker. The guest has copies of the files that a container would mount. The
// copies are updated before each command, and the writable ones are copied back afterwards, so the other stages work
// only with the host's files.
//
// A worker runs one command at a time. Shells run beside that command, and copy no files.
type machine struct {
	*vm.Machine
	ctx     context.Context       // ends when the attempt is discarded
	mounted map[mountns.Bind]bool // the mounts that the guest has
}

func newMachine(ctx context.Context, m *vm.Machine) *machine {
	return &machine{Machine: m, ctx: ctx, mounted: make(map[mountns.Bind]bool)}
}

// start starts the stub of a command. The stub needs no sandbox, because it only relays the command's streams.
func (m *machine) start(ctx context.Context, l *launch, spec process.Spec) (*process.Process, error) {
	if l.kind != kindShell {
		if err := m.push(ctx, l); err != nil {
			return nil, err
		}
	}
	spec.Argv = m.Command(spec.Argv, spec.Memory)
	spec.Program = ""
	spec.Memory = 0
	return l.x.supervisor.Start(ctx, spec)
}

// push updates the guest's copies of the launch's mounts.
func (m *machine) push(ctx context.Context, l *launch) (err error) {
	for _, b := range l.entry.Mounts {
		switch isNew := !m.mounted[b]; {
		case l.isCopiedBack(b):
			err = m.Push(ctx, b.Real)
		case b.Path == b.Real && !b.ReadOnly: // the directory for temporary files
			if isNew || l.kind == kindTask {
				err = m.Clear(ctx, b.Real)
			}
		case !isNew:
		case b.Path != b.Real: // an earlier mount contains b.Real
			err = m.Bind(ctx, b.Real, b.Path)
		default:
			if err = m.Push(ctx, b.Real); err == nil {
				err = m.Protect(ctx, b.Real)
			}
		}
		if err != nil {
			return err
		}
		m.mounted[b] = true
	}
	return nil
}

// isCopiedBack reports whether the host needs a guest's changes to a mount.
func (l *launch) isCopiedBack(b mountns.Bind) bool {
	return b.Path == b.Real && !b.ReadOnly && b.Real != realPath(l.tempDir)
}

// wait waits for the exit of a stub, and fetches the command's files. If that fails, the exit has an error.
func (m *machine) wait(l *launch, stub *process.Process) process.Exit {
	var following sync.WaitGroup
	running, stop := context.WithCancel(m.ctx)
	if l.follower != nil {
		following.Go(func() { m.Follow(running, realPath(l.dir.Path()), stub.PID(), l.program.Live, l.program.Checkpoint) })
	}
	exit := stub.Exit()
	stop()
	following.Wait()
	usage, err := m.Wait(m.ctx, stub.PID())
	exit.CPU = usage.CPU
	exit.Memory = usage.Memory
	exit.OverMemory = usage.OverMemory
	for _, b := range l.entry.Mounts {
		if err == nil && l.isCopiedBack(b) {
			err = m.Pull(m.ctx, b.Real)
		}
	}
	if err != nil {
		m.Stop(err) // the two copies now differ in unknown ways
		exit = process.Exit{Code: -1, Err: m.Err()}
	}
	return exit
}

// failure returns the reason why the machine has stopped, or nil if it runs. M may be nil.
func (m *machine) failure() error {
	if m == nil {
		return nil
	}
	return m.Err()
}

// findProgram replaces the name of the launch's program by its path in the guest. A missing program would otherwise
// look like a failure of each task.
func (m *machine) findProgram(ctx context.Context, l *launch) error {
	name := l.spec.Argv[0]
	if strings.Contains(name, "/") {
		return nil
	}
	if err := m.push(ctx, l); err != nil { // the program may belong to the job's packages
		return err
	}
	path, err := m.FindProgram(ctx, name, valueOf(l.spec.Env, "PATH"))
	if err != nil {
		return err
	}
	if path == "" {
		return notInImage(name, exec.ErrNotFound)
	}
	l.spec.Argv[0] = path
	return nil
}

// notInImage returns the error for a program that the job's image lacks.
func notInImage(name string, err error) error {
	return unfit(hint.Errorf(fmt.Errorf("the image has no program %s: %w", name, err), "give the program's path in the image, or add it with --with PACKAGE"))
}

package executor

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/pilot/access"
	"github.com/zorilla-grid/zorilla/pilot/enter"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
)

// maxShells is how many "zorilla shell" sessions a pilot runs at a time. Each uses a slot of the process
// supervisor, numbered after the slots of the workers.
const maxShells = 16

// newShellSlots returns a channel that holds the numbers of all slots for shells.
func newShellSlots(first int) chan int {
	free := make(chan int, maxShells)
	for slot := first; slot < min(first+maxShells, process.MaxSlots); slot++ {
		free <- slot
	}
	return free
}

// serveShell starts a command server beside the running worker, and connects c to it until either
// side or ctx ends. W and l come from [newShellLaunch]. It returns an error only if it has not answered the request.
func (a *attempt) serveShell(ctx context.Context, c net.Conn, w *workerSettings, l *launch) error {
	if refusal := a.gate.launch.plan.NoShell; refusal != nil {
		return refusal
	}

	if err := joinMounts(w, l, a.gate.settings.dir); err != nil {
		return err
	}

	undo, err := a.x.pipeline.prepare(ctx, w, l)
	if err != nil {
		return err
	}
	defer undo.run()

	server, err := l.start(ctx, *w)
	if err != nil {
		return err
	}
	defer func() {
		server.Kill(0)
		<-server.Done()
		server.Stdout.Close()
		server.Stderr.Close()
	}()

	to, err := system.DialUnix(ctx, w.shellSocket())
	access.Relay(ctx, c, struct{ net.Conn }{to}, err) // hides CloseWrite, so that the server stops when the user disconnects
	return nil
}

// newShellLaunch returns the settings of a shell, and a launch with the enclosure and the environment of its worker.
func newShellLaunch(w workerSettings, worker *launch) (*workerSettings, *launch) {
	l := &launch{
		enclosure: worker.enclosure,
		spec: process.Spec{
			ID:     "shell-" + rand.Text()[:8],
			Env:    slices.Concat(worker.spec.Common, worker.spec.Env),
			Umask:  worker.spec.Umask,
			Limits: worker.spec.Limits,
		},
	}
	l.kind = kindShell
	l.entry.Dir = ""
	// The user's own files are not results of the worker.
	l.entry.Discarded = ""
	l.entry.Covers = ""
	return &workerSettings{program: w.program, root: w.root}, l
}

// joinMounts makes a shell start in the namespaces in which its worker's directory is mounted, if there are any.
func joinMounts(w *workerSettings, l *launch, worker *process.WorkDir) error {
	if !worker.HasMounts() {
		return nil
	}
	nsenter, err := exec.LookPath("nsenter")
	switch {
	case err != nil && worker.HasOverlayfs():
		return hint.Errorf(fmt.Errorf("the worker runs on an overlayfs mount, and entering it needs nsenter: %w", err), "%s", overlayfsHint(l.x))
	case err != nil:
		return nil // the shell has the same files under the directory's own path
	}
	program, err := l.staticPilot()
	if err != nil {
		return err
	}

	proc := "/proc/" + strconv.Itoa(worker.MountsPID())
	if worker.HasOverlayfs() && (mountns.Bind{Path: proc + "/root" + worker.Top(), Real: worker.Top()}).InEffect() {
		return errors.New("the worker has not started a task yet")
	}
	l.entry.Namespaces = &enter.Namespaces{Proc: proc, Kinds: []string{"mount"}, NSEnter: nsenter, Program: program}
	if mountns.NeedsUserNamespace() {
		l.entry.Namespaces.Kinds = []string{"user", "mount"}
	}

	if view := worker.View(); view != nil {
		w.root = view.Name
		l.spec.Env = mergeEnv(l.spec.Env, []string{"PWD=" + filepath.Join(view.Name, w.program.Dir)})
	}
	return nil
}

func (w workerSettings) shellSocket() string { return filepath.Join(w.dir.Path(), "socket") }

// reserveShellSlot gives a shell a slot, and a directory for the socket of its server.
func reserveShellSlot(_ context.Context, w *workerSettings, l *launch) (func(), error) {
	select {
	case l.spec.Slot = <-l.x.shellSlots:
	default:
		return nil, hint.Errorf(fmt.Errorf("the worker's pilot has reached its limit of %d open shells", maxShells), "exit one of the other shells")
	}

	release := func() { l.x.shellSlots <- l.spec.Slot }
	dir, err := l.x.supervisor.NewWorkDir(l.spec.Slot, l.spec.ID)
	if err != nil {
		return release, err
	}

	w.dir = dir
	l.expose(dir.Path(), readOnly) // the pilot connects to the socket there, so the worker must not replace it
	return func() {
		_ = dir.Remove() // ignore the error: the process supervisor tries again when it closes
		release()
	}, nil
}

// runCommandServer makes the process of a "zorilla shell" session a server that runs the user's commands.
func runCommandServer(_ context.Context, w workerSettings, l *launch) (func(), error) {
	return nil, l.serveCommandsAt(w, w.shellSocket())
}

// serveCommandsAt replaces the launch's command by the command server of package access, which
// gets a listening socket as its standard input.
func (l *launch) serveCommandsAt(w workerSettings, socket string) error {
	program, err := l.pilotFile()
	if err != nil {
		return err
	}

	l.spec.Argv = []string{program, access.ServerSubcommand, w.root}
	l.openStdin = func(_ context.Context, spec *process.Spec) error {
		listener, err := system.ListenUnix(socket)
		if err != nil {
			return err
		}
		defer listener.Close()
		spec.Stdin, err = listener.File()
		return err
	}
	return nil
}

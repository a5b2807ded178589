package executor

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"net"
	"os"
	"path/filepath"
	"strconv"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/access"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/agent/roster"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/process"
	"github.com/zorilla-grid/zorilla/pilot/process/mountns"
	"github.com/zorilla-grid/zorilla/staging/disk"
)

// maxShells is how many shells a pilot has at a time. Each has a slot of the supervisor, after those
// of the workers.
const maxShells = 16

func shellSlots(first int) chan int {
	free := make(chan int, maxShells)
	for slot := first; slot < min(first+maxShells, process.MaxSlots); slot++ {
		free <- slot
	}
	return free
}

var errNoAccess = errors.New("this node may not ask for that")

// Access answers a stream of [wire.StreamAccess].
func (x *Executor) Access(ctx context.Context, c net.Conn, from transport.Peer) {
	defer c.Close()
	r, err := access.Read(c)
	if err != nil {
		return
	}
	if !x.mayAsk(ctx, from, r) {
		access.Answer(c, errNoAccess)
		return
	}
	t, err := x.attemptOf(ctx, r.Worker, r.Op != access.Meet)
	if err != nil {
		access.Answer(c, err)
		return
	}
	switch {
	case r.Op == access.Dial:
		to, err := t.net.Dial(ctx, r.Port)
		if err != nil && t.net == nil && t.table != nil { // it may listen for the other workers alone
			to, err = new(net.Dialer).DialContext(ctx, "tcp", net.JoinHostPort(t.table.Address(int(r.Worker.Rank)), strconv.Itoa(int(r.Port))))
		}
		if err != nil {
			err = fmt.Errorf("worker %d does not listen on port %d", r.Worker.Rank, r.Port)
		}
		access.Relay(t.ctx, c, to, err)
	case r.Op == access.Shell:
		if err := t.shell(c); err != nil {
			access.Answer(c, err)
		}
	case t.once != nil && r.Worker.Rank > 0:
		t.once.answer(c, r.Op)
	default:
		access.Answer(c, errNoAccess)
	}
}

func (x *Executor) mayAsk(ctx context.Context, from transport.Peer, r access.Request) (may bool) {
	if r.Op == access.Dial || r.Op == access.Shell {
		return from.Role == wire.RoleLauncher
	}
	if job := x.Agent.Rosters().Job(r.Worker.Job); job != nil {
		t, _ := job.Soon(ctx, func(t *roster.Table) bool { return t.Member(0).Attempt >= r.Worker.Attempt })
		may = t.Member(0).Node == from.ID && t.Member(0).Attempt == r.Worker.Attempt
	}
	return may
}

// attemptOf returns an attempt that has not ended. It may wait some time for that to have started.
func (x *Executor) attemptOf(ctx context.Context, key wire.Key, started bool) (*attempt, error) {
	var t *attempt
	if err := x.Agent.Call(ctx, func(_ time.Duration, n *core.Node) { t = x.attempts[n.LocalKey(key)] }); err != nil {
		return nil, err
	}
	if t == nil {
		return nil, access.ErrNotStarted
	}
	if started {
		select {
		case <-t.started:
		case <-t.alive.Done():
		case <-time.After(access.RequestTimeout / 2):
			return nil, access.ErrNotStarted
		}
	}
	if t.alive.Err() != nil {
		return nil, fmt.Errorf("worker %d has ended", key.Rank)
	}
	return t, nil
}

// admit lets requests into a worker that has started with an environment.
func (t *attempt) admit(env []string) {
	t.env = env
	close(t.started)
}

// shell runs a command beside the worker. It returns an error only before it has answered.
func (t *attempt) shell(c net.Conn) error {
	spec := process.Spec{ID: "shell-" + rand.Text()[:8], Env: t.env, Umask: disk.Umask(t.start.Program.Umask)}
	select {
	case spec.Slot = <-t.x.shells:
		defer func() { t.x.shells <- spec.Slot }()
	default:
		return fmt.Errorf("the worker's pilot has %d shells; close one", maxShells)
	}
	workDir, err := t.x.supervisor.NewWorkDir(spec.Slot, spec.ID)
	if err != nil {
		return err
	}
	defer workDir.Remove()
	root := mountns.Bind{Path: t.workDir.Path(), Real: t.workDir.Path()}
	if t.once != nil {
		root = t.once.root
	}
	socket := filepath.Join(workDir.Path(), "socket")
	if err := t.asServer(&spec, socket, root); err != nil {
		return err
	}
	spec.Argv = t.net.Wrap(spec.Argv)
	process, err := t.x.supervisor.Start(t.alive, spec)
	if spec.Stdin.Close(); err != nil {
		return err
	}
	defer func() {
		process.Kill(0)
		<-process.Done()
		process.Stdout.Close()
		process.Stderr.Close()
	}()
	to, err := agent.DialUnix(t.alive, socket)
	access.Relay(t.alive, c, struct{ net.Conn }{to}, err) // without CloseWrite: all ends when the user goes
	return nil
}

// asServer makes a spec that of a server for commands at a socket. The caller closes its Stdin.
func (t *attempt) asServer(spec *process.Spec, socket string, root mountns.Bind) error {
	program, err := t.x.programFile()
	if err != nil {
		return err
	}
	l, err := agent.ListenUnix(socket)
	if err != nil {
		return err
	}
	defer l.Close()
	spec.Argv = []string{program, "commands", root.Path, root.Real}
	for _, b := range t.binds {
		if b.Path != root.Path {
			spec.Argv = append(spec.Argv, b.Path, b.Real)
		}
	}
	spec.Stdin, err = l.File()
	return err
}

// keepProgram returns a file with this program, which stays as long as the executor. The pilot's own
// may be removed, and its path in /proc cannot be followed from a user namespace.
func (x *Executor) keepProgram() (string, error) {
	path := filepath.Join(x.scriptsDir(), "zorilla-pilot")
	if err := os.MkdirAll(x.scriptsDir(), 0o700); err != nil {
		return "", err
	}
	if file, err := filepath.EvalSymlinks(x.Program); err == nil && os.Link(file, path) == nil {
		return path, nil
	}
	from, err := os.Open(x.Program)
	if err != nil {
		return "", err
	}
	defer from.Close()
	to, err := os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o700)
	if err != nil {
		return "", err
	}
	_, err = to.ReadFrom(from)
	return path, errors.Join(err, to.Close())
}

// openReversePorts gives the worker the ports that home shares.
func (t *attempt) openReversePorts() error {
	s := t.start.Program.ReversePorts
	if s == nil {
		return nil
	}
	if t.net != nil {
		var errs []error
		for _, port := range s.Ports {
			errs = append(errs, t.net.Serve("localhost", port, func(ctx context.Context) (net.Conn, error) {
				return t.x.reversePorts.Ask(ctx, t.reversePortTarget(), access.DialHome, t.start.Key.Job, port)
			}))
		}
		return errors.Join(errs...)
	}
	present := *s
	present.Home = t.reversePortTarget()
	if err := t.x.reversePorts.Add(t.agent, t.start.Key.Job, &present); err != nil {
		return unfit(err)
	}
	return nil
}

// reversePortTarget returns the node whose ports are shared. In a sweep that is the present launcher.
func (t *attempt) reversePortTarget() wire.NodeID {
	if t.tasks != nil {
		return t.lead().Launcher
	}
	return t.start.Program.ReversePorts.Home
}

// An unfitError is the reason why no worker of a job can start here.
type unfitError struct {
	error
	where wire.Unfit
}

func unfit(err error) error { return unfitError{err, wire.UnfitPilot} }

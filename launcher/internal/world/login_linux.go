package world

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/pilot/boot"
)

// The timeouts of an SSH client.
const (
	connectTimeout   = 10 * time.Second
	keepAliveTimeout = 45 * time.Second
)

// backends returns the backends with which a launcher reaches the world's sites.
func (p *Process) backends() []gat.Backend {
	return []gat.Backend{sshBackend{p}, queueBackend{sshBackend{p}}, cloudBackend{p}}
}

// An sshBackend logs in to the machine that the host of a URL names.
type sshBackend struct{ client *Process }

func (sshBackend) Schemes() []string    { return []string{"ssh"} }
func (sshBackend) Check(*url.URL) error { return nil }

func (b sshBackend) Open(ctx context.Context, t gat.Target) (gat.Login, error) {
	return logIn(ctx, b.client.ctx, b.client, route{b.client.machine}, t.URL.Hostname())
}

// A login is an SSH connection. It breaks when its route has been broken for keepAliveTimeout.
type login struct {
	client  *Process
	machine *Machine
	route   route

	ctx context.Context // ends with the login
	end context.CancelCauseFunc
}

// logIn opens a login from the end of a route. The login ends at the latest with parent.
func logIn(ctx, parent context.Context, client *Process, from route, name string) (gat.Login, error) {
	client.checkAwake("logs in to %s", name)
	w := client.w
	m := client.w.machineAt(name)
	if m == nil {
		return nil, &gat.Error{Class: gat.NotFound, Op: gat.OpLogIn, Err: fmt.Errorf("no host %s", name)}
	}

	l := &login{client: client, machine: m, route: append(from[:len(from):len(from)], m)}
	if parent.Err() != nil || !w.awaitFor(ctx, connectTimeout, l.works) {
		return nil, &gat.Error{Class: gat.Transient, Op: gat.OpLogIn, Err: syscall.ETIMEDOUT}
	}

	w.locked(func() { m.logins++ })
	l.ctx, l.end = context.WithCancelCause(parent)
	go func() {
		server := timing.WithClock(l.ctx, nil) // the connection also breaks while the client sleeps
		for w.await(server, func() bool { return !l.route.works() }) && w.awaitFor(server, keepAliveTimeout, l.route.works) {
		}
		client.awaitAwake()
		l.end(errors.New("the server does not answer"))
	}()
	return l, nil
}

// works reports whether requests and replies pass. The caller holds w.mu.
func (l *login) works() bool { return l.client.paused == 0 && l.route.works() }

// begin waits until an operation has reached the host.
func (l *login) begin(ctx context.Context, op gat.Op) error {
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	defer context.AfterFunc(l.ctx, cancel)()
	l.client.w.await(ctx, l.works)

	// The login of a killed client ends a moment after the client's context.
	cause := cmp.Or(context.Cause(l.ctx), l.client.ctx.Err())
	switch {
	case errors.Is(cause, gat.ErrClosed):
		return &gat.Error{Class: gat.Permanent, Op: op, Err: cause}
	case cause != nil:
		return &gat.Error{Class: gat.Transient, Op: op, Err: cause}
	}
	return ctx.Err()
}

func (l *login) Done() <-chan struct{} { return l.ctx.Done() }

func (l *login) Err() error {
	if cause := context.Cause(l.ctx); !errors.Is(cause, gat.ErrClosed) {
		return cause
	}
	return nil
}

func (l *login) Close() error {
	l.end(gat.ErrClosed)
	return nil
}

// Inner implements [gat.Inward].
func (l *login) Inner(ctx context.Context, host string, _ gat.DialFunc) (gat.Login, error) {
	l.client.checkAwake("logs in to %s", host)
	if err := l.begin(ctx, gat.OpLogIn); err != nil {
		return nil, err
	}
	return logIn(ctx, l.ctx, l.client, l.route, host)
}

// Submit starts a hub or pilot on the host. Its ID is its index among the world's processes.
func (l *login) Submit(ctx context.Context, spec gat.JobSpec) ([]gat.JobID, error) {
	if err := l.beginCommand(ctx, gat.OpSubmit); err != nil {
		return nil, err
	}

	rec, err := boot.Read(bytes.NewReader(spec.Stdin))
	check(err)

	output := spec.Stderr // the local site starts the pilot without a shell
	if pilot, ok := parsePilotCommand(spec.Argv); ok {
		if pilot.isGone() {
			return []gat.JobID{l.machine.startFailing(host.ExitGone).id()}, nil
		}
		output = filepath.Join(pilot.dir, pilot.output)
	}
	if err := os.WriteFile(output, nil, 0o600); err != nil {
		return nil, fileError(gat.OpSubmit, err)
	}
	return []gat.JobID{l.machine.startAgent(rec, nil, nil).id()}, nil
}

func (p *Process) id() gat.JobID { return gat.JobID(fmt.Sprint(p.pid)) }

func (l *login) process(id gat.JobID) (p *Process) {
	l.client.w.locked(func() { p = l.client.w.processes[number(string(id))] })
	return p
}

func (l *login) Status(ctx context.Context, ids ...gat.JobID) (list []gat.JobStatus, err error) {
	if err := l.beginCommand(ctx, gat.OpStatus); err != nil {
		return nil, err
	}

	for _, id := range ids {
		p := l.process(id)
		status := gat.JobStatus{ID: id, State: gat.Running, Exit: -1}
		p.w.locked(func() {
			if p.exited {
				status.State = finalState(p.status)
				status.Exit = p.status
			}
		})
		list = append(list, status)
	}
	return list, nil
}

func finalState(status int) gat.State {
	if status == 0 {
		return gat.Done
	}
	return gat.Failed
}

func (l *login) Cancel(ctx context.Context, ids ...gat.JobID) error {
	if err := l.beginCommand(ctx, gat.OpCancel); err != nil {
		return err
	}
	for _, id := range ids {
		l.process(id).terminate(byZorilla, 2*time.Second)
	}
	return nil
}

// terminate sends SIGTERM, and kills the process with its helpers if it still runs after grace.
func (p *Process) terminate(by cause, grace time.Duration) {
	p.signal(syscall.SIGTERM, by)
	if !p.w.awaitFor(context.Background(), grace, func() bool { return !p.alive() }) {
		p.w.Logf("%s has not obeyed SIGTERM, and is killed", p)
		p.kill(by, withHelpers)
	}
}

// fileError classifies the error of a file operation, which may be nil.
func fileError(op gat.Op, err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, fs.ErrNotExist):
		return &gat.Error{Class: gat.NotFound, Op: op, Err: err}
	}
	return &gat.Error{Class: gat.Permanent, Op: op, Err: err}
}

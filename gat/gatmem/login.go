package gatmem

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"slices"
	"sync"

	"github.com/zorilla-grid/zorilla/gat"
)

// login is an open login to a [Machine]. It also implements [gat.Runner], [gat.Files] and [gat.Inward].
type login struct {
	m    *Machine
	done chan struct{}

	mu    sync.Mutex
	ended bool
	err   error
	below []*login // logins made through this one
	procs map[*process]struct{}
}

// login returns a new login. If JobsOnly is set, a wrapper hides the optional abilities.
func (m *Machine) login() gat.Login {
	l := &login{m: m, done: make(chan struct{}), procs: make(map[*process]struct{})}
	m.mu.Lock()
	m.logins[l] = struct{}{}
	m.mu.Unlock()
	if m.JobsOnly {
		return struct{ gat.Login }{l}
	}
	if m.Queue != nil {
		return queued{l}
	}
	return l
}

func (l *login) Done() <-chan struct{} { return l.done }

func (l *login) Err() error {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.err
}

func (l *login) Close() error {
	l.end(nil)
	return nil
}

// end ends the login, its processes, and the logins that were made through it.
func (l *login) end(reason error) {
	l.mu.Lock()
	if l.ended {
		l.mu.Unlock()
		return
	}
	l.ended = true
	l.err = reason
	close(l.done)
	procs := l.procs
	below := l.below
	l.procs = nil
	l.mu.Unlock()

	l.m.mu.Lock()
	delete(l.m.logins, l)
	l.m.mu.Unlock()
	for p := range procs {
		p.Close()
	}
	for _, b := range below {
		b.end(errors.New("the login to the jump host ended"))
	}
}

func (l *login) begin(ctx context.Context, op gat.Op) error {
	if err := l.usable(op); err != nil {
		return err
	}
	return l.m.begin(ctx, op)
}

// usable returns an error if the login has ended.
func (l *login) usable(op gat.Op) error {
	select {
	case <-l.done:
		if err := l.Err(); err != nil {
			return &gat.Error{Class: gat.Transient, Op: op, Err: err}
		}
		return &gat.Error{Class: gat.Permanent, Op: op, Err: gat.ErrClosed}
	default:
		return nil
	}
}

// Inner logs in to one of the hosts in Machine.Behind, with this machine as the jump host.
func (l *login) Inner(ctx context.Context, host string, dial gat.DialFunc) (gat.Login, error) {
	const op = "log in via"
	if err := l.begin(ctx, op); err != nil {
		return nil, err
	}

	inner := l.m.Behind[host]
	switch {
	case inner == nil:
		return nil, &gat.Error{Class: gat.NotFound, Op: op, Err: fmt.Errorf("no host %q", host)}
	case dial != nil:
		conn, err := dial(ctx, "tcp", host)
		if err != nil {
			return nil, &gat.Error{Class: gat.ClassOf(err), Op: op, Err: err}
		}
		conn.Close()
	case l.m.ForbidForwards:
		return nil, &gat.Error{Class: gat.Denied, Op: op, Err: gat.ErrForwarding}
	}

	if err := inner.begin(ctx, gat.OpLogIn); err != nil {
		return nil, err
	}
	in := inner.login()
	if q, ok := in.(queued); ok {
		in = q.login // an inner host has no scheduler of its own
	}

	if low, ok := in.(*login); ok {
		l.mu.Lock()
		ended := l.ended
		l.below = append(l.below, low)
		l.mu.Unlock()
		if ended {
			low.end(errors.New("the login to the jump host ended"))
		}
	}
	return in, nil
}

// process is a command that was started by Run.
type process struct {
	proc                  *Proc
	stdin, stdout, stderr *pipe
	done                  chan struct{}
	code                  int
}

// Run starts a program.
func (l *login) Run(ctx context.Context, c gat.Command) (gat.Process, error) {
	if err := c.Validate(); err != nil {
		return nil, &gat.Error{Class: gat.Invalid, Op: gat.OpRun, Err: err}
	}
	if err := l.begin(ctx, gat.OpRun); err != nil {
		return nil, err
	}
	dir, err := l.m.chdir(c.Dir)
	if err != nil {
		return nil, classify(gat.OpRun, err)
	}
	p := &process{stdin: newPipe(), stdout: newPipe(), stderr: newPipe(), done: make(chan struct{})}
	p.proc = &Proc{Args: slices.Clone(c.Argv), Env: slices.Clone(c.Env), Dir: dir,
		Stdin: p.stdin, Stdout: p.stdout, Stderr: p.stderr, machine: l.m, tree: newTree()}

	l.mu.Lock()
	if l.ended {
		l.mu.Unlock()
		return nil, l.usable(gat.OpRun)
	}
	l.procs[p] = struct{}{}
	l.mu.Unlock()

	stop := context.AfterFunc(ctx, func() { p.Close() })
	started := l.m.start(p.proc, func(code int) {
		stop()
		p.code = code
		p.stdin.destroy() // make further writes to standard input fail, because the program has exited
		p.stdout.Close()
		p.stderr.Close()
		close(p.done)
		l.mu.Lock()
		delete(l.procs, p)
		l.mu.Unlock()
	})

	if !started {
		stop()
		l.mu.Lock()
		delete(l.procs, p)
		l.mu.Unlock()
		if err := cmp.Or(l.usable(gat.OpRun), ctx.Err()); err != nil { // the login or ctx ended in the meantime
			return nil, err
		}
		return nil, classify(gat.OpRun, &fs.PathError{Op: "run", Path: c.Argv[0], Err: fs.ErrNotExist})
	}

	return p, nil
}

func (p *process) Stdin() io.WriteCloser { return p.stdin }
func (p *process) Stdout() io.Reader     { return p.stdout }
func (p *process) Stderr() io.Reader     { return p.stderr }

func (p *process) Wait() (int, error) {
	<-p.done
	return p.code, nil
}

func (p *process) Close() error {
	p.proc.machine.mu.Lock()
	p.proc.tree.kill()
	p.proc.machine.mu.Unlock()
	p.stdin.destroy()
	p.stdout.destroy()
	p.stderr.destroy()
	return nil
}

func (m *Machine) chdir(dir string) (string, error) {
	if dir == "" {
		return "/home", nil
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.dirs[dir] {
		return "", &fs.PathError{Op: "chdir", Path: dir, Err: fs.ErrNotExist}
	}
	return dir, nil
}

// classify wraps err in a [gat.Error] with the appropriate class.
func classify(op gat.Op, err error) error {
	if err == nil {
		return nil
	}
	class := gat.ClassOf(err)
	if errors.Is(err, fs.ErrNotExist) {
		class = gat.NotFound
	}
	return &gat.Error{Class: class, Op: op, Err: err}
}

// input returns a reader of a copy of data, for a job's standard input.
func input(data []byte) io.Reader { return bytes.NewReader(bytes.Clone(data)) }

var (
	_ gat.Backend = Backend(nil)
	_ gat.Runner  = (*login)(nil)
	_ gat.Files   = (*login)(nil)
	_ gat.Inward  = (*login)(nil)
)

package local

import (
	"context"
	"io"
	"os"
	"os/exec"
	"slices"
	"sync"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/jobobject"
)

// process is a command started by Run. It is a session leader. Killing it reaches its process group, but
// not other groups in the session.
type process struct {
	cmd                   *exec.Cmd
	job                   jobobject.Job
	stdin, stdout, stderr *os.File
	done                  chan struct{}
	exit                  int // valid when done is closed

	mu    sync.Mutex
	ended bool // the process was reaped, so its ID may have been reused
}

// Run starts a process that is killed when it is closed, ctx ends, or the
// login is closed.
func (l *login) Run(ctx context.Context, c gat.Command) (gat.Process, error) {
	if err := c.Validate(); err != nil {
		return nil, &gat.Error{Class: gat.Invalid, Op: gat.OpRun, Err: err}
	}
	if err := l.usable(ctx, gat.OpRun); err != nil {
		return nil, err
	}

	name, err := exec.LookPath(c.Argv[0])
	if err != nil {
		return nil, classify(gat.OpRun, err)
	}

	cmd := &exec.Cmd{
		Path:        name,
		Args:        c.Argv,
		Env:         slices.Concat(os.Environ(), []string{terminalEnv}, c.Env),
		Dir:         c.Dir,
		SysProcAttr: detached(),
	}

	p := &process{cmd: cmd, done: make(chan struct{})}
	if err := p.start(); err != nil {
		return nil, classify(gat.OpRun, err)
	}

	l.mu.Lock()
	closed := l.closed
	if !closed {
		l.procs[p] = struct{}{}
		l.wg.Add(1)
	}
	l.mu.Unlock()

	stop := context.AfterFunc(ctx, func() { p.Close() })
	go func() { // the login waits for it in Close
		_ = cmd.Wait() // the exit status is in cmd.ProcessState
		if l.killGroup {
			// This cannot hit another group. The group's ID is not reused while the group has members, and
			// IDs are assigned in sequence, so one that was just freed is not reused yet either.
			killGroup(cmd.Process)
		}
		_ = p.job.Close() // nothing more can be done about a process that remains

		p.mu.Lock()
		p.ended = true
		p.mu.Unlock()
		p.exit = exitCode(cmd.ProcessState)
		close(p.done)
		stop()

		if !closed {
			l.mu.Lock()
			delete(l.procs, p)
			l.mu.Unlock()
			l.wg.Done()
		}
	}()

	if closed {
		p.Close()
		return nil, &gat.Error{Class: gat.Permanent, Op: gat.OpRun, Err: gat.ErrClosed}
	}
	return p, nil
}

// start starts the command with a pipe for each of its three streams.
func (p *process) start() error {
	var childEnds, parentEnds [3]*os.File
	for i := range 3 {
		r, w, err := os.Pipe()
		if err != nil {
			closeAll(slices.Concat(childEnds[:i], parentEnds[:i]))
			return err
		}
		childEnds[i] = w
		parentEnds[i] = r
		if i == 0 {
			childEnds[i] = r
			parentEnds[i] = w
		}
	}

	p.cmd.Stdin = childEnds[0]
	p.cmd.Stdout = childEnds[1]
	p.cmd.Stderr = childEnds[2]
	p.stdin = parentEnds[0]
	p.stdout = parentEnds[1]
	p.stderr = parentEnds[2]
	var err error
	p.job, err = jobobject.Start(p.cmd)
	closeAll(childEnds[:])
	if err != nil {
		closeAll(parentEnds[:])
	}
	return err
}

func closeAll(files []*os.File) {
	for _, f := range files {
		f.Close()
	}
}

func (p *process) Stdin() io.WriteCloser { return p.stdin }
func (p *process) Stdout() io.Reader     { return p.stdout }
func (p *process) Stderr() io.Reader     { return p.stderr }

// Wait waits for the process itself to exit, not for its background processes.
func (p *process) Wait() (int, error) {
	<-p.done
	return p.exit, nil
}

// Close kills the process with its group and ends its streams.
func (p *process) Close() error {
	p.mu.Lock()
	if !p.ended {
		killGroup(p.cmd.Process)
	}
	p.mu.Unlock()
	closeAll([]*os.File{p.stdin, p.stdout, p.stderr})
	<-p.done
	return nil
}

package shell

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
)

// Run starts a command at the host.
func (l *Login) Run(ctx context.Context, c gat.Command) (gat.Process, error) {
	if err := c.Validate(); err != nil {
		return nil, l.Fault(gat.OpRun, Problem(gat.Invalid, "", err))
	}
	body := "exec " + commandLine(c.Argv, c.Env)
	if !l.cfg.Signals {
		// The shell waits for the command in order to report its status. The shell's own messages about
		// signals are discarded.
		body = "exec 3>&2 2>/dev/null; (exec " + commandLine(c.Argv, c.Env) + " 2>&3 3>&-); exit $?"
	}
	p, err := within(ctx, startGrace, func() (*process, error) { return l.start(ctx, c.Dir, body) }, func(p *process) { p.Close() })
	if err != nil {
		return nil, l.Fault(gat.OpRun, err)
	}
	return p, nil
}

// start runs a shell script on the host. It returns once the frames have arrived on both streams, so that
// all further output is the script's.
func (l *Login) start(ctx context.Context, dir, body string) (p *process, err error) {
	n := newNonce()
	script, err := n.render(dir, body)
	if err != nil {
		return nil, err
	}
	err = l.retryRefused(ctx, func() error {
		s, err := l.open(ctx)
		if err == nil {
			p, err = l.begin(ctx, s, l.release, n, dir, script)
		}
		return err
	})
	return p, err
}

// begin runs a script in a fresh session, and calls release when the session is over.
func (l *Login) begin(ctx context.Context, s Session, release func(), n nonce, dir, script string) (*process, error) {
	p := &process{l: l, s: s, release: release, ended: make(chan struct{})}
	l.mu.Lock()
	l.procs[p] = struct{}{}
	l.mu.Unlock()
	p.unwatch = context.AfterFunc(ctx, func() { p.end(context.Cause(ctx)) })
	go p.monitor() // ends with the session, which Close of the login waits for

	fail := func(err error) (*process, error) {
		p.end(err)
		if errors.Is(err, ErrRefused) {
			<-p.ended // wait until the session's slot is free
		}
		if ctx.Err() != nil && !errors.Is(err, ctx.Err()) {
			err = fmt.Errorf("%w: %w", err, context.Cause(ctx))
		}
		return nil, err
	}

	// The reply to the first Exec shows that the server executes commands at all. Later replies are not
	// awaited, which saves a round trip.
	sure := l.execWorks.Load()
	err := s.Exec(Exec(len(script)), sure)
	if errors.Is(err, ErrNoExec) {
		return fail(Problem(gat.Denied, "ask the host's administrator whether the account is limited to file transfers", err))
	}
	if err == nil {
		_, err = io.WriteString(s, script)
	}
	if err != nil && err != io.EOF { // after EOF, the output so far gives a better error
		return fail(l.Lost(err))
	}

	type frame struct {
		word  string
		noise []byte
		err   error
	}
	stderr := make(chan frame, 1)
	began := l.Spawn(func() {
		var f frame
		_, p.stderr, f.noise, f.err = awaitFrame(s.Stderr(), n)
		if f.err != nil && !errors.Is(f.err, errNoFrame) {
			p.end(f.err) // otherwise reading standard output would block forever
		}
		stderr <- f
	})
	if !began {
		return fail(l.Gone())
	}

	var out frame
	out.word, p.stdout, out.noise, out.err = awaitFrame(s, n)
	cut := errors.Is(out.err, errNoFrame) && p.cutOff()
	if out.err != nil {
		p.end(out.err)
	}
	errs := <-stderr

	if out.err != nil || errs.err != nil {
		return fail(l.startError(ctx, cut, s.Why(), out.err, errs.err, append(out.noise, errs.noise...)))
	}

	if out.word == "-" {
		text, _ := io.ReadAll(io.LimitReader(p.stderr, 4096))
		class := gat.NotFound
		if !bytes.Contains(text, []byte("such file")) && !bytes.Contains(text, []byte("can't cd")) {
			class = gat.Permanent
		}
		return fail(Problem(class, "", fmt.Errorf("cannot change to the working directory %s: %s", dir, lastLine(text))))
	}

	pid, _ := strconv.Atoi(out.word)
	p.pid.Store(int64(pid))
	l.execWorks.Store(true)
	return p, nil
}

// cutOff reports whether a session whose output has ended is over without an exit status, which indicates
// a broken connection. A shell that refuses the command does have an exit status. This check is needed
// because a broken connection ends its sessions before the login notices.
func (p *process) cutOff() bool {
	select {
	case <-p.ended:
		_, reported := p.s.Status()
		return !reported
	case <-time.After(killTimeout):
		return false
	}
}

// startError returns the error for a command that did not start.
func (l *Login) startError(ctx context.Context, cut bool, why, out, errs error, noise []byte) error {
	err := out
	if err == nil || (errors.Is(err, errNoFrame) && errs != nil) {
		err = errs
	}

	lastOutput := ""
	if line := lastLine(noise); line != "" {
		lastOutput = fmt.Sprintf(" (last output: %q)", line)
	}

	switch {
	case ctx.Err() != nil:
		return fmt.Errorf("the command has not started%s: %w", lastOutput, context.Cause(ctx))
	case errors.Is(err, errNoise):
		return Problem(gat.Permanent, "check ~/.bashrc, ~/.profile and the other startup files on the host", err)
	case errors.Is(err, errNoFrame):
		if lost := l.Lost(why); lost != nil {
			return lost
		}
		if bytes.Contains(noise, []byte("sftp connections only")) { // OpenSSH's internal-sftp
			return Problem(gat.Denied, "ask the host's administrator for an account that may run commands",
				errors.New("the account may only transfer files, and cannot run commands"))
		}
		if Expired(string(noise)) { // a login by key succeeds even with an expired password
			return Problem(gat.Denied, HintExpired,
				errors.New("the account cannot run commands, because its password has expired"))
		}
		if cut {
			return Problem(gat.Transient, "", fmt.Errorf("%w%s", err, lastOutput))
		}
		return Problem(gat.Denied, "check that the account has a login shell, and that the host has /bin/sh and dd", fmt.Errorf("%w%s", err, lastOutput))
	}
	return l.Lost(err)
}

// lastLine returns the last non-blank line of text, made printable.
func lastLine(text []byte) string {
	s := strings.TrimSpace(string(text))
	if i := strings.LastIndexByte(s, '\n'); i >= 0 {
		s = s[i+1:]
	}
	return Printable(strings.TrimSpace(s))
}

// A process is a command that runs over a session.
type process struct {
	l       *Login
	s       Session
	release func() // frees the session's slot
	pid     atomic.Int64
	unwatch func() bool

	stdout, stderr io.Reader

	once  sync.Once
	ended chan struct{} // closed when the session is over

	mu    sync.Mutex
	cause error // why this side ended the process
}

// monitor waits for the end of the session.
func (p *process) monitor() {
	p.s.Wait()
	p.unwatch()
	p.l.mu.Lock()
	delete(p.l.procs, p)
	p.l.mu.Unlock()
	p.release()
	close(p.ended)
}

func (p *process) Stdin() io.WriteCloser { return stdin{p.s} }

func (p *process) Stdout() io.Reader { return p.stdout }

func (p *process) Stderr() io.Reader { return p.stderr }

// stdin is the write side of a session.
type stdin struct{ s Session }

func (s stdin) Write(b []byte) (int, error) {
	n, err := s.s.Write(b)
	if err == io.EOF {
		err = io.ErrClosedPipe
	}
	return n, err
}

func (s stdin) Close() error {
	if err := s.s.CloseWrite(); err != nil && err != io.EOF {
		return err
	}
	return nil
}

// Wait waits for the command to end and returns its exit status. Unread output remains readable, but a
// command with more than 2 MiB of unread output blocks.
func (p *process) Wait() (int, error) {
	<-p.ended
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.cause != nil {
		return -1, p.l.Fault(gat.OpRun, p.cause)
	}
	if status, ok := p.s.Status(); ok {
		return status, nil
	}
	if lost := p.l.Lost(p.s.Why()); lost != nil {
		return -1, p.l.Fault(gat.OpRun, lost)
	}
	return -1, p.l.Fault(gat.OpRun, Problem(gat.Transient, "", errors.New("the server did not report the command's exit status")))
}

// Close asks the server to kill the command and closes the session.
func (p *process) Close() error {
	p.end(errClosed)
	return nil
}

// end kills the command, unless it has already exited, and closes the session. Only the first call has an
// effect.
func (p *process) end(cause error) {
	p.once.Do(func() {
		select {
		case <-p.ended:
			p.s.Close()
			return
		default:
		}
		if _, ok := p.s.Status(); ok { // the command has exited; only its output remains
			p.s.Close()
			return
		}

		p.mu.Lock()
		p.cause = cause
		p.mu.Unlock()

		// Most servers kill the whole process group on request. For the others, the pid from the frame is
		// killed with a separate command.
		if !p.l.Spawn(func() {
			killed := make(chan bool, 1)
			p.l.Spawn(func() {
				killed <- p.s.Kill()
			})
			timer := time.NewTimer(killTimeout)
			defer timer.Stop()
			select {
			case ok := <-killed:
				if pid := int(p.pid.Load()); !ok && pid > 1 {
					p.l.kill(pid)
				}
			case <-timer.C:
			case <-p.l.done:
			}
			p.s.Close()
		}) {
			p.s.Close()
		}
	})
}

// kill ends the process group of pid, or pid alone when it leads none.
func (l *Login) kill(pid int) {
	ctx, cancel := context.WithTimeout(l.ctx, killTimeout)
	defer cancel()
	n := newNonce()
	script, err := n.render("", fmt.Sprintf("kill -KILL -%d 2>/dev/null || kill -KILL %d", pid, pid))
	if err != nil {
		return
	}
	// This session takes no slot, because the process that it kills holds one and waits for it.
	s, err := l.line.Open(ctx)
	if err != nil {
		return
	}
	if p, err := l.begin(ctx, s, func() {}, n, "", script); err == nil {
		_, _ = p.Wait()
	}
}

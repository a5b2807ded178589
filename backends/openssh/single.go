package openssh

import (
	"context"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strconv"
	"sync"
	"sync/atomic"

	"github.com/zorilla-grid/zorilla/backends/shell"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/jobobject"
)

// failStatus is the exit status of ssh when it fails itself. A remote command may exit with the same
// status.
const failStatus = 255

// singleLine is a [shell.Line] that runs a separate ssh process, with its own connection, for each
// session. The failure of one session does not affect the others.
type singleLine struct {
	p       program
	to      address
	dir     string
	options []string
	env     []string

	logs atomic.Int64
	once sync.Once
	cut  chan struct{}
}

// openSingle checks that ssh can log in, and returns a login that uses a singleLine.
func (b Backend) openSingle(ctx context.Context, p program, t gat.Target, to address) (gat.Login, error) {
	dir, err := newDir()
	if err != nil {
		return nil, err
	}
	n := &singleLine{p: p, to: to, dir: dir, env: p.environment("", ""), cut: make(chan struct{})}
	l, err := n.login(ctx, b, t)
	if err != nil {
		removeDir(dir)
	}
	return l, err
}

func (n *singleLine) login(ctx context.Context, b Backend, t gat.Target) (gat.Login, error) {
	c := &connector{b: b, p: n.p, t: t, to: n.to}
	if err := c.findConfig(n.dir); err != nil {
		return nil, err
	}

	s, err := n.p.resolve(ctx, n.env, c.options, n.to)
	if err != nil {
		return nil, err
	}
	n.options = slices.Concat(c.options, b.options(s, false, "INFO"), []string{"-S", "none"})
	if !n.p.version.before(version{7, 6}) {
		n.options = append(n.options, "-o", "RemoteCommand=none")
	}

	first := n.session()
	defer first.Close()
	ctx, cancel := context.WithTimeout(ctx, loginSteps*b.Timeout)
	defer cancel()
	unwatch := context.AfterFunc(ctx, func() { first.Close() })

	err = first.Exec("exit", false)
	if err == nil {
		_ = first.CloseWrite()
		first.Wait()
		err = first.Why()
	}
	if !unwatch() {
		err = fmt.Errorf("ssh did not finish logging in: %w", context.Cause(ctx))
	}
	if err != nil {
		return nil, err
	}

	return shell.New(n, shell.Config{URL: t.URL.Redacted(), Host: n.to.String(), Sessions: b.Sessions}), nil
}

// Wait implements [shell.Line].
func (n *singleLine) Wait() error {
	<-n.cut
	removeDir(n.dir)
	return io.EOF
}

// Cut implements [shell.Line].
func (n *singleLine) Cut() { n.once.Do(func() { close(n.cut) }) }

// Open implements [shell.Line].
func (n *singleLine) Open(context.Context) (shell.Session, error) {
	select {
	case <-n.cut:
		return nil, shell.ErrBroken
	default:
		return n.session(), nil
	}
}

func (n *singleLine) session() *singleSession {
	return &singleSession{line: n, done: make(chan struct{}), log: filepath.Join(n.dir, "log"+strconv.FormatInt(n.logs.Add(1), 10))}
}

// A singleSession is an ssh process.
type singleSession struct {
	line *singleLine
	log  string // file to which ssh writes its own messages
	done chan struct{}

	streams

	mu      sync.Mutex
	cmd     *exec.Cmd
	closed  bool
	logText string // contents of log, set when ssh has exited
}

// Exec implements [shell.Session].
func (s *singleSession) Exec(command string, _ bool) error { return s.begin(command) }

// Subsystem implements [shell.Session].
func (s *singleSession) Subsystem(name string) error { return s.begin(name, "-s") }

func (s *singleSession) begin(command string, flags ...string) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return net.ErrClosed
	}
	s.closed = true // reset below if ssh starts

	args := slices.Concat(s.line.options, flags, []string{"-E", s.log}, s.line.to.args(), []string{command})
	cmd := exec.Command(s.line.p.path, args...)
	cmd.Env = s.line.env
	detach(cmd)

	var job jobobject.Job
	ours, theirs, err := newStreams()
	if err == nil {
		cmd.Stdin, cmd.Stdout, cmd.Stderr = theirs[0], theirs[1], theirs[2]
		if job, err = jobobject.Start(cmd); err != nil {
			ours.close()
		}
		closeAll(theirs)
	}
	if err != nil {
		close(s.done)
		return fmt.Errorf("start %s: %w", s.line.p.path, err)
	}

	s.streams, s.cmd, s.closed = ours, cmd, false
	go func() { // exits when ssh exits
		_ = cmd.Wait()
		_ = job.Close() // nothing more can be done about a process that remains
		logData, _ := os.ReadFile(s.log)
		os.Remove(s.log)
		s.mu.Lock()
		s.logText = string(logData[max(0, len(logData)-maxStderr):])
		s.mu.Unlock()
		close(s.done)
	}()

	return nil
}

// Wait implements [shell.Session].
func (s *singleSession) Wait() { <-s.done }

// Status implements [shell.Session].
func (s *singleSession) Status() (int, bool) {
	select {
	case <-s.done:
	default:
		return 0, false
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.cmd == nil {
		return 0, false
	}
	status := s.cmd.ProcessState.ExitCode()
	return status, status >= 0 && (status != failStatus || s.logText == "")
}

// Why implements [shell.Session].
func (s *singleSession) Why() error {
	<-s.done
	if _, ok := s.Status(); ok || s.cmd == nil || s.logText == "" {
		return nil
	}
	return explain(s.logText, s.line.to, false)
}

// Kill implements [shell.Session]. It returns false, because ssh does not forward signals.
func (s *singleSession) Kill() bool { return false }

// Close implements [shell.Session].
func (s *singleSession) Close() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.closed {
		return nil
	}
	s.closed = true
	if s.cmd == nil {
		close(s.done)
		return nil
	}
	s.streams.close()
	_ = s.cmd.Process.Kill()
	return nil
}

package ssh

import (
	"errors"
	"fmt"
	"io"
	"net"
	"os"
	"os/exec"
	"strings"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/jobobject"
)

const (
	maxProxyStderr   = 4 << 10     // bytes retained from the end of a ProxyCommand's standard error
	proxyExitTimeout = time.Second // time for a command whose connection broke to exit and print the reason
)

// A proxyConn is a connection over the standard input and output of the user's ProxyCommand. The command
// has no terminal. Closing the connection kills the command and its descendants.
type proxyConn struct {
	io.WriteCloser
	io.Reader
	command string
	cmd     *exec.Cmd
	once    sync.Once
	ended   chan struct{} // closed when the command has exited

	mu     sync.Mutex
	stderr []byte
	err    error // result of cmd.Wait; valid once ended is closed
}

// startProxy starts a ProxyCommand as ssh does: with the user's shell, as `exec COMMAND`. This text, which
// the user wrote, is the only one that a local shell interprets.
func startProxy(command string) (*proxyConn, error) {
	p := &proxyConn{command: command, cmd: shellCommand(command), ended: make(chan struct{})}
	fail := func(err error) (*proxyConn, error) {
		return nil, problem(gat.Permanent, "", fmt.Errorf("start the ProxyCommand `%s`: %w", printable(command), err))
	}

	var err error
	if p.WriteCloser, err = p.cmd.StdinPipe(); err != nil {
		return fail(err)
	}

	// Unlike StdoutPipe, this pipe remains readable after the command has exited.
	r, w, err := os.Pipe()
	if err != nil {
		return fail(err)
	}
	p.Reader = r
	p.cmd.Stdout = w
	p.cmd.Stderr = (*proxyStderr)(p)
	p.cmd.WaitDelay = proxyExitTimeout

	job, err := jobobject.Start(p.cmd)
	w.Close()
	if err != nil {
		r.Close()
		return fail(err)
	}

	go func() { // exits when the command is killed, at the latest
		err := p.cmd.Wait()
		killGroup(p.cmd) // kills the command's background processes
		_ = job.Close()  // nothing more can be done about a process that remains
		p.mu.Lock()
		p.err = err
		close(p.ended)
		p.mu.Unlock()
	}()

	return p, nil
}

// Close kills the command and its descendants.
func (p *proxyConn) Close() error {
	p.once.Do(func() {
		p.WriteCloser.Close()
		p.mu.Lock()
		select {
		case <-p.ended: // do not kill a command that has exited, because its process ID may have been reused
		default:
			killGroup(p.cmd)
		}
		p.mu.Unlock()
		p.Reader.(io.Closer).Close()
	})
	return nil
}

// failure returns the error for an SSH handshake that failed over the command's connection.
func (p *proxyConn) failure(h *hop, timedOut bool, err error) error {
	at := fmt.Sprintf("SSH handshake with %s through the ProxyCommand `%s`", h.addr(), printable(p.command))
	output := func() string {
		p.mu.Lock()
		defer p.mu.Unlock()
		if s := strings.Join(lines(string(p.stderr)), "; "); s != "" {
			return " (its output: " + s + ")"
		}
		return ""
	}

	if timedOut {
		return problem(gat.Transient, "run the command yourself, and check that it connects without prompting: as a ProxyCommand it has no terminal",
			fmt.Errorf("%s: the command did not complete the handshake within %v%s: %w", at, h.timeout, output(), errTimeout))
	}

	select {
	case <-p.ended:
	case <-time.After(proxyExitTimeout):
	}
	p.mu.Lock()
	end := p.err
	p.mu.Unlock()

	exit, ok := errors.AsType[*exec.ExitError](end)
	switch {
	case ok && exit.ExitCode() >= 0:
		class := gat.Transient
		hint := "run the command in a terminal to see the details"
		if code := exit.ExitCode(); code == 126 || code == 127 {
			class = gat.Permanent
			hint = "check that the command is installed and executable"
		}
		return problem(class, hint, fmt.Errorf("%s: the command exited with status %d%s: %w", at, exit.ExitCode(), output(), err))
	case broken(err) || errors.Is(err, os.ErrClosed):
		return problem(gat.Transient, "run the command in a terminal to see the details", fmt.Errorf("%s: the command closed the connection%s: %w", at, output(), err))
	}
	return problem(gat.Permanent, "check that the command connects to an SSH server and prints nothing else to standard output", fmt.Errorf("%s: the command's response is not from an SSH server%s: %w", at, output(), err))
}

// proxyStderr is a writer that retains the end of a ProxyCommand's standard error.
type proxyStderr proxyConn

func (p *proxyStderr) Write(b []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stderr = append(p.stderr, b...)
	if over := len(p.stderr) - maxProxyStderr; over > 0 {
		p.stderr = append(p.stderr[:0], p.stderr[over:]...)
	}
	return len(b), nil
}

func (p *proxyConn) LocalAddr() net.Addr  { return proxyAddr{} }
func (p *proxyConn) RemoteAddr() net.Addr { return proxyAddr{} }

var errNoDeadlines = errors.New("a ProxyCommand connection does not support deadlines")

func (p *proxyConn) SetDeadline(time.Time) error      { return errNoDeadlines }
func (p *proxyConn) SetReadDeadline(time.Time) error  { return errNoDeadlines }
func (p *proxyConn) SetWriteDeadline(time.Time) error { return errNoDeadlines }

// proxyAddr is the placeholder address of a ProxyCommand's connection.
type proxyAddr struct{}

func (proxyAddr) Network() string { return "proxy" }
func (proxyAddr) String() string  { return "ProxyCommand" }

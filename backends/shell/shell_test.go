//go:build linux

package shell_test

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"sync"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/zorilla-grid/zorilla/backends/shell"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gattest"
)

// here is a shell.Line to this machine.
type here struct {
	noise  string // shell code that imitates a startup file
	refuse int    // number of sessions to refuse at first

	mu    sync.Mutex
	tries int
	once  sync.Once
	cut   chan struct{}
}

func (h *here) Wait() error { <-h.cut; return io.EOF }
func (h *here) Cut()        { h.once.Do(func() { close(h.cut) }) }

func (h *here) Open(context.Context) (shell.Session, error) {
	h.mu.Lock()
	defer h.mu.Unlock()
	select {
	case <-h.cut:
		return nil, shell.ErrBroken
	default:
	}
	if h.tries++; h.tries <= h.refuse {
		return nil, fmt.Errorf("%w: no room", shell.ErrRefused)
	}
	return &process{line: h, over: make(chan struct{})}, nil
}

// process implements shell.Session.
type process struct {
	line          *here
	over          chan struct{}
	cmd           *exec.Cmd
	in, out, errs *os.File

	starting sync.Mutex // Close may be called during Exec
	closed   bool

	mu    sync.Mutex
	state *os.ProcessState
}

func (p *process) Exec(command string, _ bool) error {
	p.starting.Lock()
	defer p.starting.Unlock()
	if p.closed {
		return io.EOF
	}
	p.cmd = exec.Command("/bin/sh", "-c", p.line.noise+"\n"+command)
	p.cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	var ends [6]*os.File
	for i := 0; i < 6; i += 2 {
		var err error
		if ends[i], ends[i+1], err = os.Pipe(); err != nil {
			return err
		}
	}
	p.cmd.Stdin = ends[0]
	p.cmd.Stdout = ends[3]
	p.cmd.Stderr = ends[5]
	p.in = ends[1]
	p.out = ends[2]
	p.errs = ends[4]
	err := p.cmd.Start()
	ends[0].Close()
	ends[3].Close()
	ends[5].Close()
	if err != nil {
		close(p.over)
		return err
	}
	ended := make(chan struct{})
	go func() { // ends with the process
		p.cmd.Wait()
		p.mu.Lock()
		p.state = p.cmd.ProcessState
		p.mu.Unlock()
		close(ended)
	}()
	go func() { // ends with the process or the line
		select {
		case <-ended:
		case <-p.line.cut:
			p.in.Close()
			p.out.Close()
			p.errs.Close()
		}
		close(p.over)
	}()
	return nil
}

func (p *process) Subsystem(string) error { return errors.New("no subsystems") }

func (p *process) Kill() bool { return false }

func (p *process) Status() (int, bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.state == nil {
		return 0, false
	}
	ws := p.state.Sys().(syscall.WaitStatus)
	return ws.ExitStatus(), ws.Exited()
}

func (p *process) Wait()             { <-p.over }
func (p *process) Why() error        { return nil }
func (p *process) Stderr() io.Reader { return pipe{p.errs} }
func (p *process) CloseWrite() error { return p.in.Close() }

func (p *process) Read(b []byte) (int, error) { return pipe{p.out}.Read(b) }

func (p *process) Write(b []byte) (int, error) {
	n, err := p.in.Write(b)
	if err != nil {
		err = io.EOF
	}
	return n, err
}

func (p *process) Close() error {
	p.starting.Lock()
	defer p.starting.Unlock()
	if p.cmd == nil {
		if !p.closed {
			close(p.over)
		}
		p.closed = true
		return nil
	}
	p.in.Close()
	p.out.Close()
	return p.errs.Close()
}

// pipe is a reader that returns EOF after its file is closed.
type pipe struct{ f *os.File }

func (p pipe) Read(b []byte) (int, error) {
	n, err := p.f.Read(b)
	if errors.Is(err, os.ErrClosed) {
		err = io.EOF
	}
	return n, err
}

func login(t testing.TB, h *here) *shell.Login {
	t.Helper()
	h.cut = make(chan struct{})
	l := shell.New(h, shell.Config{URL: "here:", Host: "here", Sessions: 4})
	t.Cleanup(func() { l.Close() })
	return l
}

// The login passes the conformance suite over a line that does not report signals and whose startup file
// prints output. Package ssh runs the suite over a line that reports signals.
func TestConformance(t *testing.T) {
	t.Parallel()
	gattest.Test(t, gattest.Harness{
		Dir:          t.TempDir(),
		Find:         gattest.Processes,
		Foreign:      "4000000000.1.00000000",
		MissesStrays: true,
		Open:         func(t testing.TB) gat.Login { return login(t, &here{noise: "echo welcome; echo welcome >&2"}) },
	})
}

// The shell's own message about a killed command does not appear in the command's error output.
func TestShellSignalMessageIsHidden(t *testing.T) {
	t.Parallel()
	l := login(t, &here{})
	p, err := l.Run(t.Context(), gat.Command{Argv: []string{"/bin/sh", "-c", "echo mine >&2; kill -SEGV $$"}})
	if err != nil {
		t.Fatal(err)
	}
	defer p.Close()
	var errs bytes.Buffer
	io.Copy(&errs, p.Stderr())
	if code, err := p.Wait(); code != 128+11 || err != nil || errs.String() != "mine\n" {
		t.Errorf("status %d, %v; error output %q", code, err, errs.String())
	}
}

// A refused session is retried for a limited time.
func TestRefused(t *testing.T) {
	t.Parallel()
	l := login(t, &here{refuse: 2})
	p, err := l.Run(t.Context(), gat.Command{Argv: []string{"true"}})
	if err != nil {
		t.Fatal(err)
	}
	if code, err := p.Wait(); code != 0 || err != nil {
		t.Errorf("status %d, %v", code, err)
	}
	p.Close()
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		cancel()
		never := login(t, &here{refuse: 1 << 30})
		if _, err := never.Status(ctx, "1.1.1"); err == nil {
			t.Error("Status succeeded with a cancelled context")
		}
		_, err := never.Run(t.Context(), gat.Command{Argv: []string{"true"}})
		if gat.ClassOf(err) != gat.Transient || !errors.Is(err, shell.ErrRefused) || !strings.Contains(err.Error(), "MaxSessions") {
			t.Errorf("%v", err)
		}
	})
}

// A crowded line has no session for any caller, and never completes an additional connection.
type crowded struct {
	here
	spares *shell.Spares[int]
}

func (c *crowded) Open(ctx context.Context) (shell.Session, error) {
	s, err := c.here.Open(ctx)
	if err != nil {
		return nil, c.spares.Use(ctx, err, func(int) error { return shell.ErrRefused })
	}
	return s, nil
}

// While one caller makes an additional connection, another keeps asking the login's own connection for a session.
func TestRefusedWhileSpareIsPending(t *testing.T) {
	t.Parallel()
	synctest.Test(t, func(t *testing.T) {
		dialing := make(chan struct{})
		line := &crowded{here: here{refuse: 1 << 30, cut: make(chan struct{})}}
		line.spares = shell.NewSpares(1, func(ctx context.Context) (int, error) {
			close(dialing)
			<-ctx.Done()
			return 0, ctx.Err()
		}, func(int) {})
		l := shell.New(line, shell.Config{URL: "here:", Host: "here", Sessions: 4})
		defer l.Close()

		var dialer sync.WaitGroup
		defer dialer.Wait()
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		dialer.Go(func() { _, _ = l.Run(ctx, gat.Command{Argv: []string{"true"}}) })
		<-dialing

		began := time.Now()
		_, err := l.Run(watched(t), gat.Command{Argv: []string{"true"}})
		if !errors.Is(err, shell.ErrRefused) || time.Since(began) < time.Minute {
			t.Errorf("after %v: %v; want a refusal after a minute", time.Since(began), err)
		}
	})
}

func TestExpired(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]bool{
		"You are required to change your password immediately (administrator enforced).\r\nNew password: ": true,
		"Enter a new PIN having from 4 to 8 digits:":                                                       true,
		"Your password has expired.":                                                                       true,
		"Warning: your password will expire in 5 days.\r\nPassword: ":                                      false,
		"Wait for the tokencode to change, then enter the new tokencode: ":                                 false,
		"": false,
	} {
		if got := shell.Expired(text); got != want {
			t.Errorf("%q: %v", text, got)
		}
	}
}

func TestLines(t *testing.T) {
	t.Parallel()
	got := shell.Lines("\x1b[2Jone\r\n\n  two\u202e \xff\n" + strings.Repeat("x", 500) + "\n" + strings.Repeat("y\n", 1000))
	if len(got) > 60 || got[0] != "?[2Jone" || strings.ContainsAny(strings.Join(got, ""), "\x1b\u202e\r") || len(got[2]) != 203 {
		t.Errorf("%d lines, %q", len(got), got[:3])
	}
}

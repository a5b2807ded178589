//go:build unix

package ssh_test

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	gossh "golang.org/x/crypto/ssh"

	"github.com/zorilla-grid/zorilla/backends/shell"
	"github.com/zorilla-grid/zorilla/backends/ssh"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/gattest"
)

func TestExec(t *testing.T) {
	t.Parallel()
	// Every login shell must parse this line in the same way. After a change, run TestLoginShells with all
	// shells installed.
	want := `exec /bin/sh -c 'eval "$(dd iflag=fullblock bs=1234 count=1 2>/dev/null || dd bs=1 count=1234 2>/dev/null)"'`
	if got := shell.Exec(1234); got != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
}

var execForm = regexp.MustCompile(`^exec /bin/sh -c 'eval "\$\(dd iflag=fullblock bs=[0-9]+ count=1 2>/dev/null \|\| dd bs=1 count=[0-9]+ 2>/dev/null\)"'$`)

// TestLoginShells runs a command through each installed login shell.
func TestLoginShells(t *testing.T) {
	t.Parallel()
	var every []byte
	for c := 1; c < 256; c++ {
		every = append(every, byte(c))
	}
	args := []string{string(every), "", "'", "\n\n", "!", "$x", "é", "-n", "end\n"}
	for _, name := range []string{"sh", "bash", "dash", "ksh", "mksh", "zsh", "csh", "tcsh", "fish", "busybox"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			path, err := exec.LookPath(name)
			if err != nil {
				t.Skipf("%s is not installed", name)
			}
			s, tg := setup(t, "h")
			shell := []string{path}
			if name == "busybox" {
				shell = append(shell, "sh")
			}
			home := t.TempDir() // fish creates its configuration and data directories
			env := []string{"env", "HOME=" + home, "XDG_CONFIG_HOME=" + home, "XDG_DATA_HOME=" + home, "XDG_CACHE_HOME=" + home}
			s.shell = func(line string) []string { return slices.Concat(env, shell, []string{"-c", line}) }
			l := login(t, ssh.Backend{}, tg)
			out, errs, code := gattest.Output(t, l, append([]string{"/bin/sh", "-c", `for a; do printf '%s\0' "$a"; done; printf err >&2; exit 7`, "x"}, args...)...)
			if want := strings.Join(args, "\x00") + "\x00"; out != want || errs != "err" || code != 7 {
				t.Errorf("output %q, want %q; error output %q, status %d", out, want, errs, code)
			}
			for _, line := range s.state().lines {
				if !execForm.MatchString(line) {
					t.Errorf("the login shell received the unexpected command line %q", line)
				}
			}
		})
	}
}

// noisy returns a login shell that runs the script before, and then the requested command.
func noisy(before string) func(string) []string {
	return func(line string) []string { return []string{"/bin/sh", "-c", before + "\n" + line} }
}

func TestStartupFileOutput(t *testing.T) {
	t.Parallel()
	for name, before := range map[string]string{
		"text":       `echo welcome; echo stty: not a typewriter >&2; printf 'no newline'`,
		"much":       `i=0; while [ $i -lt 2000 ]; do echo "noise of line $i that is a little longer"; echo "and on stderr" >&2; i=$((i+1)); done`,
		"trace":      `set -vx`,
		"trace all":  `SHELLOPTS=xtrace:verbose; export SHELLOPTS`,
		"environ":    `PS4=x; IFS=abc; CDPATH=/; ENV=/etc/profile; export IFS CDPATH ENV PS4`,
		"stdin kept": `cat </dev/null`,
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, tg := setup(t, "h")
			s.shell = noisy(before)
			if name == "trace all" {
				s.shell = func(line string) []string {
					return []string{"/usr/bin/env", "SHELLOPTS=xtrace:verbose", "/bin/sh", "-c", line}
				}
			}
			l := login(t, ssh.Backend{}, tg)
			data := make([]byte, 300_000)
			rand.Read(data)
			p, err := l.(gat.Runner).Run(t.Context(), gat.Command{Argv: []string{"cat"}, Env: []string{"A=b"}, Dir: "/"})
			if err != nil {
				t.Fatal(err)
			}
			defer p.Close()
			go func() { // exits when the process exits
				p.Stdin().Write(data)
				p.Stdin().Close()
			}()
			out, err := io.ReadAll(p.Stdout())
			if err != nil || !bytes.Equal(out, data) {
				t.Errorf("sent %d bytes through cat, and received %d bytes that differ (%v)", len(data), len(out), err)
			}
			if code, err := p.Wait(); code != 0 || err != nil {
				t.Errorf("status %d, %v", code, err)
			}
		})
	}
}

func TestCommandDoesNotStart(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		before  string
		wantErr []string
	}{
		"endless noise":        {`while :; do echo 'noise noise noise noise noise noise noise noise noise noise'; done`, []string{"bashrc"}},
		"endless noise on err": {`while :; do echo 'noise noise noise noise noise noise noise noise noise noise' >&2; done`, []string{"bashrc"}},
		"no shell":             {`echo This account is not available.; exit 1`, []string{"This account is not available"}},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s, tg := setup(t, "h")
			s.shell = noisy(c.before)
			l := login(t, ssh.Backend{}, tg)
			_, err := l.(gat.Runner).Run(t.Context(), gat.Command{Argv: []string{"true"}})
			for _, w := range c.wantErr {
				if err == nil || !strings.Contains(err.Error(), w) {
					t.Errorf("got error %v, want one that contains %q", err, w)
				}
			}
		})
	}
	t.Run("hangs", func(t *testing.T) {
		t.Parallel()
		s, tg := setup(t, "h")
		s.shell = noisy(`echo waiting for the quota server; exec sleep 1000`)
		l := login(t, ssh.Backend{}, tg)
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Second) // long enough for the shell to print its first line
		defer cancel()
		_, err := l.(gat.Runner).Run(ctx, gat.Command{Argv: []string{"true"}})
		if !errors.Is(err, context.DeadlineExceeded) || !strings.Contains(err.Error(), "quota server") {
			t.Errorf("%v", err)
		}
	})
	t.Run("refused", func(t *testing.T) {
		t.Parallel()
		s, tg := setup(t, "h")
		s.noExec = true
		l := login(t, ssh.Backend{}, tg)
		if _, err := l.(gat.Runner).Run(t.Context(), gat.Command{Argv: []string{"true"}}); gat.ClassOf(err) != gat.Denied {
			t.Errorf("%v", err)
		}
	})
	t.Run("session dropped", func(t *testing.T) { // a broken connection looks like this before the login detects it
		t.Parallel()
		s, tg := setup(t, "h")
		s.drops = true
		l := login(t, ssh.Backend{}, tg)
		if _, err := l.(gat.Runner).Run(t.Context(), gat.Command{Argv: []string{"true"}}); gat.ClassOf(err) != gat.Transient {
			t.Errorf("%v", err)
		}
	})
	t.Run("no directory", func(t *testing.T) {
		t.Parallel()
		_, tg := setup(t, "h")
		l := login(t, ssh.Backend{}, tg)
		_, err := l.(gat.Runner).Run(t.Context(), gat.Command{Argv: []string{"true"}, Dir: "/no/such dir"})
		if gat.ClassOf(err) != gat.NotFound || !strings.Contains(err.Error(), "/no/such dir") {
			t.Errorf("%v", err)
		}
	})
}

// If the server does not forward signals, Close kills the command by its PID.
func TestCloseKillsWithoutSignals(t *testing.T) {
	t.Parallel()
	t.Run("process", func(t *testing.T) { testWithoutSignals(t, func(_ gat.Login, p gat.Process) { p.Close() }) })
	t.Run("login", func(t *testing.T) { testWithoutSignals(t, func(l gat.Login, _ gat.Process) { l.Close() }) })
}

func testWithoutSignals(t *testing.T, closeIt func(gat.Login, gat.Process)) {
	t.Parallel()
	s, tg := setup(t, "h")
	s.noSignals = true
	l := login(t, ssh.Backend{}, tg)
	fifo := filepath.Join(t.TempDir(), "alive")
	if out, errs, code := gattest.Output(t, l, "mkfifo", fifo); code != 0 {
		t.Fatal(out, errs)
	}
	p, err := l.(gat.Runner).Run(t.Context(), gat.Command{Argv: []string{"/bin/sh", "-c", `exec 9>"$1"; sleep 60 & sleep 60`, "x", fifo}})
	if err != nil {
		t.Fatal(err)
	}
	f, err := os.Open(fifo) // blocks until the command opens the FIFO
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	closeIt(l, p)
	if code, err := p.Wait(); err == nil {
		t.Errorf("Wait on a closed process returned %d and no error", code)
	}
	f.SetReadDeadline(time.Now().Add(20 * time.Second))
	if _, err := f.Read(make([]byte, 1)); err != io.EOF {
		t.Errorf("the command's child processes still run: %v", err)
	}
}

func TestSessionLimit(t *testing.T) {
	t.Parallel()
	hold := func(t *testing.T, l gat.Login) gat.Process {
		t.Helper()
		p, err := l.(gat.Runner).Run(t.Context(), gat.Command{Argv: []string{"cat"}})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { p.Close() })
		return p
	}
	t.Run("client limit", func(t *testing.T) {
		t.Parallel()
		_, tg := setup(t, "h")
		l := login(t, ssh.Backend{Limits: shell.Limits{Sessions: 2}}, tg)
		first := hold(t, l)
		hold(t, l)
		ctx, cancel := context.WithTimeout(t.Context(), 100*time.Millisecond)
		defer cancel()
		if _, err := l.(gat.Runner).Run(ctx, gat.Command{Argv: []string{"true"}}); err == nil || !strings.Contains(err.Error(), " 2 ") || gat.ClassOf(err) != gat.Transient {
			t.Errorf("a third session: %v", err)
		}
		first.Stdin().Close() // frees a session for the next command
		hold(t, l)
	})
	// If the server allows one session per connection, the backend opens further connections, but only
	// when needed.
	t.Run("server limit", func(t *testing.T) {
		t.Parallel()
		s, tg := setup(t, "h")
		s.sessions = 1
		l := login(t, ssh.Backend{Limits: shell.Limits{Sessions: 3}}, tg)
		conns := func() int {
			s.mu.Lock()
			defer s.mu.Unlock()
			return s.conns
		}
		for range 5 {
			gattest.Output(t, l, "true")
		}
		if n := conns(); n != 1 {
			t.Errorf("sequential commands used %d connections, want 1", n)
		}
		first := hold(t, l)
		second := hold(t, l)
		for range 3 {
			if out, _, _ := gattest.Output(t, l, "echo", "again"); out != "again\n" {
				t.Errorf("output %q", out)
			}
		}
		if n := conns(); n != 3 {
			t.Errorf("three concurrent commands used %d connections, want 3", n)
		}
		second.Stdin().Close()
		if code, err := second.Wait(); code != 0 || err != nil {
			t.Errorf("a command on a spare connection exited with %d, %v", code, err)
		}
		l.Close()
		if _, err := first.Wait(); err == nil {
			t.Error("a command survived the closing of its login")
		}
	})
	// The user is not prompted for the password again to open a further connection.
	t.Run("server limit with a password", func(t *testing.T) {
		t.Parallel()
		s, tg, u := asking(t, insteadOfKey(gossh.ServerAuthCallbacks{
			PasswordCallback: func(gossh.ConnMetadata, []byte) (*gossh.Permissions, error) { return nil, nil }}), "sesame")
		s.sessions = 1
		l := login(t, ssh.Backend{}, tg)
		first := hold(t, l)
		_, err := l.(gat.Runner).Run(t.Context(), gat.Command{Argv: []string{"true"}})
		if err == nil || !strings.Contains(err.Error(), "MaxSessions") || gat.ClassOf(err) != gat.Transient {
			t.Errorf("a second session: %v", err)
		}
		if len(u.asked) != 1 {
			t.Errorf("the user was asked %q", u.asked)
		}
		first.Stdin().Close()
		if out, _, _ := gattest.Output(t, l, "echo", "again"); out != "again\n" {
			t.Errorf("output %q", out)
		}
	})
}

// TestHungHostRespectsContext uses a host that accepts commands, but neither starts them nor closes their sessions,
// like a host whose disks hang. Every operation must return soon after its context ends, and closing the
// login must release everything else.
func TestHungHostRespectsContext(t *testing.T) {
	t.Parallel()
	s, tg := setup(t, "h")
	s.stuck = true
	l := login(t, ssh.Backend{}, tg)
	var wg sync.WaitGroup
	for name, do := range map[string]func(context.Context) error{
		"run": func(ctx context.Context) error {
			_, err := l.(gat.Runner).Run(ctx, gat.Command{Argv: []string{"/bin/true"}})
			return err
		},
		"submit": func(ctx context.Context) error {
			_, err := l.Submit(ctx, gat.JobSpec{Argv: []string{"/bin/true"}})
			return err
		},
		"put": func(ctx context.Context) error {
			return l.(gat.Files).Put(ctx, "/x", 0o600, strings.NewReader("text"))
		},
		"get":    func(ctx context.Context) error { return l.(gat.Files).Get(ctx, "/x", io.Discard, -1) },
		"remove": func(ctx context.Context) error { return l.(gat.Files).Remove(ctx, "/x") },
	} {
		wg.Go(func() {
			ctx, cancel := context.WithTimeout(t.Context(), 200*time.Millisecond)
			defer cancel()
			if err := do(ctx); !errors.Is(err, context.DeadlineExceeded) {
				t.Errorf("%s: got error %v, want context.DeadlineExceeded", name, err)
			}
		})
	}
	wg.Wait()
	if err := l.Close(); err != nil {
		t.Error(err)
	}
}

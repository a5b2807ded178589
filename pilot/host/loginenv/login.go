// Package loginenv determines the environment that a user has in an interactive login on this host. A
// program started by "ssh host program" or by a batch scheduler lacks the settings that ~/.profile and
// ~/.bashrc add for conda, pyenv or module.
//
// Shell startup files may do anything: print text, wait for input, or start another shell or a long-lived
// agent. The login shell therefore runs in its own session, without input and with a timeout of a few
// seconds. It prints its environment between two random markers. [Variable] is set while the startup files
// run, so that they can skip slow steps.
//
// [Shells.Setup] runs the user's setup lines for a site on top of that environment.
package loginenv

import (
	"bytes"
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
)

// Variable is the environment variable that is set to 1 while this package runs the startup files.
const Variable = "ZORILLA_PROBE"

// Limits on the shells.
const (
	patience  = 5 * time.Second        // timeout for one start of the login shell
	endTime   = 3 * time.Second        // wait after each signal that should end a shell
	overEvery = 10 * time.Millisecond  // interval for polling whether the shell has ended
	drainTime = 100 * time.Millisecond // wait for the pipe of an exited shell, which a child may hold open
	maxAnswer = 8 << 20                // bytes of output, including text that startup files print first
)

// Shells runs shells and tracks them until they have exited. The zero value is ready to use.
type Shells struct {
	running sync.WaitGroup
	shell   string // replaces the user's login shell in tests
}

// Wait waits until all shells have exited, including those that have already answered or were abandoned.
// Once their contexts have ended, this takes some seconds at most.
func (s *Shells) Wait() { s.running.Wait() }

// Environment returns the environment that the user's interactive login shell passes to programs when it
// starts with base.
//
// If that fails, Environment returns an error together with a fallback: the environment of a
// non-interactive login shell or, failing that, base. Variables that belong to one connection are always
// removed.
func (s *Shells) Environment(ctx context.Context, base []string) ([]string, error) {
	if runtime.GOOS == "windows" {
		return base, nil
	}
	shell := s.shell
	if shell == "" {
		shell = userShell(ctx)
	}
	start := append(slices.Clone(base), Variable+"=1", "SHELL="+shell)
	if lookup(base, "TERM") == "" {
		start = append(start, "TERM=dumb")
	}
	// Many startup files start tmux or screen, unless the shell already runs inside one.
	start = append(start, "TMUX=none", "STY=none")
	var errs []error
	for _, interactive := range []bool{true, false} {
		env, err := s.ask(ctx, shell, interactive, start)
		if err == nil && interactive {
			return settle(env, base), nil
		}
		if err == nil {
			return settle(env, base), fmt.Errorf("the login shell %s answers only when it is not interactive: %w", shell, errors.Join(errs...))
		}
		errs = append(errs, err)
		if ctx.Err() != nil {
			break
		}
	}
	return settle(base, base), fmt.Errorf("the login shell %s does not tell its environment: %w", shell, errors.Join(errs...))
}

// ask starts the shell once and returns the environment that it prints.
func (s *Shells) ask(ctx context.Context, shell string, interactive bool, env []string) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	mark := rand.Text()
	// This command means the same in sh, csh, fish and nushell, and no alias replaces it.
	words := "echo " + mark + "; " + printer() + "; echo " + mark
	cmd := exec.Command(shell)
	csh := strings.HasSuffix(shell, "csh")
	switch {
	case csh && interactive: // with -c, csh has no prompt, which startup files use to detect an interactive shell
		cmd.Args = []string{"-" + filepath.Base(shell), "-i"}
		cmd.Stdin = strings.NewReader(words + "\n")
	case csh: // csh does not accept -l with -c
		cmd.Args = []string{"-" + filepath.Base(shell), "-c", words}
	case interactive:
		cmd.Args = []string{shell, "-l", "-i", "-c", words}
	default:
		cmd.Args = []string{shell, "-l", "-c", words}
	}
	cmd.Env = env
	if home := lookup(env, "HOME"); home != "" {
		if _, err := os.Stat(home); err == nil {
			cmd.Dir = home
		}
	}
	a := newAnswer(mark)
	cmd.Stdout = a
	err := s.run(ctx, cmd, a)
	if list := a.environment(); list != nil {
		return list, nil
	}
	switch {
	case errors.Is(ctx.Err(), context.DeadlineExceeded):
		err = fmt.Errorf("no answer within %v", patience)
	case err == nil:
		err = errors.New("it ended without an answer")
	}
	return nil, err
}

// printer returns a command that prints the environment with a NUL byte after each variable. Newlines
// would not do, because functions exported by bash have several lines.
func printer() string {
	if runtime.GOOS == "linux" {
		return "/usr/bin/env cat /proc/self/environ"
	}
	return "/usr/bin/env -0"
}

// run runs a shell in its own session. It returns when the shell exits, when its answer is complete, or
// when ctx ends. A shell that is still running then is ended in the background.
//
// A signal could interrupt a critical step. For example, pyenv then leaves a lock behind that blocks every
// later login. A shell that has not answered therefore gets no signal in its first seconds, even if ctx
// has ended. After that it gets SIGHUP first, as if its terminal had closed.
func (s *Shells) run(ctx context.Context, cmd *exec.Cmd, a *answer) error {
	alone(cmd)
	cmd.WaitDelay = drainTime
	if err := cmd.Start(); err != nil {
		return err
	}
	began, unwatch := time.Now(), watch(cmd)
	ended := make(chan struct{})
	var err error // valid once ended is closed
	s.running.Go(func() { err = cmd.Wait(); close(ended) })
	over := func() bool {
		select {
		case <-ended:
			return true
		default:
			return false
		}
	}
	select {
	case <-ended:
		s.running.Go(func() { end(cmd, gone); unwatch() })
		if errors.Is(err, exec.ErrWaitDelay) {
			return nil
		}
		return err
	case <-a.whole:
	case <-ctx.Done():
	}
	s.running.Go(func() {
		select {
		case <-ended:
		case <-a.whole:
		case <-time.After(patience - time.Since(began)):
		}
		select {
		case <-ended: // the shell exited without a signal
		case <-time.After(drainTime):
			end(cmd, func(*exec.Cmd) bool { return over() })
			<-ended
		}
		end(cmd, gone)
		unwatch()
	})
	return ctx.Err()
}

// end sends increasingly strong signals to a shell's process group until over reports true. It waits up to
// endTime after each signal, because cleanup code that runs on SIGHUP may start other programs.
func end(cmd *exec.Cmd, over func(*exec.Cmd) bool) {
	for _, signal := range endings {
		for late := time.Now().Add(endTime); !over(cmd); time.Sleep(overEvery) { //nolint:forbidigo // a process group can only be polled; endTime bounds it
			if signal != nil {
				signal(cmd)
				signal = nil
			}
			if time.Now().After(late) {
				break
			}
		}
	}
}

// An answer is a writer that captures the text that a shell prints between two markers.
type answer struct {
	mark  []byte
	whole chan struct{} // closed when both markers have arrived; later output is ignored

	mu   sync.Mutex
	text []byte
	over bool
}

func newAnswer(mark string) *answer {
	return &answer{mark: []byte(mark), whole: make(chan struct{})}
}

func (a *answer) Write(p []byte) (int, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	if room := maxAnswer - len(a.text); room > 0 {
		seen := max(0, len(a.text)-len(a.mark))
		a.text = append(a.text, p[:min(len(p), room)]...)
		if !a.over && bytes.Contains(a.text[seen:], a.mark) && bytes.Count(a.text, a.mark) >= 2 {
			a.over = true
			close(a.whole)
		}
	}
	return len(p), nil
}

// environment returns the variables in the answer, or nil if the answer is incomplete.
func (a *answer) environment() []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	parts := bytes.SplitN(a.text, a.mark, 3)
	if len(parts) < 3 {
		return nil
	}
	var env []string
	for kv := range strings.SplitSeq(strings.TrimLeft(string(parts[1]), "\r\n"), "\x00") {
		if i := strings.IndexByte(kv, '='); i > 0 {
			env = append(env, kv)
		}
	}
	return env
}

// passing lists the prefixes of variables that belong to one connection, terminal or shell.
var passing = []string{"SSH_", "DISPLAY=", "WAYLAND_DISPLAY=", "XAUTHORITY=", "XDG_SESSION_", "XDG_SEAT", "XDG_VTNR=", "DBUS_", "TMUX", "STY=", "WINDOWID=", "GPG_TTY=",
	"COLUMNS=", "LINES=", "SHLVL=", "PWD=", "OLDPWD=", "_=", "TERM=", "GAT_", Variable + "="}

// settle returns env without the variables in passing, which would mislead a worker. TERM gets its value
// from base.
func settle(env, base []string) []string {
	env = slices.DeleteFunc(slices.Clone(env), func(kv string) bool {
		return slices.ContainsFunc(passing, func(own string) bool { return strings.HasPrefix(kv, own) })
	})
	if term := lookup(base, "TERM"); term != "" {
		env = append(env, "TERM="+term)
	}
	return env
}

func lookup(env []string, name string) (value string) {
	for _, kv := range env {
		if v, ok := strings.CutPrefix(kv, name+"="); ok {
			value = v
		}
	}
	return value
}

// userShell returns the user's shell from the password database. $SHELL, which may differ, is only a
// fallback.
func userShell(ctx context.Context) string {
	id := strconv.Itoa(os.Getuid())
	entry := func(text string) string {
		for line := range strings.Lines(text) {
			if f := strings.Split(strings.TrimSpace(line), ":"); len(f) == 7 && f[2] == id {
				return f[6]
			}
		}
		return ""
	}
	users, _ := os.ReadFile("/etc/passwd") // getent finds users who are not in this file
	shell := entry(string(users))
	if shell == "" && runtime.GOOS == "linux" {
		ctx, cancel := context.WithTimeout(ctx, patience)
		defer cancel()
		cmd := exec.CommandContext(ctx, "getent", "passwd", id)
		cmd.WaitDelay = drainTime
		out, _ := cmd.Output()
		shell = entry(string(out))
	}
	if shell == "" {
		shell = os.Getenv("SHELL")
	}
	if !filepath.IsAbs(shell) {
		shell = "/bin/sh"
	}
	return shell
}

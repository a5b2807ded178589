// Package loginenv finds the environment that a user has after logging in to this host and
// typing: what ~/.profile and ~/.bashrc add for conda, pyenv or module is not there for a
// program that "ssh host program" or a queueing system starts.
//
// The one rule to know: start files may do anything. They print, wait for input, start
// another shell or an agent that stays. So the login shell gets no input and a session of
// its own, its answer stands between marks that nobody can know, and it has a few seconds.
// While they run, [Variable] is set, by which they can leave out what is slow.
//
// [Setup] runs the lines that a user gave for a site, on top of that environment.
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

// Variable is set to 1 while start files run for us.
const Variable = "ZORILLA_PROBE"

// Bounds of what shells may take.
const (
	patience  = 5 * time.Second        // for one start of the login shell
	endTime   = 3 * time.Second        // after each means to end a shell that is not wanted any more
	overEvery = 10 * time.Millisecond  // between two looks whether it has
	drainTime = 100 * time.Millisecond // for the pipe of a shell that has ended, which something it started may hold
	maxAnswer = 8 << 20                // bytes of an environment, with what start files print before it
)

// Shells are the shells of a process that asks. The zero value is good.
type Shells struct {
	running sync.WaitGroup
	shell   string // replaces the user's login shell in tests
}

// Wait waits until all of them have ended, those too whose answer was there or nobody waits
// for any more. It takes some seconds at most when the contexts that they were given are over.
func (s *Shells) Wait() { s.running.Wait() }

// Environment returns what the user's login shell, started as after a login with a
// terminal, hands to programs when it begins with base. The error says why that is not
// known; the environment then is what the shell hands on without a terminal, else base without
// what belongs to one connection.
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
	// Many start files put the shell into tmux or screen, unless it is in one.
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

// ask starts the shell once and has it print its environment.
func (s *Shells) ask(ctx context.Context, shell string, interactive bool, env []string) ([]string, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	mark := rand.Text()
	// Words that mean the same to sh, csh, fish and nushell, and that no alias replaces.
	words := "echo " + mark + "; " + printer() + "; echo " + mark
	cmd := exec.Command(shell)
	csh := strings.HasSuffix(shell, "csh")
	switch {
	case csh && interactive: // with -c it has no prompt, by which start files know that people type
		cmd.Args = []string{"-" + filepath.Base(shell), "-i"}
		cmd.Stdin = strings.NewReader(words + "\n")
	case csh: // it takes no -l with -c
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

// printer is a command that prints the environment, each variable with a zero byte
// behind it: functions that bash exports have several lines.
func printer() string {
	if runtime.GOOS == "linux" {
		return "/usr/bin/env cat /proc/self/environ"
	}
	return "/usr/bin/env -0"
}

// run runs a shell in a session of its own, without input, until it ends, until its answer
// is whole, or until ctx ends. It does not wait for a shell that goes on then.
//
// A signal can come in the middle of something: pyenv, for one, leaves a lock then which holds
// up every later login. So a shell that has not answered gets none in its first seconds, even
// if nobody wants the answer any more. Then it is told to end as when its terminal closes.
func (s *Shells) run(ctx context.Context, cmd *exec.Cmd, a *answer) error {
	alone(cmd)
	cmd.WaitDelay = drainTime
	if err := cmd.Start(); err != nil {
		return err
	}
	began, unwatch := time.Now(), watch(cmd)
	ended := make(chan struct{})
	var err error // once it has ended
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
		case <-ended: // by itself
		case <-time.After(drainTime):
			end(cmd, func(*exec.Cmd) bool { return over() })
			<-ended
		}
		end(cmd, gone)
		unwatch()
	})
	return ctx.Err()
}

// end has the group of a shell end, by ever harder means, with some time after each: what
// tidies up when its terminal closes may start programs for that.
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

// An answer is what a shell prints between two marks.
type answer struct {
	mark  []byte
	whole chan struct{} // closed when both marks have come: what follows is nobody's business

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

// environment reads the answer, nil if there is none.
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

// passing are names, or their beginnings, of variables that belong to one connection, one
// terminal or one shell.
var passing = []string{"SSH_", "DISPLAY=", "WAYLAND_DISPLAY=", "XAUTHORITY=", "XDG_SESSION_", "XDG_SEAT", "XDG_VTNR=", "DBUS_", "TMUX", "STY=", "WINDOWID=", "GPG_TTY=",
	"COLUMNS=", "LINES=", "SHLVL=", "PWD=", "OLDPWD=", "_=", "TERM=", "GAT_", Variable + "="}

// settle leaves out what would mislead a worker. Whether there is a terminal is as before.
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

// userShell is the shell that the password file names; $SHELL may be another.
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
	users, _ := os.ReadFile("/etc/passwd") // others are found below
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

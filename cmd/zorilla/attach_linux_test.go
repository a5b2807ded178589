package main

import (
	"bufio"
	"bytes"
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/terminal"
	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/terminal/terminaltest"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/control"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
)

// detachedRun serves a run in this process. Its only site is detached, and attach calls redial to log in
// again.
func detachedRun(t *testing.T, redial func(context.Context, gat.Asker) error) (stateHome string, run *record.Dir) {
	t.Helper()
	stateHome = t.TempDir()
	state, err := record.OpenState(filepath.Join(stateHome, "zorilla"))
	if err != nil {
		t.Fatal(err)
	}
	if run, err = state.Create(record.Header{Run: "abcdefgh", Out: t.TempDir()}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { run.Close() })
	server, err := control.ServeRun(system.Real{}, run, control.RunActions{Cancel: func(bool) {}, Redial: redial})
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { server.Close() })
	for _, d := range []record.EventData{
		record.RunStarted{App: "app", Workers: 1, Min: 1, Sites: []string{"das"}},
		record.SiteChanged{Site: "das", State: record.SiteDetached, Wanted: 1, Error: "LOGIN ERROR", Failures: hint.Failures{{Text: "LOGIN ERROR"}}},
	} {
		run.Journal.Write(record.Event{Time: time.Now(), Run: "abcdefgh", Data: d})
	}
	return stateHome, run
}

// zorilla returns a command that runs this program with the given state directory.
func zorilla(stateHome string, args ...string) *exec.Cmd {
	self, _ := os.Executable()
	cmd := exec.Command(self)
	cmd.Args = append([]string{"zorilla"}, args...)
	cmd.Env = append(os.Environ(), "XDG_STATE_HOME="+stateHome, "NO_COLOR=1")
	return cmd
}

func lastLine(text string) string {
	text = strings.TrimSpace(text)
	return text[strings.LastIndexByte(text, '\n')+1:]
}

// attach prompts for a login code on its own terminal. The code is neither echoed nor stored.
func TestAttachPromptsForCode(t *testing.T) {
	t.Parallel()
	got := make(chan string, 1)
	stateHome, run := detachedRun(t, func(ctx context.Context, ask gat.Asker) error {
		code, err := ask(ctx, "das", "(me@das) Verification code:", true)
		got <- code
		return err
	})
	if out, err := zorilla(stateHome, "ps").CombinedOutput(); err != nil || !regexp.MustCompile(`abcdefgh: .*das.*LOGIN ERROR`).Match(out) {
		t.Errorf("ps printed %q, %v; want the site's error", out, err)
	}

	user, name := terminaltest.OpenPTY(t)
	tty, err := os.OpenFile(name, os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer tty.Close()
	var stdout, stderr bytes.Buffer
	cmd := zorilla(stateHome, "attach", "abcdefgh")
	cmd.Stdin = tty
	cmd.Stdout = &stdout
	cmd.Stderr = &stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	shown := bufio.NewReader(user)
	terminaltest.ReadUntil(t, shown, "site das: (me@das) Verification code: ")
	terminaltest.WaitEcho(t, user, false)
	user.WriteString("271828\n")
	if code := <-got; code != "271828" {
		t.Errorf("the launcher got %q", code)
	}
	terminaltest.WaitEcho(t, user, true)
	run.Journal.Write(record.Event{Time: time.Now(), Run: "abcdefgh", Data: record.RunEnded{Outcome: record.OutcomeOK}})
	run.Journal.Close()
	if err := cmd.Wait(); err != nil {
		t.Errorf("attach: %v\n%s", err, &stderr)
	}
	if !strings.Contains(stderr.String(), " das") {
		t.Errorf("attach printed %q; want the name of the site", &stderr)
	}
	for _, text := range []string{stdout.String(), stderr.String(), terminaltest.ReadUntil(t, shown, "\n")} {
		if strings.Contains(text, "271828") {
			t.Errorf("the code was shown: %q", text)
		}
	}
	filepath.WalkDir(stateHome, func(path string, d os.DirEntry, err error) error {
		if data, _ := os.ReadFile(path); bytes.Contains(data, []byte("271828")) {
			t.Errorf("the code is in %s", path)
		}
		return nil
	})
}

// Ctrl-C at a prompt ends only attach, and restores the terminal.
func TestAttachInterrupted(t *testing.T) {
	t.Parallel()
	refused := make(chan error, 1)
	stateHome, _ := detachedRun(t, func(ctx context.Context, ask gat.Asker) error {
		_, err := ask(ctx, "das", "(me@das) Verification code:", true)
		refused <- err
		return err
	})
	user, name := terminaltest.OpenPTY(t)
	tty, err := os.OpenFile(name, os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer tty.Close()
	var stderr bytes.Buffer
	cmd := zorilla(stateHome, "attach", "abcdefgh")
	cmd.Stdin = tty
	cmd.Stderr = &stderr
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	terminaltest.ReadUntil(t, bufio.NewReader(user), "Verification code: ")
	terminaltest.WaitEcho(t, user, false)
	user.WriteString("\x03")
	if err := <-refused; err == nil {
		t.Error("the launcher got an answer")
	}
	err = cmd.Wait()
	if exit, ok := errors.AsType[*exec.ExitError](err); !ok || exit.ExitCode() != record.ExitInterrupted || !strings.Contains(lastLine(stderr.String()), "abcdefgh") {
		t.Errorf("attach: %v, %q; want an interrupt, and the name of the run that continues", err, &stderr)
	}
	terminaltest.WaitEcho(t, user, true)
}

// Without a terminal, the launcher's prompt fails immediately.
func TestAttachNoTerminal(t *testing.T) {
	t.Parallel()
	stateHome, run := detachedRun(t, func(ctx context.Context, ask gat.Asker) error {
		_, err := ask(ctx, "das", "(me@das) Verification code:", true)
		return err
	})
	var stderr bytes.Buffer
	cmd := zorilla(stateHome, "attach", "abcdefgh")
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	out, err := cmd.StderrPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	lines := bufio.NewScanner(out)
	for lines.Scan() {
		stderr.WriteString(lines.Text() + "\n")
		if strings.Contains(lines.Text(), "zorilla attach abcdefgh") {
			run.Journal.Write(record.Event{Time: time.Now(), Run: "abcdefgh", Data: record.RunEnded{Outcome: record.OutcomeOK}})
			run.Journal.Close()
		}
	}
	if err := cmd.Wait(); err != nil || !strings.Contains(stderr.String(), terminal.ErrNoTerminal.Error()) {
		t.Errorf("attach: %v, %q", err, &stderr)
	}
}

// A run continues after its terminal is closed, although it gets SIGHUP and its writes fail.
func TestTerminalCloses(t *testing.T) {
	t.Parallel()
	dir := t.TempDir()
	app := filepath.Join(dir, "app.sh")
	script := "#!/bin/sh\nprintf started\nwhile ! [ -e " + dir + "/closed ]; do echo more; sleep 0.1; done\necho the result\n"
	if err := os.WriteFile(app, []byte(script), 0o700); err != nil {
		t.Fatal(err)
	}
	user, err := os.OpenFile("/dev/ptmx", os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Skipf("needs a pseudo terminal: %v", err)
	}
	defer user.Close()
	unix.IoctlSetPointerInt(int(user.Fd()), unix.TIOCSPTLCK, 0)
	n, err := unix.IoctlGetInt(int(user.Fd()), unix.TIOCGPTN)
	if err != nil {
		t.Skipf("needs a pseudo terminal: %v", err)
	}
	tty, err := os.OpenFile(fmt.Sprintf("/dev/pts/%d", n), os.O_RDWR|unix.O_NOCTTY, 0)
	if err != nil {
		t.Fatal(err)
	}
	out := filepath.Join(dir, "out")
	cmd := zorilla(filepath.Join(dir, "state"), "run", "--out", out, app)
	cmd.Env = append(cmd.Env, "TERM=xterm", "TMPDIR="+dir)
	cmd.Dir = dir
	cmd.Stdin = tty
	cmd.Stdout = tty
	cmd.Stderr = tty
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
	if err := cmd.Start(); err != nil {
		t.Fatal(err)
	}
	tty.Close()
	terminaltest.ReadUntil(t, bufio.NewReader(user), "started")
	user.Close()
	if err := os.WriteFile(filepath.Join(dir, "closed"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := cmd.Wait(); err != nil {
		t.Errorf("the run ended with %v", err)
	}
	if got, err := os.ReadFile(filepath.Join(out, "worker-0", "stdout")); !strings.HasSuffix(string(got), "the result\n") {
		t.Errorf("the worker's stdout file lacks the last line: %v", err)
	}
}

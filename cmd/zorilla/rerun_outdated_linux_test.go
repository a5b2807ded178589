package main

import (
	"bufio"
	"os"
	"path/filepath"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"github.com/zorilla-grid/zorilla/cmd/zorilla/internal/terminal/terminaltest"
)

func TestRerunAsksAboutOutdatedResults(t *testing.T) {
	t.Parallel()
	stateHome := t.TempDir()
	dir := t.TempDir()
	writeScript := func(text string) {
		if err := os.WriteFile(filepath.Join(dir, "s.sh"), []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}

	writeScript("printf old")
	first := zorilla(stateHome, "run", "--site", "local:", "--array", "1", "sh", "s.sh", "{}")
	first.Dir = dir
	if out, err := first.CombinedOutput(); err != nil {
		t.Fatalf("%v\n%s", err, out)
	}
	writeScript("printf new")

	for _, step := range []struct {
		answer string
		status int
		result string
	}{{"", 2, "old"}, {"y", 0, "old"}, {"n", 0, "new"}} {
		user, name := terminaltest.OpenPTY(t)
		tty, err := os.OpenFile(name, os.O_RDWR|unix.O_NOCTTY, 0)
		if err != nil {
			t.Fatal(err)
		}
		cmd := zorilla(stateHome, "rerun")
		cmd.Dir = dir
		cmd.Stdin = tty
		cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true, Setctty: true}
		if err := cmd.Start(); err != nil {
			t.Fatal(err)
		}
		tty.Close()

		terminaltest.ReadUntil(t, bufio.NewReader(user), outdatedQuestion)
		user.WriteString(step.answer + "\n")
		cmd.Wait()
		result, _ := os.ReadFile(filepath.Join(dir, "zorilla-last", "task-1", "stdout"))
		if status := cmd.ProcessState.ExitCode(); status != step.status || string(result) != step.result {
			t.Errorf("the answer %q gives status %d and the result %q, want %d and %q", step.answer, status, result, step.status, step.result)
		}
	}
}

package process_test

import (
	"bytes"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"github.com/zorilla-grid/zorilla/pilot/process"
)

// The test binary also acts as the guard, and as a worker that starts a daemon.
func TestMain(m *testing.M) {
	switch os.Args[0] {
	case "guard":
		os.Exit(process.GuardMain(nil))
	case "worker":
		daemon := exec.Command("/bin/sleep", "600")
		daemon.Stdout = os.Stdout
		daemon.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
		if daemon.Start() == nil {
			fmt.Println(daemon.Process.Pid)
		}
		os.Exit(0)
	}
	os.Exit(m.Run())
}

func TestDaemonWithTheOutputDoesNotBlockExit(t *testing.T) {
	self, _ := os.Executable()
	sup, err := process.Open(process.Config{Root: filepath.Join(t.TempDir(), "pilot"), Slots: 1, Guard: []string{"guard"}, Program: self})
	if err != nil {
		t.Fatal(err)
	}
	defer sup.Close()

	var out bytes.Buffer
	p, err := sup.Start(t.Context(), process.Spec{ID: "w", Argv: []string{"worker"}, Program: self, Stdout: &out, Stderr: new(bytes.Buffer)})
	if err != nil {
		t.Fatal(err)
	}
	exit := p.Exit()

	pid, err := strconv.Atoi(strings.TrimSpace(out.String()))
	if err != nil || !exit.Success() {
		t.Fatalf("the worker printed %q and ended with %v", &out, exit)
	}
	if err := syscall.Kill(pid, syscall.SIGKILL); err != nil {
		t.Errorf("Exit waited for the daemon: %v", err)
	}
}

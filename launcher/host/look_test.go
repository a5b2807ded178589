//go:build linux

package host

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/gattest"
)

// Who ends a look at a host in the middle of its try of a directory finds nothing there.
func TestLookEnded(t *testing.T) {
	t.Parallel()
	scratch, tools := t.TempDir(), t.TempDir()
	began := filepath.Join(tools, "began")
	if err := syscall.Mkfifo(began, 0o600); err != nil {
		t.Fatal(err)
	}
	if err := gattest.WriteProgram(filepath.Join(tools, "df"), []byte("#!/bin/sh\necho now >"+began+"\nexec sleep 60\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	look := exec.Command("/bin/sh", "-c", ProbeScript, "sh", "abcdefgh", scratch, "60", "")
	look.Env = append(os.Environ(), "PATH="+tools+":"+os.Getenv("PATH"))
	look.Stderr = new(bytes.Buffer) // Wait waits for all processes that have it
	look.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	if err := look.Start(); err != nil {
		t.Fatal(err)
	}
	if _, err := os.ReadFile(began); err != nil {
		t.Fatal(err)
	}
	if made, _ := filepath.Glob(filepath.Join(scratch, "*", ".probe.*")); len(made) != 1 {
		t.Errorf("%d files are being tried, want 1", len(made))
	}
	syscall.Kill(-look.Process.Pid, syscall.SIGTERM)
	look.Wait()
	if left, _ := filepath.Glob(filepath.Join(scratch, "*")); len(left) > 0 {
		t.Errorf("left: %q", left)
	}
}

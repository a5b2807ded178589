//go:build unix

package hub

import (
	"os/exec"
	"syscall"
)

// cancelAsGroup gives a command its own process group, and kills the whole group on cancellation.
func cancelAsGroup(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
}

//go:build unix

package sshconfig

import (
	"os/exec"
	"syscall"
)

// alone gives cmd its own session, so that it has no terminal to prompt on and cancelling it kills its
// whole process group.
func alone(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
}

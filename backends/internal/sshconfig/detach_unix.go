//go:build unix

package sshconfig

import (
	"os/exec"
	"syscall"
)

// detach gives cmd its own session, so that it has no terminal to prompt on and cancelling it kills its
// whole process group.
func detach(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
}

//go:build unix

package runtimes

import (
	"os/exec"
	"syscall"
)

// killGroup makes cmd run in its own process group, and kills the whole group when the command's context
// ends.
func killGroup(cmd *exec.Cmd) {
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
}

//go:build unix

package openssh

import (
	"os/exec"
	"syscall"
)

// detach makes cmd start in its own session. It then has no terminal to write to or prompt on, and signals
// to this process group do not reach it.
func detach(cmd *exec.Cmd) { cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true} }

// killAll kills the process group of a command that was prepared with detach.
func killAll(cmd *exec.Cmd) { _ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }

//go:build windows

package openssh

import (
	"os/exec"
	"syscall"
)

// detach makes cmd start in its own process group, so that an interrupt of this process does not reach it.
func detach(cmd *exec.Cmd) {
	const newProcessGroup = 0x200
	cmd.SysProcAttr = &syscall.SysProcAttr{CreationFlags: newProcessGroup}
}

// killAll kills a command.
func killAll(cmd *exec.Cmd) { cmd.Process.Kill() }

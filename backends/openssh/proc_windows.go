//go:build windows

package openssh

import (
	"os/exec"
	"syscall"
)

// detach makes cmd start with a hidden console of its own. It then cannot prompt on the user's console, and
// neither Ctrl-C nor Ctrl-Break reaches it.
func detach(cmd *exec.Cmd) {
	const createNoWindow = 0x08000000
	cmd.SysProcAttr = &syscall.SysProcAttr{CreationFlags: createNoWindow | syscall.CREATE_NEW_PROCESS_GROUP}
}

// killAll kills a command.
func killAll(cmd *exec.Cmd) { cmd.Process.Kill() }

package sshconfig

import (
	"os/exec"
	"syscall"
)

// alone detaches cmd from the console and its Ctrl-C. Cancelling cmd does not kill its child processes.
func alone(cmd *exec.Cmd) {
	const createNoWindow = 0x08000000
	cmd.SysProcAttr = &syscall.SysProcAttr{CreationFlags: createNoWindow | syscall.CREATE_NEW_PROCESS_GROUP}
}

package sshconfig

import (
	"os/exec"
	"syscall"
)

// detach detaches cmd from the console and its Ctrl-C.
func detach(cmd *exec.Cmd) {
	const createNoWindow = 0x08000000
	cmd.SysProcAttr = &syscall.SysProcAttr{CreationFlags: createNoWindow | syscall.CREATE_NEW_PROCESS_GROUP}
}

//go:build unix

package sessiondir

import (
	"os/exec"
	"syscall"
)

// OpenNoFollow is the flag by which a file is not opened through a link.
const OpenNoFollow = syscall.O_NOFOLLOW

// apart keeps a command from being ended with the group of whoever starts it.
func apart(cmd *exec.Cmd) { cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true} }

package tool

import (
	"os/exec"
	"runtime"
	"syscall"
)

// runChild runs cmd, which is killed if this process dies. If killGroup is set, cancelling cmd also kills its children.
func runChild(cmd *exec.Cmd, killGroup bool) error {
	// The kernel sends Pdeathsig when the parent thread ends, so that thread must outlive cmd.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()

	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: killGroup, Pdeathsig: syscall.SIGKILL}
	if killGroup {
		cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	}
	return cmd.Run()
}

package conda

import (
	"os/exec"
	"runtime"
	"syscall"
)

// runChild runs cmd. Cancelling cmd also kills its children, and cmd is killed if this process dies.
func runChild(cmd *exec.Cmd) error {
	// The kernel sends Pdeathsig when the parent thread ends, so that thread must outlive cmd.
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true, Pdeathsig: syscall.SIGKILL}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	return cmd.Run()
}

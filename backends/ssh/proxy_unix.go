//go:build unix

package ssh

import (
	"os"
	"os/exec"
	"syscall"
)

// shellCommand returns a command that makes the user's shell exec the given command line. It runs in its
// own session, so that an interrupt does not end the connection before this process closes it, and so that
// it cannot prompt on a terminal where nobody would answer.
func shellCommand(command string) *exec.Cmd {
	shell := os.Getenv("SHELL")
	if shell == "" {
		shell = "/bin/sh"
	}
	cmd := exec.Command(shell, "-c", "exec "+command)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setsid: true}
	return cmd
}

// killGroup kills the process group of a started command.
func killGroup(cmd *exec.Cmd) { _ = syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) } // the group may have exited

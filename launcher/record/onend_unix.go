//go:build unix

package record

import (
	"context"
	"os/exec"
	"syscall"
)

const scriptExtension = ".sh"

// scriptCommand runs a script in its own process group, so that it survives a closed terminal.
func scriptCommand(ctx context.Context, file string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "/bin/sh", file)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	return cmd
}

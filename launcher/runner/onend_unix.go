//go:build unix

package runner

import (
	"context"
	"os/exec"
	"syscall"
	"unsafe"
)

const scriptEnding = ".sh"

// shell runs a script in a process group of its own, which a terminal that closes does not end.
func shell(ctx context.Context, file string) *exec.Cmd {
	cmd := exec.CommandContext(ctx, "/bin/sh", file)
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.Cancel = func() error { return syscall.Kill(-cmd.Process.Pid, syscall.SIGKILL) }
	return cmd
}

// wipe overwrites an argument of this process. The strings of os.Args are the memory that ps reads.
func wipe(arg string) {
	b := unsafe.Slice(unsafe.StringData(arg), len(arg))
	for i := range b {
		b[i] = '.'
	}
}

//go:build !linux

package access

import (
	"errors"
	"io"
	"os/exec"
	"syscall"
)

// ownGroup does nothing on this system. Without a guard process, a worker is killed through its process
// group, so commands must remain in that group.
func ownGroup(*exec.Cmd) {}

func signalGroup(cmd *exec.Cmd, s syscall.Signal) {
	cmd.Process.Signal(s) //nolint:errcheck // it may have ended
}

type terminal struct{ io.WriteCloser }

func openTerminal(*exec.Cmd, TerminalSize, io.Writer) (*terminal, error) {
	return nil, errors.New("only workers on Linux have terminals; this one runs on your machine: zorilla shell RUN RANK pwd | cat")
}

func (*terminal) resize(TerminalSize) {}
func (*terminal) finish()             {}

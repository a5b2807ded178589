//go:build !linux

package access

import (
	"errors"
	"io"
	"os/exec"
	"syscall"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/pilot/command"
)

// ownGroup does nothing on this system. Without a guard process, a worker is killed through its process
// group, so commands must remain in that group.
func ownGroup(*exec.Cmd) {}

func signalGroup(cmd *exec.Cmd, s syscall.Signal) {
	cmd.Process.Signal(s) //nolint:errcheck // the command may have exited
}

type terminal struct{ io.WriteCloser }

func openTerminal(*exec.Cmd, command.TerminalSize, io.Writer) (*terminal, error) {
	return nil, hint.Errorf(errors.New("terminals are supported only for workers on Linux"),
		"the worker runs on this machine; to print its directory, run zorilla shell RUN RANK pwd | cat")
}

func (*terminal) resize(command.TerminalSize) {}
func (*terminal) finish()                     {}

package process

import (
	"os"
	"syscall"
)

// ShellStatus returns the exit status of a process as a shell reports it: 128+n after signal n.
func ShellStatus(state *os.ProcessState) int {
	if s, ok := state.Sys().(syscall.WaitStatus); ok && s.Signaled() {
		return 128 + int(s.Signal())
	}
	return state.ExitCode()
}

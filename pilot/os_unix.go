//go:build unix

package pilot

import (
	"errors"
	"os"
	"syscall"
)

// isRefused reports whether err means that no process listens on the socket.
func isRefused(err error) bool { return errors.Is(err, syscall.ECONNREFUSED) }

// terminationSignals returns the signals that ask this process to exit. Grid Engine sends SIGUSR2 to a job that it is
// about to kill.
func terminationSignals() []os.Signal {
	return []os.Signal{syscall.SIGTERM, syscall.SIGINT, syscall.SIGUSR2}
}

// warningSignals returns the signals with which schedulers warn that the wall time is nearly over.
func warningSignals() []os.Signal {
	return []os.Signal{syscall.SIGUSR1, syscall.SIGXCPU}
}

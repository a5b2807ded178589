//go:build unix

package pilot

import (
	"errors"
	"os"
	"syscall"
)

// isRefused reports whether nobody listens on a socket that is there.
func isRefused(err error) bool { return errors.Is(err, syscall.ECONNREFUSED) }

// endings are the signals that ask this process to end. Grid Engine sends SIGUSR2 to a job
// that it is about to kill.
func endings() []os.Signal {
	return []os.Signal{syscall.SIGTERM, syscall.SIGINT, syscall.SIGUSR2}
}

// warnings are the signals by which schedulers say that the wall time ends.
func warnings() []os.Signal {
	return []os.Signal{syscall.SIGUSR1, syscall.SIGXCPU}
}

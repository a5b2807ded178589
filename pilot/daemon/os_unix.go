//go:build unix

package daemon

import (
	"os"
	"syscall"
)

// terminationSignals returns the signals that ask this process to exit. Grid Engine sends SIGUSR2 to a job that it is
// about to kill.
func terminationSignals() []os.Signal {
	return []os.Signal{syscall.SIGTERM, syscall.SIGINT, syscall.SIGUSR2}
}

// warningSignals returns the signals with which schedulers warn that the wall time is nearly over.
func warningSignals() []os.Signal {
	return []os.Signal{syscall.SIGUSR1, syscall.SIGXCPU}
}

// resumeSignals returns the signals with which schedulers wake a job, either to resume it or to end it.
func resumeSignals() []os.Signal { return []os.Signal{syscall.SIGCONT} }

//go:build !unix

package pilot

import (
	"errors"
	"os"
	"syscall"
)

// isRefused reports whether err means that no process listens on the socket.
func isRefused(err error) bool {
	const wsaeConnRefused = syscall.Errno(10061)
	return errors.Is(err, wsaeConnRefused)
}

func terminationSignals() []os.Signal { return []os.Signal{syscall.SIGTERM, os.Interrupt} }
func warningSignals() []os.Signal     { return nil }

//go:build !unix

package daemon

import (
	"os"
	"syscall"
)

func terminationSignals() []os.Signal { return []os.Signal{syscall.SIGTERM, os.Interrupt} }
func warningSignals() []os.Signal     { return nil }

func resumeSignals() []os.Signal { return nil }

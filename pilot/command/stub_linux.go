package command

import (
	"os"
	"os/signal"
	"syscall"

	"github.com/zorilla-grid/zorilla/pilot/process"
)

// CatchSignals catches the signals that a stub forwards, and returns them for [Client.Signals].
func CatchSignals() <-chan os.Signal {
	signals := make(chan os.Signal, 8)
	signal.Notify(signals, syscall.SIGTERM, syscall.SIGINT, syscall.SIGHUP, syscall.SIGQUIT, syscall.SIGCONT,
		syscall.SIGUSR1, syscall.SIGUSR2, syscall.SIGXCPU)
	return signals
}

// Imitate returns the exit status for a stub. If a signal has killed the command, it kills this process instead.
func (e Exit) Imitate() int {
	if e.Signal != 0 {
		process.DieOf(syscall.Signal(e.Signal))
	}
	return e.Status()
}

package runner

import (
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
)

// A stopwatch measures a duration that the user reads. Unlike [time.Since], it includes the time during which this
// machine was suspended.
type stopwatch struct {
	system  system.System
	started mono.Instant
}

// startStopwatch starts a stopwatch on the clock of sys. Nil means [system.Real].
func startStopwatch(sys system.System) stopwatch {
	sys = system.OrReal(sys)
	return stopwatch{system: sys, started: sys.Now()}
}

func (s stopwatch) elapsed() time.Duration { return s.system.Now().Sub(s.started) }

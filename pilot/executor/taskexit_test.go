package executor

import (
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

func TestClassifyKilled(t *testing.T) {
	stop := wire.Reason{Code: wire.ReasonJobEnded}
	drain := wire.Reason{Code: wire.ReasonWalltime}
	for name, c := range map[string]struct {
		exit   wire.ExitReason
		reason wire.Reason
		want   wire.Exit
	}{
		"stopped":                 {wire.ExitKilled, stop, wire.Exit{Reason: wire.ExitKilled, Why: stop}},
		"finished before a stop":  {wire.ExitProgram, stop, wire.Exit{Reason: wire.ExitProgram}},
		"stopped before a start":  {wire.ExitStartFailed, stop, wire.Exit{Reason: wire.ExitDrained}},
		"drained":                 {wire.ExitKilled, drain, wire.Exit{Reason: wire.ExitDrained}},
		"signalled by its queue":  {wire.ExitProgram, drain, wire.Exit{Reason: wire.ExitDrained}},
		"drained after its limit": {wire.ExitLimit, drain, wire.Exit{Reason: wire.ExitLimit}},
	} {
		if got := classifyKilled(wire.Exit{Reason: c.exit}, c.reason); got != c.want {
			t.Errorf("%s: got %+v, want %+v", name, got, c.want)
		}
	}
}

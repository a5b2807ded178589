package sweep

import (
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A task that saves its state on SIGTERM and exits with 0 is not done.
func TestStoppedTaskNeverHasStatusZero(t *testing.T) {
	for code, want := range map[int32]int{0: exitTerminated, 7: 7} {
		exit := wire.Exit{Reason: wire.ExitKilled, Code: code, Why: wire.Reason{Code: wire.ReasonJobEnded}}
		if got := exitOf(exit); got != want {
			t.Errorf("exitOf(%+v) = %d, want %d", exit, got, want)
		}
	}
}

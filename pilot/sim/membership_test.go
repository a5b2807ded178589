package sim_test

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/pilot/sim"
)

func TestPoolOfTenThousand(t *testing.T) {
	t.Parallel()
	pilots := 20
	if testing.Short() {
		pilots = 1
	}
	got, err := sim.RunMembership(1, pilots)
	t.Logf("%+v", got)
	if err != nil || got.Joined > 5*time.Second || got.WorkerDied > time.Second || got.NodeDied > 10*time.Second {
		t.Errorf("want at most 5 s to join, 1 s to report a dead worker and 10 s to report a dead node (error: %v)", err)
	}
}

package sim

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// Each short job in a session gets its slot immediately, although the hub's table does not yet show that
// the previous job has ended.
func TestShortJobsInASession(t *testing.T) {
	t.Parallel()
	cfg := SweepConfig{Sites: 1, Slots: 1, Cores: 1, RTT: 2 * time.Millisecond}
	w := newWorld(worldConfig{Seed: 1, Layout: cfg.layout(), TakeTurns: true})
	w.build(time.Second)
	w.k.Run(mono.At(10 * time.Second))
	for i := range 50 {
		began := w.k.Now()
		j := w.submit(job.Spec{ID: w.jobID(), Want: 1, Lease: nodeLease, Program: wire.Program{Argv: []string{"app"}}}, 20*time.Millisecond)
		for !j.ended && w.k.Now() < began.Add(time.Minute) {
			w.k.Run(w.k.Now().Add(10 * time.Millisecond))
		}
		if len(j.grants) != 1 || j.grants[0] > began.Add(100*time.Millisecond) {
			t.Fatalf("job %d began at %v and got its slot at %v", i, began, j.grants)
		}
	}
}

package clusters_test

import (
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/e2e"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
)

// TestEachWorkerGetsOwnGPU requests a pilot with two GPUs from Slurm. Each of two workers gets its own GPU.
func TestEachWorkerGetsOwnGPU(t *testing.T) {
	c, b := e2e.Cluster(t, e2e.Tulip())
	x := b.Start(workload.Job{
		App:       b.Script("echo \"$CUDA_VISIBLE_DEVICES ${ROCR_VISIBLE_DEVICES-unset}\"\n"),
		Workers:   2,
		Resources: sites.Resources{GPUs: 1},
	}, "[site.tulip]\nurl = \""+e2e.QueueURL(c)+"\"\ngpus = 2\ncores = 2\n", nil)
	r := x.End(2 * time.Minute)
	e2e.WantOK(t, r)
	got := []string{b.Stdout(r, 0), b.Stdout(r, 1)}
	slices.Sort(got)
	if got[0] != "0 unset\n" || got[1] != "1 unset\n" {
		t.Errorf("the workers got the GPUs %q, want 0 and 1", got)
	}
	c.NoLeftovers(t)
	e2e.WantNoLocalLeftovers(t, r.Run)
}

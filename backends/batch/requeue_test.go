//go:build unix

package batch_test

import (
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/backends/batch/batchtest"
	"github.com/zorilla-grid/zorilla/backends/batch/slurm"
	"github.com/zorilla-grid/zorilla/backends/local"
	"github.com/zorilla-grid/zorilla/gat"
)

// A job that waits again after it has run is reported as requeued, until it starts again.
func TestRequeuedJob(t *testing.T) {
	t.Parallel()
	f := batchtest.Scripted(t, slurm.Dialect(), local.Backend{})
	f.Command(t, "sbatch", ":") // the login looks for it
	f.Command(t, "squeue", "echo 'JOBID|STATE|REASON|START_TIME|NAME'")
	l := f.Open(t)
	defer l.Close()

	for i, state := range []string{"PENDING", "RUNNING", "PENDING", "RUNNING"} {
		f.Command(t, "squeue", "echo 'JOBID|STATE|REASON|START_TIME|NAME'; echo '7|"+state+"|None|N/A|x'")
		if _, err := l.(gat.Finder).Find(t.Context(), "x", time.Now()); err != nil { // waits for a new listing
			t.Fatal(err)
		}
		all, err := l.Status(t.Context(), "7")
		if err != nil || (all[0].Eviction == gat.Requeued) != (i == 2) {
			t.Errorf("listing %d: Status = %+v, %v", i, all, err)
		}
	}
}

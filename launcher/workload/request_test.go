package workload_test

import (
	"testing"

	"github.com/google/go-cmp/cmp"

	"github.com/zorilla-grid/zorilla/launcher/internal/filltest"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/launcher/workload/tasks"
)

// A rerun gets each field of the request, including those that the job has set.
func TestSavedSweepHasWholeRequest(t *testing.T) {
	var job workload.Job
	filltest.Fill(&job)
	job.Request.Spec.Batch = nil // the request of an sbatch job is never saved
	job.Sweep = &tasks.Sweep{Numbers: []int{1, 2}, MaxConcurrent: 1, MaxFails: 1, PackLogs: true}

	dir := t.TempDir()
	if err := job.SaveRequest(dir, "run", "out"); err != nil {
		t.Fatal(err)
	}
	got, err := workload.ReadSweep(record.RunInfo{Path: dir})
	if err != nil {
		t.Fatal(err)
	}

	want := job.Request
	want.Untrusted = false
	want.DirInode = 0 // the directory does not exist
	want.Spec.Earlier = &workload.Earlier{
		Run:       "run",
		Out:       "out",
		Sweep:     job.Sweep,
		Lists:     job.Lists,
		Umask:     job.Umask,
		HasOnEnd:  true,
		Withdrawn: job.Withdrawn,
	}
	if diff := cmp.Diff(want, got); diff != "" {
		t.Errorf("the request has changed (-saved +read):\n%s", diff)
	}
}

package batch_test

import (
	"errors"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/batch/batchtest"
	"github.com/zorilla-grid/zorilla/backends/batch/pbs"
	"github.com/zorilla-grid/zorilla/backends/batch/sge"
	"github.com/zorilla-grid/zorilla/backends/batch/slurm"
	"github.com/zorilla-grid/zorilla/backends/local"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/skip"
)

// Only refusals that fewer jobs could avoid match ErrJobLimit.
func TestJobLimitRefusals(t *testing.T) {
	t.Parallel()
	skip.UnlessLinux(t, "the fake scheduler needs setsid and /proc")
	const policy = "\nsbatch: error: Batch job submission failed: Job violates accounting/QOS policy (job submit limit, user's size and/or time limits)"

	for _, c := range []struct {
		fake     *batchtest.Fake
		tool     string
		refusals map[string]bool
	}{
		{batchtest.Slurm(t, slurm.Dialect(), local.Backend{}), "sbatch", map[string]bool{
			"sbatch: error: QOSMaxSubmitJobPerUserLimit" + policy:                         true,
			"sbatch: error: AssocGrpSubmitJobsLimit" + policy:                             true,
			"sbatch: error: MaxSubmitJobsPerAccount" + policy:                             true,
			"sbatch: error: Batch job submission failed: Invalid job array specification": true,
			"sbatch: error: QOSMaxCpuPerJobLimit" + policy:                                false,
			"sbatch: error: QOSMaxLicensePerJob" + policy:                                 false,
			policy: false,
		}},
		{batchtest.SGE(t, sge.Dialect(), local.Backend{}), "qsub", map[string]bool{
			"Unable to run job: job rejected: only 2 jobs are allowed per user (current job count: 2)": true,
			"Unable to run job: job rejected: you tried to submit a job with more than 10 tasks":       true,
			"Unable to run job: job rejected: alice@head is not allowed to submit jobs":                false,
		}},
		{batchtest.PBS(t, pbs.Dialect(), local.Backend{}), "qsub", map[string]bool{
			"qsub: would exceed queue generic's per-user limit":             true,
			"qsub: Maximum number of jobs already in queue":                 true,
			"qsub: would exceed complex's per-user limit on resource ncpus": false,
		}},
	} {
		l := c.fake.Open(t)
		t.Cleanup(func() { l.Close() })
		for output, want := range c.refusals {
			c.fake.Write(t, "fault-"+c.tool, "1\n"+output+"\n")
			_, err := l.Submit(t.Context(), gat.JobSpec{Argv: []string{"/bin/true"}})
			if err == nil || errors.Is(err, gat.ErrJobLimit) != want {
				t.Errorf("%q: got %v; want a match of ErrJobLimit: %v", output, err, want)
			}
		}
	}
}

package slurm_test

import (
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/batch"
	"github.com/zorilla-grid/zorilla/backends/batch/slurm"
	"github.com/zorilla-grid/zorilla/gat"
)

// _validate_gres_vs_gpus_per_node in Slurm 26.05's slurm_opt.c rejects --gpus-per-node together with any resource whose
// name starts with "gpu".
func TestOneFlagForGPUs(t *testing.T) {
	t.Parallel()
	for _, c := range []struct{ version, native, want string }{
		{"26.05.5", "--gres=gpu:a100:1", "--gres=gpu:a100:1"},
		{"", "--gres tmp:1,gpu", "--gres=tmp:1,gpu"},
		{"26.05.5", "--gres=gpumem:20g", "--gres=gpumem:20g,gpu:2"},
		{"26.05.5", "--gres=tmp:1", "--gpus-per-node=2 --gres=tmp:1"},
		{"18.08.1", "--gres=tmp:1", "--gres=tmp:1,gpu:2"},

		// The job names a model.
		{"26.05.5", "--gres=gpu:4 --gpus-per-node=a100:2", "--gres=gpu:a100:4"},
		{"26.05.5", "--gres=gpu:A100:4 --gpus-per-node=a100:2", "--gres=gpu:A100:4"},
		{"26.05.5", "--gres=gpumem:20g --gpus-per-node=a100:2", "--gres=gpumem:20g,gpu:a100:2"},
		{"26.05.5", "--gres=gpu:v100:4 --gpus-per-node=a100:2", ""},
	} {
		argv, err := slurm.Dialect().Submit(&batch.Job{
			Spec:  gat.JobSpec{Resources: gat.Resources{GPUs: 2, Native: []string{c.native}}},
			Facts: &batch.Facts{Info: gat.QueueInfo{Version: c.version}},
		})
		flags := slices.DeleteFunc(argv, func(arg string) bool { return !strings.HasPrefix(arg, "--g") })
		if got := strings.Join(flags, " "); got != c.want || (err != nil) != (c.want == "") {
			t.Errorf("got %q, %v; want %+v", got, err, c)
		}
	}
}

// The user's SBATCH_GRES can cause the same conflict. That is no lack of GPUs.
func TestConflictingFlags(t *testing.T) {
	t.Parallel()
	if f := faultOf("sbatch: fatal: --gpus-per-node and --gres=gpu are mutually exclusive."); f.Class != gat.Invalid || f.About != batch.Nothing {
		t.Errorf("got %+v, want an invalid request that blames no resource", f)
	}
}

// faultOf returns the fault that classifies a message, or the zero value.
func faultOf(message string) batch.Fault {
	for _, f := range slurm.Dialect().Faults {
		if f.Match.MatchString(message) {
			return f
		}
	}
	return batch.Fault{}
}

package batch_test

import (
	"context"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/backends/batch"
	"github.com/zorilla-grid/zorilla/backends/batch/batchtest"
	"github.com/zorilla-grid/zorilla/backends/batch/pbs"
	"github.com/zorilla-grid/zorilla/backends/batch/prun"
	"github.com/zorilla-grid/zorilla/backends/batch/sge"
	"github.com/zorilla-grid/zorilla/backends/batch/slurm"
	"github.com/zorilla-grid/zorilla/backends/local"
	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/skip"
)

// TestHostileEnvironment runs each dialect's commands in an environment with the variables of an enclosing
// job, of mpirun, and of the user's output filters. Neither the commands nor the new job may inherit
// those. Variables that configure the scheduler must reach both.
func TestHostileEnvironment(t *testing.T) {
	t.Parallel()
	skip.UnlessLinux(t, "the fake scheduler needs setsid and /proc")
	everywhere := []string{"PMI_RANK=3", "PMIX_RANK=3", "PMI_FD=9", "OMPI_COMM_WORLD_RANK=3", "OMPI_UNIVERSE_SIZE=64", "GAT_JOB=15_7", "CUDA_VISIBLE_DEVICES=5"}
	ofSlurm := []string{"SLURM_JOB_ID=16", "SLURM_ARRAY_JOB_ID=15", "SLURM_ARRAY_TASK_ID=7", "SLURM_MEM_PER_CPU=100", "SLURM_CPUS_PER_TASK=2", "SLURM_NTASKS=9",
		"SLURM_TRES_PER_TASK=cpu:4", "SBATCH_ARRAY_INX=1-9", "SINFO_PARTITION=big", "SQUEUE_STATES=PENDING", "SCANCEL_NAME=other", "SLURM_TIME_FORMAT=relative",
		"SLURM_BITSTR_LEN=8"}
	ofSGE := []string{"JOB_ID=15", "SGE_TASK_ID=7", "NSLOTS=64", "PE_HOSTFILE=/nowhere", "SGE_HGR_gpu=5", "QUEUE=other.q"}
	ofPBS := []string{"PBS_JOBID=15[7].head", "PBS_ARRAY_INDEX=7", "PBS_NODEFILE=/nowhere", "PBS_O_WORKDIR=/nowhere", "NCPUS=64"}
	for _, test := range []struct {
		name       string
		fake       func(testing.TB, *batch.Dialect, gat.Backend) *batchtest.Fake
		dialect    *batch.Dialect
		gone, kept []string
	}{
		{"slurm", batchtest.Slurm, slurm.Dialect(), ofSlurm, []string{"SLURM_CONF=/etc/other.conf", "SBATCH_ACCOUNT=physics", "SBATCH_PARTITION=day", "OMPI_MCA_btl=tcp,self"}},
		{"sge", batchtest.SGE, sge.Dialect(), ofSGE, []string{"SGE_ROOT=/opt/sge", "SGE_CELL=cell", "SGE_QMASTER_PORT=6444"}},
		{"pbs", batchtest.PBS, pbs.Dialect(), ofPBS, []string{"PBS_CONF_FILE=/etc/other.conf", "PBS_SERVER=head"}},
		{"prun", batchtest.PRun, prun.Dialect(), slices.Concat(ofSlurm, ofSGE), []string{"SGE_ROOT=/opt/sge", "SLURM_CONF=/etc/other.conf"}},
	} {
		t.Run(test.name, func(t *testing.T) {
			t.Parallel()
			f := test.fake(t, test.dialect, local.Backend{})
			f.Env = slices.Concat(everywhere, test.gone, test.kept, []string{"TOPIC=two\nlines"})
			f.Write(t, "environment", "")
			l := f.Open(t)
			t.Cleanup(func() { l.Close() })
			if _, err := l.(gat.Describer).Describe(t.Context()); err != nil {
				t.Fatal(err)
			}
			envFile := filepath.Join(t.TempDir(), "told")
			ids, err := l.Submit(t.Context(), gat.JobSpec{Argv: []string{"/bin/sh", "-c", `env >"$1.new"; mv "$1.new" "$1"; exec sleep 1000`, "sh", envFile}})
			if err != nil {
				t.Fatal(err)
			}
			t.Cleanup(func() { l.Cancel(context.WithoutCancel(t.Context()), ids...) })
			var job []byte
			until(t, "the job has written its environment", func() bool {
				job, err = os.ReadFile(envFile)
				return err == nil
			})
			if _, err := l.Status(t.Context(), ids...); err != nil {
				t.Fatal(err)
			}
			if g, err := l.(gat.Grower).Grow(t.Context(), gat.JobSpec{Argv: []string{"/bin/true"}}, "/script"); err == nil {
				for _, text := range []string{g.Status, g.Cancel} {
					cmd := exec.Command("/bin/sh", "-s")
					cmd.Stdin = strings.NewReader(text)
					cmd.Env = slices.Concat(os.Environ(), []string{"GAT_QUEUE=" + f.Dir, "PATH=" + filepath.Join(filepath.Dir(f.Dir), "bin") + ":" + os.Getenv("PATH")}, f.Env)
					if out, err := cmd.CombinedOutput(); err != nil {
						t.Errorf("%v: %s", err, out)
					}
				}
			}
			if err := l.Cancel(t.Context(), ids...); err != nil {
				t.Fatal(err)
			}
			commands, err := os.ReadFile(filepath.Join(f.Dir, "environment"))
			if err != nil {
				t.Fatal(err)
			}
			for _, kv := range slices.Concat(everywhere, test.gone) {
				if i := strings.Index(string(commands), " "+kv+"\n"); i >= 0 {
					t.Errorf("%s inherited %s", commands[strings.LastIndexByte(string(commands[:i]), '\n')+1:i], kv)
				}
				if name, _, _ := strings.Cut(kv, "="); strings.Contains("\n"+string(job), "\n"+name+"=") && !strings.HasPrefix(name, "GAT_") {
					t.Errorf("the job inherited %s", name)
				}
			}
			for _, kv := range test.kept {
				if !strings.Contains(string(commands), " "+kv+"\n") || !strings.Contains("\n"+string(job), "\n"+kv+"\n") {
					t.Errorf("%s did not reach both the commands and the job", kv)
				}
			}
		})
	}
}

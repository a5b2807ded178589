//go:build unix

package batchjob_test

import (
	"bufio"
	"cmp"
	"context"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/compat/batchjob"
)

// The test binary stands in for the pilot's, which provides srun and the other commands.
func TestMain(m *testing.M) {
	if batchjob.IsCommand(os.Args[0]) {
		syscall.Exit(batchjob.Main(os.Args)) // os.Exit would wait a second under the race detector
	}
	os.Exit(m.Run())
}

// A worker runs job scripts as the executor does.
type worker struct {
	*batchjob.Allocation
	t       *testing.T
	starter string
	env     []string
}

// newWorker installs a job. Without other settings it is a Slurm job with two cores. PATH has only
// the system's basic tools, so that srun finds no mpirun.
func newWorker(t *testing.T, job batchjob.Allocation, env ...string) *worker {
	t.Helper()
	self, err := os.Executable()
	if err != nil {
		t.Fatal(err)
	}
	tools := t.TempDir()
	for _, name := range []string{"bash", "cat", "env", "mkdir", "mkfifo", "rmdir", "sh", "sleep", "sort", "true", "uname"} {
		path, err := exec.LookPath(name)
		if err != nil {
			t.Skip(err)
		}
		if err := os.Symlink(path, filepath.Join(tools, name)); err != nil {
			t.Fatal(err)
		}
	}
	job.Scheduler = cmp.Or(job.Scheduler, wire.Slurm)
	job.Cores = cmp.Or(job.Cores, 2)
	job.Name = "test"
	job.Site = "lab"
	job.Root = t.TempDir()
	job.SubmitDir = job.Root
	starter, variable, err := job.Install(filepath.Join(t.TempDir(), "job"), self)
	if err != nil {
		t.Fatal(err)
	}
	base := []string{variable, "PATH=" + tools, "HOME=" + t.TempDir(), "USER=alice"}
	return &worker{Allocation: &job, t: t, starter: starter, env: append(base, env...)}
}

// A run is a job script that has been started.
type run struct {
	t      *testing.T
	cmd    *exec.Cmd
	stdout *bufio.Reader
}

func (w *worker) start(script string) *run {
	w.t.Helper()
	ctx, cancel := context.WithTimeout(w.t.Context(), time.Minute)
	w.t.Cleanup(cancel)
	cmd := exec.CommandContext(ctx, w.starter, "bash", "-c", script)
	cmd.Dir = w.Root
	cmd.Env = w.env
	cmd.Stderr = w.t.Output()
	cmd.SysProcAttr = &syscall.SysProcAttr{Setpgid: true}
	cmd.WaitDelay = time.Second
	stdout, err := cmd.StdoutPipe()
	if err != nil {
		w.t.Fatal(err)
	}
	if err := cmd.Start(); err != nil {
		w.t.Fatal(err)
	}
	return &run{t: w.t, cmd: cmd, stdout: bufio.NewReader(stdout)}
}

// wantLine waits for the next line of the script's output.
func (r *run) wantLine(want string) {
	r.t.Helper()
	if got, err := r.stdout.ReadString('\n'); got != want+"\n" {
		r.t.Fatalf("the script printed %q, %v; want %q", got, err, want)
	}
}

// wantEnd waits for the script, and checks its status and the rest of its output.
func (r *run) wantEnd(status int, lines ...string) {
	r.t.Helper()
	out, err := io.ReadAll(r.stdout)
	if err != nil {
		r.t.Error(err)
	}
	if err := r.cmd.Wait(); r.cmd.ProcessState.ExitCode() != status {
		r.t.Errorf("the script ended with %v, want status %d", err, status)
	}
	if got, want := strings.TrimSuffix(string(out), "\n"), strings.Join(lines, "\n"); got != want {
		r.t.Errorf("the script printed:\n%s\nwant:\n%s", got, want)
	}
}

func (w *worker) wantFile(name, want string) {
	w.t.Helper()
	if got, err := os.ReadFile(filepath.Join(w.Root, name)); string(got) != want {
		w.t.Errorf("%s contains %q, %v; want %q", name, got, err, want)
	}
}

// number is the job number of a worker with the zero job ID and rank 0.
const number = "1100000000"

func TestVariables(t *testing.T) {
	t.Parallel()
	array := wire.Array{First: 1, Last: 9, Step: 2, Count: 5}
	for name, test := range map[string]struct {
		job      batchjob.Allocation
		env      []string
		echoArgs string
		want     string
	}{
		"slurm": {
			job:      batchjob.Allocation{Script: wire.Script{Cores: 4, Processes: 2, ProcessCores: 2}, Memory: 1 << 30, Queue: "short"},
			echoArgs: "$SLURM_JOB_ID $SLURM_JOB_NAME $SLURM_JOB_PARTITION $SLURM_NTASKS $SLURM_CPUS_PER_TASK $SLURM_CPUS_ON_NODE $SLURM_MEM_PER_NODE",
			want:     number + " test short 2 2 4 1024",
		},
		"slurm sets some only on request": {
			echoArgs: "${SLURM_NTASKS-unset} ${SLURM_CPUS_PER_TASK-unset} ${SLURM_RESTART_COUNT-unset} ${SLURM_ARRAY_JOB_ID-unset}",
			want:     "unset unset unset unset",
		},
		"slurm array": {
			job:      batchjob.Allocation{Script: wire.Script{Array: array}},
			env:      []string{"ZORILLA_RANK=3", "ZORILLA_ATTEMPT=2", batchjob.RestartsVariable + "=1"},
			echoArgs: "$SLURM_ARRAY_JOB_ID $SLURM_JOB_ID $SLURM_ARRAY_TASK_MAX $SLURM_ARRAY_TASK_COUNT $SLURM_RESTART_COUNT",
			want:     number + " 1100000003 9 5 2",
		},
		"pbs": {
			job:      batchjob.Allocation{Script: wire.Script{Scheduler: wire.PBS, Cores: 4, Processes: 2}},
			echoArgs: "$PBS_JOBID $PBS_QUEUE $PBS_NP $NCPUS $(n=0; while read host; do n=$((n+1)); done <$PBS_NODEFILE; echo $n)",
			want:     number + ".lab lab 4 2 2",
		},
		"grid engine": {
			job:      batchjob.Allocation{Script: wire.Script{Scheduler: wire.GridEngine}},
			echoArgs: "$JOB_ID $NSLOTS $SGE_TASK_ID $RESTARTED ${SLURM_JOB_ID-unset}",
			want:     number + " 2 undefined 0 unset",
		},
		"lsf": {
			job:      batchjob.Allocation{Script: wire.Script{Scheduler: wire.LSF, Array: array}},
			env:      []string{"ZORILLA_TASK=7"},
			echoArgs: "$LSB_JOBID $LSB_JOBINDEX $LSB_JOBINDEX_END $LSB_DJOB_NUMPROC",
			want:     number + " 7 9 2",
		},
	} {
		t.Run(name, func(t *testing.T) {
			newWorker(t, test.job, test.env...).start("echo "+test.echoArgs).wantEnd(0, test.want)
		})
	}
}

// A script must not see the variables of the batch job in which its pilot runs.
func TestBaseRemovesEnclosingJobVariables(t *testing.T) {
	script := &wire.Script{Defaults: []string{"A=default"}, Withheld: []string{"SECRET"}}
	for fromTerminal, want := range map[bool]string{
		false: "A=default A=host SLURM_CONF=/etc SECRET=s",
		true:  "A=default A=host SLURM_CONF=/etc",
	} {
		host := strings.Fields("A=host SLURM_JOB_ID=17 SLURM_CONF=/etc PBS_O_WORKDIR=/w NSLOTS=8 SECRET=s")
		if got := strings.Join(batchjob.Base(host, script, fromTerminal), " "); got != want {
			t.Errorf("from a terminal = %v: got %q, want %q", fromTerminal, got, want)
		}
	}
}

func TestOutputFiles(t *testing.T) {
	t.Parallel()
	w := newWorker(t, batchjob.Allocation{Script: wire.Script{Stdout: "logs/%x-%j.out", Stderr: "err"}})
	w.start("echo first").wantEnd(0, "first")
	w.start("echo out; echo err >&2; exit 3").wantEnd(3, "out")
	w.wantFile("logs/test-"+number+".out", "out\n")
	w.wantFile("err", "err\n")

	w.env = append(w.env, batchjob.RestartsVariable+"=1")
	w.start("echo again").wantEnd(0, "again")
	w.wantFile("logs/test-"+number+".out", "out\nagain\n")
}

func TestCommandsStayFirstInPath(t *testing.T) {
	t.Parallel()
	w := newWorker(t, batchjob.Allocation{})
	if err := os.WriteFile(filepath.Join(w.Root, "srun"), []byte("#!/bin/sh\necho the real srun\n"), 0o700); err != nil {
		t.Fatal(err)
	}
	w.start("PATH=$PWD:$PATH\nsrun uname -s >/dev/null && srun --version\nbash -c 'srun --version'").wantEnd(0, batchjob.Version, batchjob.Version)
}

func TestScontrol(t *testing.T) {
	t.Parallel()
	w := newWorker(t, batchjob.Allocation{Walltime: 90 * time.Minute})
	w.start(`
		scontrol show hostnames 'n[08-10],x'
		[ "$(scontrol show hostnames)" = "$SLURMD_NODENAME" ] && echo own host
		for word in $(scontrol show job $SLURM_JOB_ID); do
			case $word in JobId=* | TimeLimit=* | NumCPUs=*) echo $word ;; esac
		done
	`).wantEnd(0, "n08", "n09", "n10", "x", "own host", "JobId="+number, "TimeLimit=01:30:00", "NumCPUs=2")
}

// No command can affect another job. The user is warned of a refused command even if the script ignores
// the error.
func TestRefusals(t *testing.T) {
	t.Parallel()
	for _, command := range []string{"sbatch next.sh", "qsub next.sh", "scancel 17", "qdel 17", "scontrol requeue 17", "scontrol update job 1", "srun --container-image a true", "srun --container-mounts /a:/b true", "srun --multi-prog x"} {
		w := newWorker(t, batchjob.Allocation{})
		w.start(command+"; "+command+"; echo $?").wantEnd(0, "1")
		if warnings := w.Refusals(); len(warnings) != 1 {
			t.Errorf("%s: got warnings %q, want one", command, warnings)
		}
		if w.Refusals() != nil || w.Requeued() {
			t.Errorf("%s: the refusal is reported twice, or the job is requeued", command)
		}
	}
}

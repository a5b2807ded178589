//go:build unix

package batchjob_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/compat/batchjob"
	"github.com/zorilla-grid/zorilla/pilot/host/gpu"
	"github.com/zorilla-grid/zorilla/pilot/host/gpu/gputest"
)

var twoCards = gpu.Assignment{Names: []gpu.Name{"4", "7"}, NVIDIA: true}

func TestSrun(t *testing.T) {
	t.Parallel()
	for name, test := range map[string]struct {
		script string
		want   []string
	}{
		"one process for each task": {
			`srun --cpu-bind none sh -c 'echo $SLURM_PROCID $SLURM_LOCALID of $SLURM_NTASKS $0$1$2' a : b | sort`,
			[]string{"0 0 of 2 a:b", "1 1 of 2 a:b"},
		},
		"combined short options": {`srun -un1 sh -c 'echo once'`, []string{"once"}},
		"highest status":         {`srun sh -c 'exit $((SLURM_PROCID + 3))'; echo $?`, []string{"4"}},
		"kill on bad exit":       {`srun -K sh -c '[ $SLURM_PROCID = 1 ] && exit 5; exec sleep 100'; echo $?`, []string{"5"}},
		"labels":                 {`srun -l sh -c 'printf "a\nb"' | sort`, []string{"0: a", "0: b", "1: a", "1: b"}},
		"output files":           {`srun -o out/%t sh -c 'echo $SLURM_PROCID'; cat out/1 out/0`, []string{"1", "0"}},
		"input only for task 0":  {`echo in | srun sh -c 'read x; echo $SLURM_PROCID$x' | sort`, []string{"0in", "1"}},
		"export and chdir":       {`srun -n1 --export=ALL,A=b -D / sh -c 'echo $A $(pwd -P)'`, []string{"b /"}},
		"a GPU for each task":    {`srun --gpus-per-task 1 sh -c 'echo $SLURM_PROCID $CUDA_VISIBLE_DEVICES' | sort`, []string{"0 4", "1 7"}},
		"too many cores":         {`srun -n 3 true; echo $?; srun -n 3 --overcommit true; echo $?`, []string{"1", "0"}},
		"too many nodes":         {`srun -N 2 true; echo $?`, []string{"1"}},
		"too many GPUs":          {`srun --gpus 3 true; echo $?`, []string{"1"}},
		"missing program":        {`srun no-such-program; echo $?`, []string{"2"}},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorker(t, batchjob.Allocation{Script: wire.Script{Processes: 2}, GPUs: 2, Assigned: twoCards}, twoCards.Environ(nil)...)
			w.start(test.script).wantEnd(0, test.want...)
		})
	}
}

// Portable scripts set the variables of both vendors, and those for Ray replace ROCR_VISIBLE_DEVICES. Each task must
// still get one of the worker's own devices.
func TestTaskSelectsItsDevice(t *testing.T) {
	t.Parallel()
	cards := []gputest.Card{{Model: "other"}, {Model: "first"}, {Model: "second", Speed: 1}}
	onNVIDIA := gpu.Assignment{Names: []gpu.Name{"1", "2"}, NVIDIA: true}
	onAMD := gpu.Assignment{Names: []gpu.Name{"amd:1", "amd:2"}, AMD: true}
	const tasks = "srun --gpus-per-task 1"

	for name, test := range map[string]struct {
		assigned gpu.Assignment
		script   string
		want     string // for each task
	}{
		"NVIDIA":                 {onNVIDIA, tasks, "first|second"},
		"NVIDIA, list copied":    {onNVIDIA, "ROCR_VISIBLE_DEVICES=$CUDA_VISIBLE_DEVICES " + tasks, "first|second"},
		"NVIDIA, list removed":   {onNVIDIA, "unset CUDA_VISIBLE_DEVICES CUDA_DEVICE_ORDER; " + tasks, "first|second"},
		"NVIDIA, narrowed":       {onNVIDIA, "CUDA_VISIBLE_DEVICES=2 srun", "second|second"},
		"NVIDIA, hidden":         {onNVIDIA, "CUDA_VISIBLE_DEVICES= srun", "|"},
		"AMD":                    {onAMD, tasks, "first|second"},
		"AMD, variables of CUDA": {onAMD, "HIP_VISIBLE_DEVICES=0,1 CUDA_DEVICE_ORDER=PCI_BUS_ID " + tasks, "first|second"},
		"AMD, list removed":      {onAMD, "unset ROCR_VISIBLE_DEVICES; " + tasks, "first|second"},
		"AMD, list replaced":     {onAMD, "unset ROCR_VISIBLE_DEVICES; HIP_VISIBLE_DEVICES=2 srun", "second|second"},
		"AMD, narrowed":          {onAMD, "HIP_VISIBLE_DEVICES=1 srun", "second|second"},
		"AMD, hidden":            {onAMD, "ROCR_VISIBLE_DEVICES= srun", "|"},
	} {
		t.Run(name, func(t *testing.T) {
			host := gputest.Host{NVIDIA: cards}
			if test.assigned.AMD {
				host = gputest.Host{AMD: cards}
			}
			job := batchjob.Allocation{Script: wire.Script{Processes: 2}, GPUs: 2, Assigned: test.assigned}
			w := newWorker(t, job, test.assigned.Environ(nil)...)
			w.start(test.script+" -o env-%t env; echo $SLURM_JOB_GPUS").wantEnd(0, "1,2")

			var seen []string
			for _, file := range []string{"env-0", "env-1"} {
				env, err := os.ReadFile(filepath.Join(w.Root, file))
				if err != nil {
					t.Fatal(err)
				}
				seen = append(seen, host.Sees(strings.Split(string(env), "\n")))
			}
			if got := strings.Join(seen, "|"); got != test.want {
				t.Errorf("the tasks see %q, want %q", got, test.want)
			}
		})
	}
}

// Exclusive steps that need all cores run one after another. A second mkdir would fail.
func TestExclusiveStepsWait(t *testing.T) {
	t.Parallel()
	newWorker(t, batchjob.Allocation{}).start(`
		for i in 1 2 3; do
			srun --exclusive -n 1 -c 2 sh -c 'mkdir busy && sleep 0.05 && rmdir busy && echo alone' &
		done
		wait
	`).wantEnd(0, "alone", "alone", "alone")
}

// Exclusive steps that fit run at the same time, with different GPUs. Each blocks on the pipe
// until the other has opened it.
func TestExclusiveStepsShare(t *testing.T) {
	t.Parallel()
	newWorker(t, batchjob.Allocation{GPUs: 2, Assigned: twoCards}, twoCards.Environ(nil)...).start(`
		mkfifo pipe
		srun --exclusive -n 1 --gpus 1 sh -c 'echo $CUDA_VISIBLE_DEVICES >pipe' &
		srun --exclusive -n 1 --gpus 1 sh -c 'cat pipe; echo $CUDA_VISIBLE_DEVICES' | sort
		wait
	`).wantEnd(0, "4", "7")
}

// A step that is killed releases its cores.
func TestKilledStepReleasesCores(t *testing.T) {
	t.Parallel()
	newWorker(t, batchjob.Allocation{}).start(`
		srun --exclusive -n 1 -c 2 sh -c 'kill -9 $$'
		srun --exclusive -n 1 -c 2 sh -c 'echo next'
	`).wantEnd(0, "next")
}

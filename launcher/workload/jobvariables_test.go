package workload_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/skip"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// specOfScript returns spec with a project whose calc.sh has the given lines. The default command is ./calc.sh.
func specOfScript(t *testing.T, spec workload.Spec, lines string) workload.Spec {
	t.Helper()
	skip.UnlessShell(t)
	spec.Dir = t.TempDir()
	spec.Packages = "none"
	for name, text := range map[string]string{
		"calc.sh":  "#!/bin/bash\n" + lines + "\n",
		"a.sh":     "#!/bin/bash\nsim\n",
		"outer.sh": "#!/bin/bash\n. \"$(dirname \"$0\")/calc.sh\"\n",
		"runs.sh":  "#!/bin/bash\nbash \"$1\"\n",
		"commands": "sim 1\n./calc.sh\n",
	} {
		if err := os.WriteFile(filepath.Join(spec.Dir, name), []byte(text), 0o700); err != nil {
			t.Fatal(err)
		}
	}
	if spec.Command == nil && spec.Each == nil {
		spec.Command = []string{"./calc.sh"}
	}
	return spec
}

// withoutJobVariables removes the variables that decide whose a common name is.
func withoutJobVariables(t *testing.T) {
	for _, name := range []string{"JOB_ID", "JOB_NAME", "NCPUS", "NSLOTS", "SGE_O_WORKDIR", "PBS_JOBID"} {
		t.Setenv(name, "")
	}
}

func TestJobVariables(t *testing.T) {
	withoutJobVariables(t)
	const (
		plain      = ""
		directives = "directives"
		usesID     = "rm -r /scratch/$SLURM_JOB_ID"
		sbatch     = "#SBATCH --time=5\n"
	)
	array := workload.Spec{Array: []string{"1-2"}}
	command := func(words ...string) workload.Spec { return workload.Spec{Command: words} }

	for _, test := range []struct {
		name  string
		spec  workload.Spec
		lines string
		want  string // the implied scheduler, or the variable that a refusal names
	}{
		{name: "script", lines: usesID, want: wire.Slurm},
		{name: "sweep", spec: array, lines: usesID, want: wire.Slurm},
		{name: "bash", spec: command("bash", "calc.sh"), lines: usesID, want: wire.Slurm},
		{name: "bash with directives", spec: command("bash", "calc.sh"), lines: sbatch + usesID, want: wire.Slurm},
		{name: "line", spec: command(usesID), want: wire.Slurm},
		{name: "sourced", spec: command("./outer.sh"), lines: usesID, want: wire.Slurm},
		{name: "list", spec: workload.Spec{Each: []string{"@commands"}}, lines: usesID, want: wire.Slurm},
		{name: "scripts as values", spec: workload.Spec{Each: []string{"[ac]*.sh"}, Command: []string{"bash", "{}"}}, lines: usesID, want: wire.Slurm},
		{name: "script named by a grid", spec: workload.Spec{Grid: []string{"x=a,calc"}, Command: []string{"./{x}.sh"}}, lines: usesID, want: wire.Slurm},
		{name: "script as an argument", spec: command("./runs.sh", "calc.sh"), lines: usesID, want: wire.Slurm},
		{name: "scripts as arguments", spec: workload.Spec{Each: []string{"[ac]*.sh"}, Command: []string{"./runs.sh", "{}"}}, lines: usesID, want: wire.Slurm},
		{name: "unused script", spec: command("./a.sh"), lines: usesID, want: plain},

		{name: "PBS", lines: "cd $PBS_O_WORKDIR", want: wire.PBS},
		{name: "Grid Engine", lines: "sim $JOB_ID", want: wire.GridEngine},
		{name: "LSF", lines: "sim $LSB_JOBID", want: wire.LSF},
		{name: "counts", lines: "sim $SLURM_CPUS_PER_TASK $SLURM_NTASKS $SLURM_NTASKS_PER_NODE", want: wire.Slurm},
		{name: "count in a new branch", lines: `sim $SLURM_JOBID; if [ -n "$SLURM_JOBID" ]; then sim $SLURM_CPUS_PER_TASK; fi`, want: wire.Slurm},
		{name: "most used scheduler", lines: "echo $SLURM_JOB_ID; sim $PBS_JOBID $PBS_O_WORKDIR", want: wire.PBS},
		{name: "two schedulers", lines: "sim $SLURM_JOB_ID $PBS_JOBID", want: "$PBS_JOBID"},
		{name: "refusal in a new branch", lines: `sim $SLURM_JOB_ID; [ -z "$SLURM_JOB_ID" ] || rm -r /a/$SLURM_SCRATCH`, want: "$SLURM_SCRATCH"},

		{name: "index", spec: array, lines: "sim $SLURM_ARRAY_TASK_ID $SGE_TASK_ID $PBS_ARRAY_INDEX", want: plain},
		{name: "tested index", spec: array, lines: `[ -z "$SLURM_ARRAY_TASK_ID" ] || sim $SLURM_ARRAY_JOB_ID`, want: wire.Slurm},
		{name: "index without array", lines: "sim $SLURM_ARRAY_TASK_ID", want: "$SLURM_ARRAY_TASK_ID"},
		{name: "index in a loop", lines: `while sim; do sed -n "${SLURM_ARRAY_TASK_ID}p" a; done`, want: "$SLURM_ARRAY_TASK_ID"},
		{name: "printed index", lines: "echo $SLURM_ARRAY_TASK_ID", want: plain},
		{name: "conditional index", lines: "sim ${1:-$SLURM_ARRAY_TASK_ID}", want: plain},
		{name: "index of a branch", lines: "if sim; then SLURM_ARRAY_TASK_ID=1; fi; cd $SLURM_ARRAY_TASK_ID", want: plain},
		{name: "memory", spec: workload.Spec{Resources: sites.Resources{Memory: 1 << 30}}, lines: "sim $SLURM_MEM_PER_NODE", want: wire.Slurm},
		{name: "no memory", lines: "sim $SLURM_MEM_PER_NODE", want: "$SLURM_MEM_PER_NODE"},
		{name: "restarts", lines: "sim $SLURM_RESTART_COUNT $SLURM_JOB_QOS", want: plain},
		{name: "scratch of a site", lines: "rm -r $SLURM_SCRATCH/*", want: "$SLURM_SCRATCH"},
		{name: "setting", lines: "sim $SLURM_LOGS/a $SLURM_CONF", want: plain},

		{name: "default", lines: "sim ${SLURM_JOB_ID:-$$}", want: plain},
		{name: "--env", spec: workload.Spec{WorkerOptions: wire.WorkerOptions{Env: []string{"SLURM_JOB_ID=1"}}}, lines: usesID, want: plain},
		{name: "own name in a branch", lines: "if sim; then JOB_NAME=a; fi; sim $JOB_NAME", want: plain},
		{name: "own name in a path", lines: "if sim; then JOB_ID=a; fi; rm -r /a/$JOB_ID", want: wire.GridEngine},
		{name: "own name in all branches", lines: "if sim; then JOB_ID=a; else JOB_ID=b; fi; rm -r /a/$JOB_ID", want: plain},
		{name: "names that a host may set", lines: "sim $NCPUS $JOB_NAME", want: wire.PBS},
		{name: "ID in a branch", lines: "if sim; then SLURM_JOB_ID=a; fi; " + usesID, want: wire.Slurm},

		{name: "workers", spec: workload.Spec{Workers: 2}, lines: usesID, want: wire.Slurm},
		{name: "ranks", spec: workload.Spec{Workers: 2}, lines: usesID + " $SLURM_PROCID", want: "$SLURM_PROCID"},
		{name: "workers print", spec: workload.Spec{Workers: 2}, lines: "echo $SLURM_JOB_ID on $SLURM_JOB_NODELIST", want: plain},
		{name: "workers print the layout", spec: workload.Spec{Workers: 2}, lines: "echo $SLURM_NNODES; " + usesID, want: wire.Slurm},
		{name: "once prints", spec: workload.Spec{Workers: 2, Once: true}, lines: "echo $SLURM_JOB_ID", want: plain},
		{name: "once", spec: workload.Spec{Workers: 2, Once: true}, lines: usesID, want: "$SLURM_JOB_ID"},

		{name: "job script", lines: sbatch + usesID, want: directives},
		{name: "empty under sbatch too", lines: sbatch + "sim $SLURM_ARRAY_TASK_ID $SLURM_CPUS_PER_TASK $PBS_JOBID", want: directives},
		{name: "path of another scheduler", lines: sbatch + "rm -r /a/$PBS_JOBID", want: "$PBS_JOBID"},
		{name: "path without array", lines: sbatch + "rm -r a/$SLURM_ARRAY_TASK_ID", want: "$SLURM_ARRAY_TASK_ID"},
		{name: "path with array", lines: "#SBATCH -a 1-2\nrm -r a/$SLURM_ARRAY_TASK_ID/$SLURM_ARRAY_JOB_ID", want: directives},
		{name: "exported", lines: "#SBATCH --export=JOB_NAME=a\nrm -r a/$JOB_NAME", want: directives},
		{name: "setting in a job script", lines: sbatch + "rm -r $SLURM_LOGS/*", want: "$SLURM_LOGS"},
	} {
		t.Run(test.name, func(t *testing.T) {
			job, err := workload.Resolve(workload.FullSpec{Spec: specOfScript(t, test.spec, test.lines)}, workload.Target{})
			if strings.HasPrefix(test.want, "$") {
				if err == nil || !strings.Contains(err.Error(), test.want) {
					t.Errorf("%s: got error %v, want one that names %s", test.lines, err, test.want)
				}
				return
			}
			if err != nil {
				t.Fatalf("%s: %v", test.lines, err)
			}

			got := plain
			if job.Script != nil && job.Script.Implied {
				got = job.Script.Scheduler
			} else if job.Script != nil {
				got = directives
			}
			if got != test.want {
				t.Errorf("%s: runs as %q, want %q", test.lines, got, test.want)
			}
		})
	}
}

// An implied job script describes the job's resources, and does not change them or the size of its pilots.
func TestImpliedScriptKeepsResources(t *testing.T) {
	session := workload.Target{Session: "default", Size: sites.Size{Resources: sites.Resources{Cores: 4, GPUs: 1}}}
	for lines, want := range map[string][2]int{
		"sim $SLURM_JOB_ID $SLURM_GPUS":          {0, 0},
		"sim $SLURM_CPUS_PER_TASK":               {0, 4},
		"sim $SLURM_NTASKS":                      {4, 0},
		"sim $SLURM_NTASKS $SLURM_CPUS_PER_TASK": {1, 4},
	} {
		job := resolve(t, specOfScript(t, workload.Spec{}, lines), session)
		if got := [2]int{job.Script.Processes, job.Script.ProcessCores}; got != want {
			t.Errorf("%s: processes and their cores are %v, want %v", lines, got, want)
		}
		if job.Cores != 4 || job.GPUs != 1 || job.Needs().Script != nil {
			t.Errorf("%s: the job needs %+v, want the session's size and no script", lines, job.Needs())
		}
	}
}

// A variable such as JOB_NAME is the user's own if the terminal has it outside a job.
func TestOwnVariableWithCommonName(t *testing.T) {
	withoutJobVariables(t)
	t.Setenv("JOB_NAME", "mine")
	isSent := func(spec workload.Spec, lines string) bool {
		job, err := workload.Resolve(workload.FullSpec{Spec: specOfScript(t, spec, lines)}, workload.Target{})
		return err == nil && slices.Contains(job.Env, "JOB_NAME=mine")
	}

	const reads = "mkdir out/$JOB_NAME"
	if !isSent(workload.Spec{}, reads) || !isSent(workload.Spec{}, "#SBATCH -c 1\n"+reads) {
		t.Error("the terminal's JOB_NAME is not sent")
	}
	if isSent(workload.Spec{WorkerOptions: wire.WorkerOptions{Sandbox: true}}, reads) {
		t.Error("a sandbox gets the terminal's JOB_NAME")
	}
	if isSent(workload.Spec{}, "#SBATCH --export=NONE\n"+reads) {
		t.Error("a script gets the JOB_NAME that its directives exclude")
	}

	t.Setenv("SLURM_LOGS", "logs")
	t.Setenv("SLURM_JWT", "token")
	job := resolve(t, specOfScript(t, workload.Spec{}, "sim $SLURM_JOB_ID $SLURM_LOGS/a $SLURM_JWT"), workload.Target{})
	if want := []string{"SLURM_LOGS=logs"}; !slices.Equal(job.Env, want) {
		t.Errorf("the job's variables are %q, want %q", job.Env, want)
	}

	t.Setenv("SGE_O_WORKDIR", "/")
	if isSent(workload.Spec{}, reads) {
		t.Error("the JOB_NAME of an enclosing job is sent")
	}
}

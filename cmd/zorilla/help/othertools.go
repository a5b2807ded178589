package help

import (
	"slices"
	"strings"
)

// otherTools lists the flags of sbatch, qsub, GNU parallel, xargs, hq, docker and mpirun that zorilla does
// not have under the same name, each with a hint.
var otherTools = []struct{ names, instead string }{
	{"ntasks np N nodes ntasks-per-node tasks-per-node ppn", "write -n N for N workers"},
	{"a", "write --array 1-100"},
	{"c cpus cpus-per-task cpus-per-gpu ncpus pe", "write --cores N"},
	{"mem mem-per-cpu mem-per-gpu m", "write --memory SIZE"},
	{"t time timeout time-limit", "write --walltime TIME"},
	{"G gres gpus-per-task gpus-per-node resource", "write --gpus N"},
	{"l", "write --cores N, --memory SIZE or --walltime TIME"},
	{"tmp shm-size", "write --disk SIZE"},
	{"export x V env-file", "write --env K=V, or --env K for the value it has here"},
	{"e", "write --env K=V for a variable; what is printed is in the directory of --out"},
	{"o error results stdout stderr joblog", "write --out DIR: it gets all that is printed, and tasks.csv"},
	{"p partition queue", `write queue = "NAME" in the sites file`},
	{"A account", `write account = "NAME" in the sites file`},
	{"C constraint", `write constraint = "WHAT" in the sites file`},
	{"qos reservation nodelist exclude licenses hint", `write native = ["--FLAG=VALUE"] in the sites file`},
	{"exclusive", "write exclusive = true in the sites file"},
	{"S sshlogin sshloginfile slf H host hostfile machinefile M clusters", "write --site HOST or --sites FILE"},

	{"arg-file each-line from-json", "write --each @FILE"},
	{"P max-procs", "write -j N"},
	{"halt halt-now", "write --max-fails N"},
	{"retry-failed resume resume-failed", "write zorilla rerun RUN"},
	{"crash-limit requeue", "write --retries N; a worker that is lost with its machine starts again anyway"},
	{"pipe i interactive", "write --stdin - to feed it what is piped in"},

	{"volume mount tf transferfile transfer basefile bf", "write --input FILE"},
	{"image container container-image", "zorilla does not start containers; where the sites have Apptainer, write zorilla run apptainer exec docker://IMAGE COMMAND"},
	{"return trc", "write --output GLOB"},
	{"w workdir wd cwd chdir D", "write --dir DIR for another directory than this one"},
	{"wrap", "write the command behind the flags, as one word if it is for a shell: 'COMMAND | COMMAND'"},
	{"test-only plan", "write --dry-run"},
	{"dependency depend hold_jid", "put && between two runs: each ends when it is done"},
	{"J job-name name", "leave it out: a run gets a name of its own, and --out DIR names its results"},
	{"mail-type mail-user", "leave it out: the command ends with the run, so another may follow it"},
	{"I k keep-order u ungroup eta bar progress wait sync parsable rm it restart cleanup pin oversubscribe map-by bind-to", "leave it out"},
}

// insteadOf returns the hint for another tool's flag, or "" if name is not in otherTools.
func insteadOf(name string) string {
	for _, t := range otherTools {
		if slices.Contains(strings.Fields(t.names), name) {
			return t.instead
		}
	}
	return ""
}

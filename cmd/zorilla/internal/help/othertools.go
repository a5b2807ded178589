package help

import (
	"slices"
	"strings"
)

// otherTools lists the flags of sbatch, qsub, GNU parallel, xargs, hq, docker and mpirun that zorilla does
// not have under the same name, each with a hint.
var otherTools = []struct{ names, advice string }{
	{"ntasks np N nodes ntasks-per-node tasks-per-node ppn", "use -n N for N workers"},
	{"a", "use --array 1-100"},
	{"c cpus cpus-per-task cpus-per-gpu ncpus pe", "use --cores N"},
	{"mem mem-per-cpu mem-per-gpu m", "use --memory SIZE"},
	{"t time timeout time-limit", "use --walltime TIME"},
	{"G gres gpus-per-task gpus-per-node resource", "use --gpus N"},
	{"l", "use --cores N, --memory SIZE or --walltime TIME"},
	{"tmp shm-size", "use --disk SIZE"},
	{"export x V env-file", "use --env K=V, or --env K to pass on the current value"},
	{"e", "use --env K=V to set a variable, or --out DIR to choose where error output is saved"},
	{"o error results stdout stderr joblog", "use --out DIR; that directory gets all output, and tasks.csv"},
	{"p partition queue", "use --set queue=NAME"},
	{"A account", "use --set account=NAME"},
	{"C constraint", "use --set constraint=FEATURE"},
	{"qos reservation nodelist exclude licenses hint", "use --set native=--FLAG=VALUE to pass a flag to the scheduler"},
	{"exclusive", "use --set exclusive=true"},
	{"S sshlogin sshloginfile slf H host hostfile machinefile M clusters", "use --site HOST or --sites FILE"},

	{"arg-file each-line from-json", "use --each @FILE"},
	{"colsep csv header", "use --table FILE, and {NAME} for the column with that header"},
	{"P max-procs", "use -j N"},
	{"stream", "use --pack-logs"},
	{"halt halt-now", "use --max-fails N"},
	{"retry-failed resume resume-failed", "use zorilla rerun RUN"},
	{"crash-limit requeue", "use --retries N; a worker whose machine fails is restarted even without it"},
	{"pipe i interactive", "use --stdin - to pass piped input to the workers"},

	{"volume mount tf transferfile transfer basefile bf", "use --input FILE"},
	{"container container-image", "use --image docker://NAME or --image FILE"},
	{"trc", "use --return GLOB"},
	{"w workdir wd cwd chdir D", "use --dir DIR to send another directory than the current one"},
	{"wrap", "put the command after the flags, and quote it if it needs a shell: 'COMMAND | COMMAND'"},
	{"test-only plan", "use --dry-run"},
	{"dependency depend hold_jid", "join two runs with &&; zorilla run returns when its job has ended"},
	{"J job-name", "use --name NAME"},
	{"mail-type mail-user", "use --on-end CMD to run a command, such as mail, when the run ends"},
	{"I k keep-order u ungroup eta bar progress wait sync parsable rm it restart cleanup pin oversubscribe map-by bind-to", "remove the flag"},
}

// otherToolHint returns the hint for another tool's flag, or "" if name is not in otherTools.
func otherToolHint(name string) string {
	for _, t := range otherTools {
		if slices.Contains(strings.Fields(t.names), name) {
			return t.advice
		}
	}
	return ""
}

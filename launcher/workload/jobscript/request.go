package jobscript

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A request holds the option values that depend on other options, and so are interpreted only after all
// directives are read.
type request struct {
	hosts           int
	perHost         int // processes per host
	processesPerGPU int
	coresPerGPU     int
	memoryPerGPU    int64
	minMemory       int64            // lower bound from a secondary memory resource, such as vmem
	memories        map[string]int64 // Grid Engine: memory per core, by resource name
	maxConcurrent   int              // limit on the array tasks that run at once
	resources       []string         // PBS: names of the resources seen so far
	chunks          int              // PBS: number of chunks
	packed          bool             // PBS: all chunks are on one host (place=pack)
	allGPUs         bool             // the number of GPUs is the total for all hosts
}

// Names of settings, used as [Directive] keys in several places. They also appear in messages.
const (
	keyHosts     = "hosts"
	keyPerHost   = "processes per host"
	keyProcesses = "processes"
	keyMemory    = "memory"
	keyWalltime  = "wall time"
	keyWarning   = "signal before the time limit"
	keyStdout    = "file for standard output"
	keyStderr    = "file for standard error"
)

const uniformWorkers = "all workers of a job have the same resources"

// total computes the resources that one worker needs.
func (r *reader) total() {
	r.divide()
	if r.perHost > 0 {
		r.Processes = cmp.Or(r.Processes, r.perHost)
		r.PerHost = true
	}

	r.GPUs = max(r.GPUs, r.ProcessGPUs*max(r.Processes, 1))
	if r.flagIsSet(FlagGPUs) {
		r.GPUs = r.flags.GPUs
	}
	r.Processes = cmp.Or(r.Processes, r.processesPerGPU*r.GPUs)
	r.Cores = max(r.Cores, max(r.Processes, 1)*max(r.ProcessCores, 1), r.coresPerGPU*r.GPUs)

	if r.flagIsSet(FlagCores) {
		r.Cores = max(r.flags.Cores, 1)
		r.Processes = min(r.Processes, r.Cores)
		r.AllProcesses = min(r.AllProcesses, r.Processes*r.Hosts)
		r.ProcessCores = r.Cores / max(r.Processes, 1)
	}

	if r.Cores > wire.MaxCores || r.GPUs > wire.MaxCores {
		r.refuse(hint.Add("the script requests %d cores and %d GPUs, which is more than any host has",
			"request fewer with --cores N and --gpus N"), r.Cores, r.GPUs)
		return
	}

	r.Memory = max(r.Memory, r.minMemory, times(r.MemoryPerCore, r.Cores), times(r.memoryPerGPU, r.GPUs))
	if r.GPUs == 0 {
		r.GPUModel = ""
	}

	if r.maxConcurrent > 0 && r.Tasks != "" && !strings.Contains(r.Tasks, "%") {
		r.Tasks += "%" + strconv.Itoa(r.maxConcurrent)
	}

	if r.JoinToStderr {
		r.Stdout = r.Stderr
	}
	r.Join = r.Join || (r.Stdout != "" && r.Stdout == r.Stderr)
	if r.Join {
		r.Stderr = ""
	}
}

// times returns size multiplied by n, capped at [wire.MaxBytes].
func times(size int64, n int) int64 {
	return int64(min(float64(size)*float64(n), float64(wire.MaxBytes)))
}

// divide converts the totals of a script for several hosts to the amounts per host.
func (r *reader) divide() {
	hosts := r.hosts
	if r.perHost > 0 && r.Processes > r.perHost*max(hosts, 1) {
		hosts = (r.Processes + r.perHost - 1) / r.perHost
	}
	if hosts < 2 {
		return
	}

	r.Hosts = hosts
	each := func(all int) int { return (all + hosts - 1) / hosts }
	if r.scheduler != wire.PBS { // the counts of PBS are already per chunk
		r.AllProcesses = r.Processes
		r.Processes = each(r.Processes)
	} else if slices.Contains(r.resources, "mem") {
		r.Memory /= int64(hosts)
	}
	if r.allGPUs {
		r.GPUs = each(r.GPUs)
	}
}

func hosts(r *reader, value string) { set(r, &r.hosts, positive, value, keyHosts, "") }

func cores(r *reader, value string) { set(r, &r.Cores, positive, value, "cores", FlagCores) }

func gpus(r *reader, value string) { set(r, &r.GPUs, count, value, "GPUs", FlagGPUs) }

// processes sets the number of processes. The flag --cores does not replace that number, but limits it to
// one process per core.
func processes(r *reader, value string) { set(r, &r.Processes, positive, value, keyProcesses, "") }

func perHost(r *reader, value string) { set(r, &r.perHost, positive, value, keyPerHost, "") }

func tasks(r *reader, value string) { setForArray(r, &r.Tasks, array, value, "sweep tasks") }

func maxConcurrentTasks(r *reader, value string) {
	setForArray(r, &r.maxConcurrent, count, value, "maximum concurrent tasks")
}

// setForArray is like set, for an option of a job array. An array cannot be combined with --each or --table, so with
// those flags the option is ignored with a warning.
func setForArray[T any](r *reader, to *T, f form[T], value, what string) {
	for _, flag := range []string{FlagEach, FlagTable} {
		if r.flagIsSet(flag) {
			r.ignore("the job array is ignored, because --" + flag + " defines the tasks")
			return
		}
	}
	set(r, to, f, value, what, FlagArray)
}

func exclusive(r *reader, _ string) {
	if r.flagIsSet(FlagCores) {
		r.record(Ignored, "overridden by --cores")
		return
	}
	r.Exclusive = true
	r.record(Applied, "exclusive use of a whole host")
}

// setText applies an option whose value is a name or a path.
func (r *reader) setText(to *string, value, what string) {
	*to = value
	if d := r.apply(what, "%s: %s", what, value); placeholderWarning(value) != "" {
		d.Warning = "the value is used literally: " + placeholderWarning(value)
	}
}

func jobName(r *reader, value string) { r.setText(&r.Name, value, "job name") }

func directory(r *reader, value string) { r.setText(&r.Dir, value, "working directory") }

func shell(r *reader, value string) {
	path, _, _ := strings.Cut(value, "@") // PBS allows PATH@HOST, to name a shell for each host
	r.setText(&r.Shell, path, "shell")
}

func stdin(r *reader, value string) {
	if value == "none" || value == "/dev/null" {
		r.record(Applied, "the script has no standard input")
		return
	}
	file := form[string]{func(s string) (string, bool) { return s, !strings.ContainsAny(s, "%$") }, strconv.Quote, "a file that is the same for all tasks"}
	set(r, &r.Stdin, file, value, "standard input", FlagStdin)
}

// export handles a list of variables such as A,B=1.
func export(r *reader, value string) {
	for one := range strings.SplitSeq(value, ",") {
		one = strings.TrimSpace(one)
		switch strings.ToUpper(one) {
		case "", "ALL", "NONE", "NIL": // these words name no variable
		default:
			r.Export = append(r.Export, one)
		}
	}
	r.record(Applied, "same as --env").Warning = placeholderWarning(value)
}

// exportOnly is like export, for schedulers that send no other variables unless the list contains ALL.
func exportOnly(r *reader, value string) {
	r.Export = nil
	export(r, value)
	r.OnlyExport = !slices.Contains(strings.Split(strings.ToUpper(value), ","), "ALL")
	switch {
	case len(r.Export) > 0: // export has described the directive
	case r.OnlyExport:
		r.last().Meaning = "none of your environment variables are sent to the workers"
	default:
		r.last().Meaning = "the variables that the script reads are sent to the workers"
	}
}

// requeue handles an option that says whether a job may be restarted.
func requeue(r *reader, value string) {
	const key = "requeue"
	r.Requeue = isYes(value)
	r.NoRequeue = !isYes(value)
	switch {
	case r.NoRequeue:
		r.apply(key, "a worker whose host is lost is not restarted (--on-failure cancel), but the tasks of a sweep always are")
	case r.flagIsSet(FlagRetries):
		r.Requeue = false
		r.replace(key, Ignored, "overridden by --retries")
	default:
		r.apply(key, "the script is restarted if its host is lost, and once if it fails (--retries 1)")
	}
}

// mail handles an option that lists the events on which a job wants mail.
func mail(r *reader, value string) {
	r.Mail = !strings.EqualFold(value, "none") && value != "n"
	r.record(NotApplicable, noMail)
}

// fixed returns a handler for an option without a value, which calls h with the given value.
func fixed(h handler, value string) handler { return func(r *reader, _ string) { h(r, value) } }

// each calls h for each NAME=VALUE part of a list, so that each part becomes a separate directive.
func (r *reader) each(option string, parts []string, h func(name, value, part string)) {
	for _, part := range parts {
		part = strings.TrimSpace(part)
		if part != "" && len(r.Directives) < maxDirectives {
			name, value, _ := strings.Cut(part, "=")
			r.text = option + part
			h(name, value, part)
		}
	}
}

// outputPath converts qsub's [HOST:]PATH to a path with the placeholders of sbatch. The pairs are variable
// names, each followed by its placeholder. If the path ends in a slash, the file name byDefault is
// appended.
func outputPath(value, byDefault string, pairs ...string) string {
	if host, path, ok := strings.Cut(value, ":"); ok && !strings.Contains(host, "/") {
		value = path
	}
	replace := []string{"%", "%%"}
	for pair := range slices.Chunk(pairs, 2) {
		replace = append(replace, "${"+pair[0]+"}", pair[1], "$"+pair[0], pair[1])
	}
	value = strings.NewReplacer(replace...).Replace(value)
	if strings.HasSuffix(value, "/") {
		value += byDefault
	}
	return value
}

// The default names that PBS and Grid Engine give to output files in a directory.
const (
	StdoutName = "%x.o%j"
	StderrName = "%x.e%j"
)

// UseDefaultOutput names the files that the script's scheduler writes where no directive names them. LSF
// writes none, because it sends the output by mail. The field Array must be set.
func (s *Script) UseDefaultOutput() {
	switch {
	case s.Scheduler == wire.LSF: // LSF has no default file
	case s.Scheduler == wire.Slurm:
		s.Stdout = cmp.Or(s.Stdout, SlurmOutputName(s.Array.Count > 0))
		s.Join = s.Stderr == ""
	case s.JoinToStderr:
		s.Stdout = cmp.Or(s.Stdout, StderrName)
	case s.Join:
		s.Stdout = cmp.Or(s.Stdout, StdoutName)
	default:
		s.Stdout = cmp.Or(s.Stdout, StdoutName)
		s.Stderr = cmp.Or(s.Stderr, StderrName)
	}
}

// SlurmOutputName returns Slurm's default name for the output file of a job, or of a task of a job array.
func SlurmOutputName(array bool) string {
	if array {
		return "slurm-%A_%a.out"
	}
	return "slurm-%j.out"
}

// WithTaskIndex appends the task's index to an output file of a job array that has a default name, as PBS and
// Grid Engine do.
func (s *Script) WithTaskIndex(file string) string {
	isDefault := strings.HasSuffix(file, StdoutName) || strings.HasSuffix(file, StderrName)
	if isDefault && s.Array.Count > 0 && s.Scheduler != wire.Slurm {
		return file + ".%a"
	}
	return file
}

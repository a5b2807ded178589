package jobscript

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A request holds the values that mean something only together with others, when all lines are read.
type request struct {
	hosts           int
	perHost         int // processes
	processesPerGPU int
	coresPerGPU     int
	memoryPerGPU    int64
	leastMemory     int64            // what a second resource for memory asks for
	memories        map[string]int64 // for each core, by the resources of Grid Engine
	mostTasks       int              // of an array that run at once
	resources       []string         // of PBS, that were named
	chunks          int              // of PBS
	packed          bool             // all chunks are on one host
	allGPUs         bool             // their number is that of all hosts
	joinToStderr    bool
}

// What directives set, where other code looks for them.
const (
	keyHosts     = "hosts"
	keyPerHost   = "processes on each host"
	keyProcesses = "processes"
	keyMemory    = "memory"
	keyWalltime  = "wall time"
	keyWarning   = "signal before the end"
	keyStdout    = "file for standard output"
	keyStderr    = "file for standard error"
)

const alike = "the workers of a job are all alike"

// total adds up what one worker needs.
func (r *reader) total() {
	r.divide()
	if r.perHost > 0 {
		r.Processes, r.PerHost = cmp.Or(r.Processes, r.perHost), true
	}
	r.GPUs = max(r.GPUs, r.ProcessGPUs*max(r.Processes, 1))
	if r.given(FlagGPUs) {
		r.GPUs = r.flags.GPUs
	}
	r.Processes = cmp.Or(r.Processes, r.processesPerGPU*r.GPUs)
	r.Cores = max(r.Cores, max(r.Processes, 1)*max(r.ProcessCores, 1), r.coresPerGPU*r.GPUs)
	if r.given(FlagCores) {
		r.Cores = max(r.flags.Cores, 1)
		r.Processes = min(r.Processes, r.Cores)
		r.AllProcesses = min(r.AllProcesses, r.Processes*r.Hosts)
		r.ProcessCores = r.Cores / max(r.Processes, 1)
	}
	if r.Cores > wire.MaxCores || r.GPUs > wire.MaxCores {
		r.refuse("the script asks for %d cores and %d GPUs, more than any host has; --cores N and --gpus N ask for fewer", r.Cores, r.GPUs)
		return
	}
	r.Memory = max(r.Memory, r.leastMemory, times(r.MemoryPerCore, r.Cores), times(r.memoryPerGPU, r.GPUs))
	if r.GPUs == 0 {
		r.GPUModel = ""
	}
	if r.GPUModel != "" {
		r.Names = append(r.Names, gat.Name{Kind: gat.GPUName, Value: r.GPUModel, Scheduler: r.scheduler})
	}
	if r.mostTasks > 0 && r.Tasks != "" && !strings.Contains(r.Tasks, "%") {
		r.Tasks += "%" + strconv.Itoa(r.mostTasks)
	}
	if r.joinToStderr {
		r.Stdout = r.Stderr
	}
	r.Join = r.Join || r.Stdout != "" && r.Stdout == r.Stderr
	if r.Join {
		r.Stderr = ""
	}
}

// times multiplies a size, up to the largest there is.
func times(size int64, n int) int64 {
	return int64(min(float64(size)*float64(n), float64(wire.MaxBytes)))
}

// divide makes the numbers of a script for several hosts those of each host.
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
	if r.scheduler != wire.PBS { // whose numbers are those of each chunk
		r.AllProcesses, r.Processes = r.Processes, each(r.Processes)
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

// Processes stay when --cores is given, as far as each has a core.
func processes(r *reader, value string) { set(r, &r.Processes, positive, value, keyProcesses, "") }

func perHost(r *reader, value string) { set(r, &r.perHost, positive, value, keyPerHost, "") }

func tasks(r *reader, value string) { set(r, &r.Tasks, array, value, "tasks of a sweep", FlagArray) }

func mostTasks(r *reader, value string) {
	set(r, &r.mostTasks, count, value, "tasks at once", FlagArray)
}

func exclusive(r *reader, _ string) {
	if r.given(FlagCores) {
		r.note(Ignored, "--cores replaces it")
		return
	}
	r.Exclusive = true
	r.note(Obeyed, "a host for itself, with all that it has")
}

// setText obeys an option whose value is a name or a path.
func (r *reader) setText(to *string, value, what string) {
	*to = value
	if d := r.obey(what, "%s: %s", what, value); unfilled(value) != "" {
		d.Warning = unfilled(value) + "; it is taken as it is written"
	}
}

func jobName(r *reader, value string) { r.setText(&r.Name, value, "name of the job") }

func directory(r *reader, value string) { r.setText(&r.Dir, value, "directory to start in") }

func shell(r *reader, value string) {
	path, _, _ := strings.Cut(value, "@") // PBS has one for each host
	r.setText(&r.Shell, path, "shell")
}

func stdin(r *reader, value string) {
	if value == "none" || value == "/dev/null" {
		r.note(Obeyed, "it has no standard input")
		return
	}
	file := form[string]{func(s string) (string, bool) { return s, !strings.ContainsAny(s, "%$") }, strconv.Quote, "a file that is the same for all tasks"}
	set(r, &r.Stdin, file, value, "standard input", FlagStdin)
}

// export takes a list such as A,B=1.
func export(r *reader, value string) {
	for one := range strings.SplitSeq(value, ",") {
		one = strings.TrimSpace(one)
		switch strings.ToUpper(one) {
		case "", "ALL", "NONE", "NIL":
		default:
			r.Export = append(r.Export, one)
		}
	}
	r.note(Obeyed, "as --env").Warning = unfilled(value)
}

// exportOnly is export for schedulers that send no other variable, unless the list has ALL.
func exportOnly(r *reader, value string) {
	r.Export = nil
	export(r, value)
	r.OnlyExport = !slices.Contains(strings.Split(strings.ToUpper(value), ","), "ALL")
	switch {
	case len(r.Export) > 0:
	case r.OnlyExport:
		r.last().Meaning = "no variable of this terminal goes along"
	default:
		r.last().Meaning = "the variables that the script reads go along"
	}
}

// requeue takes whether a job may be started again.
func requeue(r *reader, value string) {
	const key = "requeue"
	r.Requeue, r.NoRequeue = yes(value), !yes(value)
	switch {
	case r.NoRequeue:
		r.obey(key, "a worker that is lost with its host does not start again (--on-failure cancel); tasks of a sweep always do")
	case r.given(FlagRetries):
		r.Requeue = false
		r.replace(key, Ignored, "--retries replaces it")
	default:
		r.obey(key, "it starts again when its host is lost, and once when it fails (--retries 1)")
	}
}

// mail takes on which events a job wants mail.
func mail(r *reader, value string) {
	r.Mail = !strings.EqualFold(value, "none") && value != "n"
	r.note(NoMeaning, noMail)
}

// fixed handles an option without a value as another that has one.
func fixed(h handler, value string) handler { return func(r *reader, _ string) { h(r, value) } }

// each handles the parts of a list, each as a directive of its own.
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

// outputPath turns [HOST:]PATH of qsub into a path with the placeholders of sbatch. Pairs has
// variables and their placeholders. In a directory the file has a name by default.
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

// Names of output files in a directory, as PBS and Grid Engine make them.
const (
	StdoutName = "%x.o%j"
	StderrName = "%x.e%j"
)

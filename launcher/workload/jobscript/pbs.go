package jobscript

import (
	"cmp"
	"slices"
	"strconv"
	"strings"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// pbs returns the dialect for the options of qsub(1B) in PBS Professional, OpenPBS and Torque.
func pbs() *dialect {
	return dialect{scheduler: wire.PBS, title: "PBS", prefix: "#PBS", indented: true, finish: finishPBS}.with(false, map[string]handler{
		"l=":    func(r *reader, v string) { r.each("-l ", strings.Split(v, ","), r.pbsResource) },
		"W=":    func(r *reader, v string) { r.each("-W ", []string{v}, r.pbsAttribute) },
		"J= t=": tasks,
		"n":     exclusive,
		"r=":    requeue,

		"N=":    jobName,
		"o=":    func(r *reader, v string) { r.setText(&r.Stdout, pbsPath(v, StdoutName), keyStdout) },
		"e=":    func(r *reader, v string) { r.setText(&r.Stderr, pbsPath(v, StderrName), keyStderr) },
		"j=":    pbsJoin,
		"k= R=": noMeaning("output is always downloaded"),
		"d= w=": directory,
		"S=":    shell,
		"v=":    export,
		"V":     exportAll,

		"q=": named(gat.QueueName),
		"A=": named(gat.AccountName),
		"P=": named(gat.ProjectName),

		"m=":       mail,
		"M=":       forAddress,
		"a= h":     deferredStart,
		"I":        interactive,
		"p= c= u=": forQueue,
		"f z X C=": forSubmit,
	})
}

func finishPBS(r *reader) {
	if r.chunks > 1 && r.packed {
		r.hosts = 1
		r.Cores = max(r.Cores, 1) * r.chunks
		r.Processes = max(r.Processes, 1) * r.chunks
		r.GPUs = r.GPUs * r.chunks
		r.Memory = times(r.Memory, r.chunks)
	}
	if r.Cores > 0 && r.ProcessCores*max(r.Processes, 1) > r.Cores { // requesting more threads than cores does not add cores
		r.ProcessCores = max(1, r.Cores/max(r.Processes, 1))
	}
}

// pbsResource handles one resource of -l. If a resource is requested twice, the first request wins.
func (r *reader) pbsResource(name, value, text string) {
	if slices.Contains(r.resources, name) {
		r.ignore("this line is ignored, because PBS uses the first request for " + name + " in a script")
		return
	}

	r.resources = append(r.resources, name)
	switch name {
	case "select":
		r.pbsChunks("-l select=", value)
		r.chunks = r.hosts
	case "nodes":
		r.pbsChunks("-l nodes=", value)
	case "place":
		r.packed = strings.Contains(value, "pack")
		switch {
		case strings.Contains(value, "excl"):
			exclusive(r, value)
		case r.packed:
			r.record(Applied, "all chunks run on one host")
		default:
			forHosts(r, value)
		}
	case "walltime":
		set(r, &r.Walltime, seconds, value, keyWalltime, FlagWalltime)
	case "wd":
		inSubmitDir(r, value)
	case "cput", "pcput", "file":
		forLimit(r, value)
	default:
		if !r.pbsAmount(name, value) {
			r.addName(gat.ResourceName, text)
		}
	}
}

// pbsAmount handles a standard resource that a whole job or a chunk can request, such as ncpus or mem. It
// reports false, and does nothing, for other resources.
func (r *reader) pbsAmount(name, value string) bool {
	switch name {
	case "ncpus":
		cores(r, value)
	case "mpiprocs", "ppn", "procs":
		processes(r, value)
	case "ompthreads":
		set(r, &r.ProcessCores, positive, value, "threads per process", FlagCores)
	case "ngpus", "gpus":
		gpus(r, value)
	case "mem":
		set(r, &r.Memory, size(1), value, keyMemory, FlagMemory)
	case "vmem":
		set(r, &r.minMemory, size(1), value, "minimum memory", FlagMemory)
	case "pmem", "pvmem":
		set(r, &r.MemoryPerCore, size(1), value, "memory per core", FlagMemory)
	default:
		return false
	}
	return true
}

// pbsChunks handles the value of select, [COUNT:]NAME=VALUE:..., or of nodes,
// COUNT|HOST:NAME=VALUE:PROPERTY....
func (r *reader) pbsChunks(option, value string) {
	if n := strings.Count(value, "+"); n > 0 {
		r.refuse("the directive requests %d kinds of hosts, but %s", n+1, uniformWorkers)
		return
	}

	parts := strings.Split(value, ":")
	r.hosts = 1
	r.text = option + parts[0]
	_, err := strconv.Atoi(parts[0])
	isResource := strings.Contains(parts[0], "=")
	isCount := err == nil || (!isResource && placeholderWarning(parts[0]) != "")
	if isCount {
		hosts(r, parts[0])
		parts = parts[1:]
	} else if !isResource {
		r.setName(gat.NodeName, parts[0])
		parts = parts[1:]
	}

	r.each(option+"...:", parts, func(name, value, text string) {
		switch name {
		case "host", "vnode":
			r.setName(gat.NodeName, value)
		case "shared", "exclusive", "exclusive_process", "exclusive_thread", "default":
			r.record(NotApplicable, "a worker always has exclusive use of its GPUs")
		default:
			if !r.pbsAmount(name, value) {
				r.addName(gat.ConstraintName, text)
			}
		}
	})
}

// pbsAttribute handles the attribute of -W.
func (r *reader) pbsAttribute(name, value, text string) {
	switch {
	case strings.Contains(text, "depend="):
		dependency(r, value)
	case name == "stagein", name == "stageout":
		r.refuse("%s", hint.Add("staging directives are not supported: zorilla sends the directory and downloads the results itself",
			"remove the line, and send other files with --input FILE"))
	case name == "max_run_subjobs":
		maxConcurrentTasks(r, value)
	case name == "block", name == "umask", name == "sandbox":
		forSubmit(r, value)
	default:
		r.addName(gat.OptionName, "-W "+text)
	}
}

func pbsJoin(r *reader, value string) {
	join(r, value == "oe" || value == "eo")
	r.JoinToStderr = value == "eo"
}

func join(r *reader, on bool) {
	meaning := ""
	r.Join = on
	if on {
		meaning = "standard output and standard error are merged"
	}
	r.apply("join", "%s", cmp.Or(meaning, "standard output and standard error are separate"))
}

// pbsPath converts an output path with Torque's variables, or PBS Professional's ^array_index^, to one
// with the placeholders of sbatch.
func pbsPath(value, byDefault string) string {
	path := outputPath(value, byDefault, "PBS_JOBID", "%j", "PBS_JOBNAME", "%x", "PBS_ARRAYID", "%a", "PBS_O_WORKDIR", ".")
	return strings.ReplaceAll(path, "^array_index^", "%a")
}

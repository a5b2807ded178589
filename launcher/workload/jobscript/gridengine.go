package jobscript

import (
	"cmp"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// gridEngine returns the dialect for the options of Grid Engine's qsub(1).
func gridEngine() *dialect {
	return dialect{scheduler: wire.GridEngine, title: "Grid Engine", prefix: "#$", anywhere: true, finish: func(r *reader) { r.Append = true }}.with(true, map[string]handler{
		"l=":     func(r *reader, v string) { r.each("-l ", strings.Split(v, ","), r.gridEngineResource) },
		"pe=":    parallelEnvironment,
		"t=":     tasks,
		"tc=":    maxConcurrentTasks,
		"r=":     requeue,
		"notify": notify,

		"N=":  jobName,
		"o=":  func(r *reader, v string) { r.setText(&r.Stdout, gridEnginePath(v, StdoutName), keyStdout) },
		"e=":  func(r *reader, v string) { r.setText(&r.Stderr, gridEnginePath(v, StderrName), keyStderr) },
		"j=":  func(r *reader, v string) { join(r, isYes(v)) },
		"i=":  stdin,
		"cwd": inSubmitDir,
		"wd=": directory,
		"S=":  shell,
		"v=":  export,
		"V":   exportAll,

		"q= masterq=": named(gat.QueueName),
		"P=":          named(gat.ProjectName),
		"A=":          named(gat.AccountName),
		"ar=":         named(gat.ReservationName),

		"m=":                     mail,
		"M=":                     forAddress,
		"a= h":                   deferredStart,
		"hold_jid= hold_jid_ad=": dependency,
		"binding=":               func(r *reader, v string) { r.operands(); forBinding(r, v) },

		"p= js= R= dl= now= hard soft ckpt= c= ac= dc= sc= jc=": forQueue,
		"terse verbose verify sync= w= b= shell= C= clear jsv=": forSubmit,
	})
}

// parallelEnvironment handles -pe NAME SLOTS. It ignores NAME, because each site has its own name for
// slots on one host.
func parallelEnvironment(r *reader, _ string) {
	if len(r.rest) == 0 {
		r.refuse("expected a name and a number of slots, such as -pe smp 4")
		return
	}
	slots := r.rest[0]
	r.text = r.text + " " + slots
	r.rest = r.rest[1:]
	cores(r, lowerBound(slots, "-"))
}

// gridEngineSize parses and formats a Grid Engine memory size. Lower-case units are powers of 1000, and
// upper-case units are powers of 1024.
var gridEngineSize = form[int64]{
	func(s string) (int64, bool) {
		if s == strings.ToLower(s) {
			return parseSize(s, 1, 1000)
		}
		return parseSize(s, 1, 1024)
	},
	bytesize.FormatBinary, size(1).expected}

// gridEngineResource handles one resource of -l.
func (r *reader) gridEngineResource(name, value, text string) {
	switch name {
	case "h_rt":
		set(r, &r.Walltime, seconds, value, keyWalltime, FlagWalltime)
	case "s_rt":
		if r.find(keyWalltime) != nil {
			r.record(NotApplicable, "h_rt sets the wall time instead")
			return
		}
		set(r, &r.Walltime, seconds, value, keyWalltime, FlagWalltime)
	case "h_vmem", "s_vmem", "h_data", "h_rss", "mem", "mem_free", "mf", "m_mem_free", "virtual_free", "vf", "tmem", "rmem", "mem_per_core":
		// Clusters use different resources for memory, and scripts often name several. Use the largest
		// value.
		if r.memories == nil {
			r.memories = make(map[string]int64)
		}
		var n int64
		set(r, &n, gridEngineSize, value, "memory per core ("+name+")", FlagMemory)
		r.memories[name] = n
		r.MemoryPerCore = 0
		for _, n := range r.memories {
			r.MemoryPerCore = max(r.MemoryPerCore, n)
		}
	case "gpu", "gpus", "ngpus", "gpu_card":
		if value == "" || isYes(value) {
			value = "1"
		}
		gpus(r, value)
	case "exclusive", "excl":
		if !isYes(cmp.Or(value, "y")) {
			forQueue(r, value)
			return
		}
		exclusive(r, value)
	case "hostname", "h":
		r.setName(gat.NodeName, value)
	case "h_cpu", "s_cpu", "h_stack", "s_stack", "h_fsize", "s_fsize", "h_core", "s_core":
		forLimit(r, value)
	default:
		r.addName(gat.ResourceName, text)
	}
}

func notify(r *reader, _ string) {
	r.Warning = wire.Warning{Signal: "USR2", Before: time.Minute, Shell: true}
	r.apply(keyWarning, "%s: SIGUSR2, 60 s earlier", keyWarning)
}

// gridEnginePath converts an output path with Grid Engine's variables to one with the placeholders of
// sbatch.
func gridEnginePath(value, byDefault string) string {
	return outputPath(value, byDefault, "JOB_ID", "%j", "JOB_NAME", "%x", "TASK_ID", "%a", "HOSTNAME", "%N", "USER", "%u", "HOME", "~")
}

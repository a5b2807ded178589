package jobscript

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// slurm returns the dialect for the options of sbatch(1).
func slurm() *dialect {
	return dialect{scheduler: wire.Slurm, title: "Slurm", prefix: "#SBATCH", finish: finishSlurm}.with(false, map[string]handler{
		"nodes|N=":                        func(r *reader, v string) { hosts(r, lowerBound(v, "-")) },
		"ntasks|n=":                       processes,
		"ntasks-per-node|tasks-per-node=": perHost,
		"ntasks-per-gpu=":                 func(r *reader, v string) { set(r, &r.processesPerGPU, positive, v, "processes per GPU", "") },
		"cpus-per-task|c=":                func(r *reader, v string) { set(r, &r.ProcessCores, positive, v, "cores per process", FlagCores) },
		"cpus-per-gpu=":                   func(r *reader, v string) { set(r, &r.coresPerGPU, positive, v, "cores per GPU", FlagCores) },
		"mincpus=":                        cores,
		"exclusive":                       exclusive,

		"mem=":         func(r *reader, v string) { slurmMemory(r, &r.Memory, v, "") },
		"mem-per-cpu=": func(r *reader, v string) { slurmMemory(r, &r.MemoryPerCore, v, " per core") },
		"mem-per-gpu=": func(r *reader, v string) { slurmMemory(r, &r.memoryPerGPU, v, " per GPU") },
		"tmp=":         func(r *reader, v string) { set(r, &r.Disk, size(mb), v, "scratch space", FlagDisk) },

		"gres=":                           gres,
		"gpus|G=":                         func(r *reader, v string) { slurmGPUs(r, &r.GPUs, v, "GPUs"); r.allGPUs = true },
		"gpus-per-node= gpus-per-socket=": func(r *reader, v string) { slurmGPUs(r, &r.GPUs, v, "GPUs"); r.allGPUs = false },
		"gpus-per-task=":                  func(r *reader, v string) { slurmGPUs(r, &r.ProcessGPUs, v, "GPUs per process") },

		"time|t=":    func(r *reader, v string) { set(r, &r.Walltime, slurmTime, v, keyWalltime, FlagWalltime) },
		"signal=":    slurmSignal,
		"array|a=":   tasks,
		"requeue":    fixed(requeue, "y"),
		"no-requeue": fixed(requeue, "n"),

		"job-name|J=":      jobName,
		"output|o=":        func(r *reader, v string) { r.setText(&r.Stdout, slurmPath(v), keyStdout) },
		"error|e=":         func(r *reader, v string) { r.setText(&r.Stderr, slurmPath(v), keyStderr) },
		"open-mode=":       openMode,
		"input|i=":         stdin,
		"chdir|D|workdir=": directory,
		"export=":          exportOnly,
		"get-user-env":     loginEnviron,

		"partition|p=":  named(gat.QueueName),
		"account|A=":    named(gat.AccountName),
		"qos|q=":        named(gat.QOSName),
		"reservation=":  named(gat.ReservationName),
		"constraint|C=": named(gat.ConstraintName),
		"nodelist|w=":   named(gat.NodeName),
		"exclude|x=":    named(gat.ExcludedName),
		"licenses|L=":   named(gat.LicenseName),

		"container-image=":                                   containerImage,
		"container-mounts=":                                  containerMounts,
		"container-writable":                                 always("the image has a writable layer, which is discarded"),
		"no-container-mount-home":                            always("the home directory is not mounted"),
		"no-container-remap-root":                            always("the script runs as your user"),
		"no-container-entrypoint":                            containerEntrypoint(false),
		"container-workdir=":                                 leftOut("the script starts in its copy of the current directory"),
		"container-mount-home":                               leftOut(hint.Add("the home directory is not mounted", "add it to --container-mounts")),
		"container-remap-root":                               leftOut("the script runs as your user"),
		"container-entrypoint-log":                           always("the output of the entry point is a part of the script's"),
		"container-entrypoint":                               containerEntrypoint(true),
		"container-name= container-save= container-readonly": leftOut("each worker has a writable layer, which is discarded"),
		"container-env=":                                     leftOut(hint.Add("the image's variables take precedence over the host's", "set the variables with --export NAME=VALUE")),

		"mail-type=":          mail,
		"mail-user=":          forAddress,
		"begin|b= hold|H":     deferredStart,
		"dependency|d=":       slurmDependency,
		"clusters|cluster|M=": noMeaning("--site selects the cluster instead"),
		"wrap= export-file= nodefile|F= container= bb= bbf= uid= gid=": refused(hint.Add("this option is not supported", "remove the line")),

		"nice priority= time-min= deadline= comment= wckey= prefer= oversubscribe|s|share overcommit|O kill-on-invalid-dep= profile= acctg-freq= reboot": forQueue,
		"parsable verbose|v quiet|Q wait|W test-only ignore-pbs propagate":                                                                               forSubmit,
		"contiguous switches= wait-all-nodes= no-kill|k spread-job use-min-nodes network= distribution|m=":                                               forHosts,
		"hint= threads-per-core= cores-per-socket= sockets-per-node= extra-node-info|B= ntasks-per-core= ntasks-per-socket=":                             forBinding,
		"core-spec|S= thread-spec= cpu-freq= mem-bind= gpu-bind= gpu-freq= gres-flags=":                                                                  forBinding,
	})
}

func finishSlurm(r *reader) {
	r.Join = r.Stdout != "" && r.Stderr == ""
	if r.Processes > 0 { // sbatch allocates no more hosts than there are processes
		r.hosts = min(r.hosts, r.Processes)
	}
	if d := r.find(keyMemory); d != nil && r.Memory+r.MemoryPerCore+r.memoryPerGPU == 0 {
		d.Meaning = "memory: all memory of the host"
		r.Exclusive = !r.flagIsSet(FlagCores)
	}
}

// slurmTime parses and formats a Slurm time limit: M, M:S, H:M:S, D-H, D-H:M or D-H:M:S. Like Slurm, it
// rounds up to whole minutes.
var slurmTime = form[time.Duration]{
	func(s string) (time.Duration, bool) {
		if days, clock, ok := strings.Cut(s, "-"); ok && days != "" {
			s = days + ":" + clock + strings.Repeat(":0", max(0, 2-strings.Count(clock, ":")))
		} else if _, err := strconv.ParseUint(s, 10, 63); err == nil {
			s += ":0"
		}
		d, ok := seconds.parse(s)
		return (d + time.Minute - 1).Truncate(time.Minute), ok
	},
	timeText, "minutes, or a time such as 02:30:00 or 1-12"}

// slurmMemory handles one of the three options that request memory, and clears the other two.
func slurmMemory(r *reader, to *int64, value, each string) {
	r.Memory = 0
	r.MemoryPerCore = 0
	r.memoryPerGPU = 0
	if set(r, to, size(mb), value, keyMemory, FlagMemory) {
		r.last().Meaning += each
	}
}

// gres handles a list of generic resources such as gpu:a100:2,lscratch:10.
func gres(r *reader, list string) {
	r.each("--gres=", strings.Split(list, ","), func(_, _, part string) {
		switch name, rest, _ := strings.Cut(part, ":"); name {
		case "gpu":
			r.allGPUs = false
			slurmGPUs(r, &r.GPUs, cmp.Or(rest, "1"), "GPUs")
		default:
			r.addName(gat.ResourceName, part)
		}
	})
}

// slurmGPUs handles a GPU request: COUNT, MODEL:COUNT or MODEL.
func slurmGPUs(r *reader, to *int, value, what string) {
	model, number, both := strings.Cut(value, ":")
	switch {
	case placeholderWarning(value) != "", !both && strings.Trim(value, "0123456789-") == "":
		model = ""
		number = value
	case !both:
		number = "1"
	}
	if set(r, to, count, number, what, FlagGPUs) {
		r.GPUModel = model
		if model != "" {
			r.last().Meaning += ", on a host with GPU model " + model
		}
	}
}

// slurmSignal handles the value of --signal: [{R|B}:]SIGNAL[@SECONDS].
func slurmSignal(r *reader, value string) {
	to, rest, ok := strings.Cut(value, ":")
	if !ok {
		to = ""
		rest = value
	}

	name, before, _ := strings.Cut(rest, "@")
	n, err := strconv.ParseUint(cmp.Or(before, "60"), 10, 16)
	if err != nil {
		r.refuse("expected at most 65535 seconds after the @")
		return
	}

	if set(r, &r.Warning.Signal, signal, name, keyWarning, "") {
		r.Warning.Before = time.Duration(n) * time.Second
		r.Warning.Shell = strings.ContainsAny(to, "Bb")
		r.last().Meaning += ", " + strconv.Itoa(int(n)) + " s before the wall time of the job or of its pilot ends (stop_before)"
	}
}

func slurmPath(value string) string {
	if value == "none" {
		return "/dev/null"
	}
	return value
}

func openMode(r *reader, value string) {
	meaning := "output files are truncated"
	r.Append = strings.HasPrefix(strings.ToLower(value), "a")
	if r.Append {
		meaning = "output is appended to existing files"
	}
	r.apply("open-mode", "%s", meaning)
}

func slurmDependency(r *reader, value string) {
	if value == "singleton" || value == "" {
		r.record(NotApplicable, "runs never wait for each other, because each has its own copy of the directory")
		return
	}
	dependency(r, value)
}

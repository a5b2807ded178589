package jobscript

import (
	"cmp"
	"strconv"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// lsf returns the dialect for the options of bsub(1).
func lsf() *dialect {
	return dialect{scheduler: wire.LSF, title: "LSF", prefix: "#BSUB", finish: finishLSF}.with(true, map[string]handler{
		"n=":      func(r *reader, v string) { processes(r, lowerBound(v, ",")) },
		"nnodes=": func(r *reader, v string) { hosts(r, v); r.Exclusive = !r.flagIsSet(FlagCores) },
		"x":       exclusive,
		"R=":      lsfResources,
		"M=":      func(r *reader, v string) { lsfMemory(r, &r.Memory, v, keyMemory) },
		"gpu=":    lsfGPUs,
		"W=":      func(r *reader, v string) { set(r, &r.Walltime, lsfTime, v, keyWalltime, FlagWalltime) },
		"wa=":     func(r *reader, v string) { set(r, &r.Warning.Signal, signal, v, keyWarning, "") },
		"wt=": func(r *reader, v string) {
			set(r, &r.Warning.Before, lsfTime, v, "time between the warning signal and the time limit", "")
		},
		"r":  fixed(requeue, "y"),
		"rn": fixed(requeue, "n"),

		"J=":     lsfName,
		"o=":     func(r *reader, v string) { r.setText(&r.Stdout, lsfPath(v, "%j.out"), keyStdout); r.Append = true },
		"e=":     func(r *reader, v string) { r.setText(&r.Stderr, lsfPath(v, "%j.err"), keyStderr); r.Append = true },
		"oo=":    func(r *reader, v string) { r.setText(&r.Stdout, lsfPath(v, "%j.out"), keyStdout) },
		"eo=":    func(r *reader, v string) { r.setText(&r.Stderr, lsfPath(v, "%j.err"), keyStderr) },
		"i= is=": stdin,
		"cwd=":   directory,
		"env=":   exportOnly,
		"L=":     loginEnviron,

		"q=": named(gat.QueueName),
		"P=": named(gat.ProjectName),
		"G=": named(gat.AccountName),
		"U=": named(gat.ReservationName),
		"m=": named(gat.NodeName),

		"a= app= alloc_flags= sla= Lp= ext= extsched=": func(r *reader, _ string) { r.addName(gat.OptionName, r.text) },

		"B N Ne":                  mail,
		"u=":                      forAddress,
		"b= H":                    deferredStart,
		"w=":                      dependency,
		"I Is Ip":                 interactive,
		"E= Ep= f=":               refused(hint.Add("this option is not supported", "remove the line, and put its command in the script")),
		"g= sp= We= Jd= k= t= Q=": forQueue,
		"K ul csm= outdir=":       forSubmit,
		"c= C= D= F= S= T= p= v=": forLimit,
		"core_isolation=":         forBinding,
	})
}

func finishLSF(r *reader) {
	r.Join = r.Stdout != "" && r.Stderr == ""
	if r.Processes == 0 {
		r.perHost = 0 // without -n, ptile is only a limit, not a request
	}
	r.Warning.Shell = r.Warning.Signal != ""
}

var lsfTime = form[time.Duration]{
	func(s string) (time.Duration, bool) { return parseClock(s, time.Minute, time.Hour) },
	timeText, "minutes, or hours and minutes such as 2:30"}

// lsfName handles a job name: NAME, or NAME[NUMBERS]%LIMIT for an array.
func lsfName(r *reader, value string) {
	name, numbers, isArray := strings.Cut(value, "[")
	jobName(r, name)
	if isArray {
		tasks(r, numbers)
	}
}

// lsfMemory handles a memory size. Each cluster configures its own unit for a plain number, so the unit is
// guessed from the magnitude: GiB below 50, KiB from one million, and otherwise MiB.
func lsfMemory(r *reader, to *int64, value, what string) {
	n, err := strconv.ParseFloat(value, 64)
	unit := int64(mb)
	switch {
	case n >= 1_000_000:
		unit = kb
	case n < 50:
		unit = 1024 * mb
	}
	if set(r, to, size(unit), value, what, FlagMemory) && err == nil {
		r.last().Warning = hint.Add("the memory size "+value+" is read as "+bytesize.FormatBinary(*to)+", but LSF's default unit differs between clusters",
			"add a unit to the size, or use --memory")
	}
}

// lsfSection matches a part of a resource requirement, such as rusage[mem=4GB].
var lsfSection = lazyregexp.New(`(\w+)\s*\[([^\]]*)\]`)

// lsfResources handles the resource requirement of -R.
func lsfResources(r *reader, value string) {
	sections := lsfSection.FindAllStringSubmatch(value, maxDirectives)
	if sections == nil {
		r.addName(gat.ConstraintName, value)
	}

	for _, s := range sections {
		if s[1] != "rusage" && s[1] != "span" {
			r.text = "-R " + s[0]
			r.addName(gat.ConstraintName, s[0])
			continue
		}
		r.each("-R "+s[1]+" ", strings.FieldsFunc(s[2], func(c rune) bool { return c == ':' || c == ',' }), func(name, value, text string) {
			switch name {
			case "mem":
				if amount, per, _ := strings.Cut(value, "/"); per == "job" || per == "host" {
					lsfMemory(r, &r.minMemory, amount, "minimum memory")
				} else {
					lsfMemory(r, &r.MemoryPerCore, amount, "memory per core")
				}
			case "ngpus_physical", "ngpus_excl_p":
				gpus(r, value)
			case "hosts":
				hosts(r, lowerBound(value, "-"))
			case "ptile":
				perHost(r, value)
			default:
				r.addName(gat.ResourceName, text)
			}
		})
	}
}

// lsfGPUs handles a GPU requirement such as num=2:mode=shared:gmodel=V100.
func lsfGPUs(r *reader, value string) {
	fields := make(map[string]string)
	for field := range strings.SplitSeq(value, ":") {
		name, value, _ := strings.Cut(field, "=")
		fields[name] = value
	}

	number, per, _ := strings.Cut(cmp.Or(fields["num"], "1"), "/")
	to := &r.GPUs
	if per == "task" {
		to = &r.ProcessGPUs
	}
	if set(r, to, count, number, "GPUs", FlagGPUs) {
		r.GPUModel = fields["gmodel"]
	}
}

func lsfPath(value, byDefault string) string {
	value = strings.NewReplacer("%J", "%j", "%I", "%a", "%U", "%u", "%H", "%N", "%", "%%").Replace(value)
	if strings.HasSuffix(value, "/") {
		value += byDefault
	}
	return value
}

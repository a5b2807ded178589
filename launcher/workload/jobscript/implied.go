package jobscript

import (
	"slices"
	"sync"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/compat/batchjob"
)

// Implied returns a [Script] without directives for each scheduler, with the most common scheduler first.
func Implied() (list []*Script) {
	for _, scheduler := range []string{wire.Slurm, wire.PBS, wire.GridEngine, wire.LSF} {
		list = append(list, &Script{Script: wire.Script{Scheduler: scheduler, Cores: 1}, Implied: true})
	}
	return list
}

// Title returns the name of the script's scheduler, for messages.
func (s *Script) Title() string {
	return map[string]string{wire.Slurm: "Slurm", wire.PBS: "PBS", wire.GridEngine: "Grid Engine", wire.LSF: "LSF"}[s.Scheduler]
}

// IsProvided reports whether a job script can get the named variable from its scheduler, if it requests enough.
func IsProvided(name string) bool { return slices.Contains(provided(), name) }

var provided = sync.OnceValue(func() []string {
	names := slices.Clone(batchjob.IndexVariables)
	for _, s := range Implied() {
		job := batchjob.Allocation{Script: s.Script, Memory: 1 << 30, GPUs: 1}
		job.Processes = 1
		job.PerHost = true
		job.ProcessCores = 1
		job.Array = ArrayOf([]int{1})
		names = append(names, job.VariableNames()...)
	}
	return names
})

// ofRealJobs matches further variables that schedulers and their sites set for each job, such as SLURM_SCRATCH.
var ofRealJobs = lazyregexp.New(`JOB|ARRAY|STEP|SCRATCH|TMP|_PER_`)

// IsOfJobs reports whether a variable with the prefix of a scheduler describes a job, and is not one of the user's
// settings.
func IsOfJobs(name string) bool { return IsProvided(name) || ofRealJobs.MatchString(name) }

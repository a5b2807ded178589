package batchjob

// This file tells a launcher which variables a job will get.

import (
	"maps"
	"slices"
	"sync"

	"github.com/zorilla-grid/zorilla/gat/x/lazyregexp"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// VariableNames returns the names of the variables that the script gets from its scheduler, without [IndexVariables].
// Only the fields Script, Memory and GPUs need to be set.
func (alloc *Allocation) VariableNames() []string { return slices.Sorted(maps.Keys(alloc.variables())) }

// IndexVariables are the variables of schedulers in which every task of a sweep gets its number, even if it is not a job
// script.
var IndexVariables = []string{"SLURM_ARRAY_TASK_ID", "SGE_TASK_ID", "PBS_ARRAY_INDEX"}

// IsProvided reports whether a job script can get the named variable from its scheduler, if it requests enough.
func IsProvided(name string) bool { return slices.Contains(provided(), name) }

var provided = sync.OnceValue(func() []string {
	names := slices.Clone(IndexVariables)
	for _, scheduler := range []string{wire.Slurm, wire.PBS, wire.GridEngine, wire.LSF} {
		script := wire.Script{
			Scheduler:    scheduler,
			Cores:        1,
			Processes:    1,
			PerHost:      true,
			ProcessCores: 1,
			Array:        wire.Array{First: 1, Last: 1, Step: 1, Count: 1},
		}
		job := Allocation{Script: script, Memory: 1 << 30, GPUs: 1}
		names = append(names, job.VariableNames()...)
	}
	return names
})

// ofRealJobs matches further variables that schedulers and their sites set for each job, such as SLURM_SCRATCH.
var ofRealJobs = lazyregexp.New(`JOB|ARRAY|STEP|SCRATCH|TMP|_PER_`)

// IsSetting reports whether a name that [IsJobVariable] accepts is probably a setting of the user, such as SLURM_LOGS.
func IsSetting(name string) bool { return !IsProvided(name) && !ofRealJobs.MatchString(name) }

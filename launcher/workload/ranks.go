package workload

import (
	"slices"

	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// ranksPerWorker returns the value of [Job.Ranks] for a job whose command has the given calls.
func ranksPerWorker(j *Job, calls command.Calls) int {
	// The output of nproc follows the number of threads, so fewer threads would also mean fewer ranks.
	runsNproc := slices.Contains(calls.Programs(), "nproc")
	// Without a count, mpirun starts a rank for each worker or for each process of a job script.
	hasDefaultCount := j.Once != nil || (j.Script != nil && !j.Script.Implied)

	most := 0
	for _, launch := range calls.MPILaunches() {
		mayCountCores := launch.Computed && runsNproc
		switch {
		case launch.Ranks > 0 && j.Once != nil:
			most = max(most, (launch.Ranks+j.Workers-1)/j.Workers)
		case launch.Ranks > 0:
			most = max(most, launch.Ranks)
		case !hasDefaultCount && !mayCountCores: // assume a rank for each core
			most = wire.MaxCores
		}
	}
	return min(most, wire.MaxCores)
}

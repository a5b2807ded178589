package record

import "github.com/zorilla-grid/zorilla/pilot/core/job"

// Outcome describes how a run ended. It is the outcome of the run's job.
type Outcome = job.Outcome

// The outcomes and their exit statuses are defined by package job.
const (
	OutcomeOK          = job.OK
	OutcomeApp         = job.App
	OutcomeUsage       = job.Usage
	OutcomeSites       = job.Sites
	OutcomeLimit       = job.Limit
	OutcomeInterrupted = job.Interrupted

	// OutcomeCancelled replaces OutcomeOK and OutcomeApp for a sweep that has cancelled tasks.
	OutcomeCancelled Outcome = "cancelled"

	ExitCancelled   = job.ExitLimit
	ExitUsage       = job.ExitUsage
	ExitSites       = job.ExitSites
	ExitInterrupted = job.ExitInterrupted
)

// OutcomeText returns how a run ended, as a short phrase for the user. See [RunEnded] for
// notStarted.
func OutcomeText(outcome Outcome, notStarted bool) string {
	switch {
	case outcome == OutcomeOK:
		return "done"
	case outcome == OutcomeInterrupted:
		return "interrupted"
	case outcome == OutcomeLimit:
		return "stopped at limit"
	case outcome == OutcomeCancelled:
		return "tasks cancelled"
	case notStarted:
		return "failed to start"
	case outcome == OutcomeSites:
		return "site failed"
	}
	return "failed"
}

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

	ExitUsage       = job.ExitUsage
	ExitSites       = job.ExitSites
	ExitInterrupted = job.ExitInterrupted
)

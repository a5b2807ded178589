package terminal

import "github.com/zorilla-grid/zorilla/launcher/record"

// OutcomeText returns how a run ended, as a short phrase for the user. See [record.RunEnded] for
// notStarted.
func OutcomeText(outcome record.Outcome, notStarted bool) string {
	switch {
	case outcome == record.OutcomeOK:
		return "done"
	case outcome == record.OutcomeInterrupted:
		return "interrupted"
	case outcome == record.OutcomeLimit:
		return "stopped at limit"
	case notStarted:
		return "failed to start"
	case outcome == record.OutcomeSites:
		return "site failed"
	}
	return "failed"
}

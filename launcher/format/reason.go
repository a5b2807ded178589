package format

import (
	"cmp"
	"fmt"
	"strings"

	"github.com/zorilla-grid/zorilla/gat/bytesize"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Reason returns the sentence for a reason, or "" for the zero Reason. The terminal, the events and
// the report all get their text from here. The result may contain text from a remote machine.
func Reason(r wire.Reason) string {
	cause := ""
	if r.Cause != nil {
		cause = Reason(*r.Cause)
	}
	switch r.Code {
	case wire.ReasonError:
		return r.Detail
	case wire.ReasonExit:
		return r.Name

	// Reasons why an agent cannot start on a host.
	case wire.ReasonDenied:
		return fmt.Sprintf("the administrator of %s denies: %s", r.Name, r.Detail)
	case wire.ReasonSetupFailed:
		return "setup: " + r.Detail
	case wire.ReasonMissingProgram:
		return "missing program: " + r.Name + optional(", which is in the module ", r.Detail)
	case wire.ReasonMissingGPU:
		return "there is no GPU named " + r.Name + optional(", only ", r.Detail)
	case wire.ReasonNotAdmitted:
		return r.Detail

	// Reasons why a node leaves the session.
	case wire.ReasonWalltime:
		return "walltime"
	case wire.ReasonLifetime:
		return "policy"
	case wire.ReasonSignal:
		return "told to end by " + r.Name
	case wire.ReasonSecondSignal:
		return "told to end by " + r.Name + " again"
	case wire.ReasonNoWork:
		return "there is no work"
	case wire.ReasonLeaseOver:
		return "nothing was heard of the session for its lease"
	case wire.ReasonRequeued:
		return "its scheduler has started its job again"
	case wire.ReasonRunOver:
		return "the run is over"
	case wire.ReasonLauncherGone:
		return "the launcher is gone"
	case wire.ReasonDrained:
		return "drained"
	case wire.ReasonRetired:
		return "retired"
	case wire.ReasonSpotReclaimed:
		return "the provider takes the spot instance back"
	case wire.ReasonTrafficUsed:
		return "the traffic quota is nearly used up"
	case wire.ReasonNotNeeded:
		return "the instance is no longer needed"

	// Reasons why a node is considered dead.
	case wire.ReasonKilled:
		return "it was killed"
	case wire.ReasonInstanceEnded:
		return "its instance has ended"
	case wire.ReasonDisconnected:
		return "its connection has ended and it did not come back"
	case wire.ReasonSilent:
		return fmt.Sprintf("it was silent for %v", r.Time)
	case wire.ReasonAccused:
		return "most hubs have not heard it for long"
	case wire.ReasonOrphaned:
		return "its hub is gone and it did not come back"
	case wire.ReasonUnreachable:
		return "it cannot be reached"
	case wire.ReasonReportedGone:
		return "its hub says that it is gone"

	// Reasons why an attempt of a worker or a task ends, or a pilot gets no more of them.
	case wire.ReasonPilotSilent:
		return fmt.Sprintf("nothing heard of its node for %v", r.Time)
	case wire.ReasonGrantIgnored:
		return "it does not answer its grants"
	case wire.ReasonUnknownAttempt:
		return "the pilot does not know it"
	case wire.ReasonClaimForgotten:
		return "its pilot has forgotten it"
	case wire.ReasonClaimReleased:
		return "its claim was released"
	case wire.ReasonUnknownClaim:
		return "there is no such claim"
	case wire.ReasonUnknownJob:
		return "nothing of the job is here"
	case wire.ReasonClaimExpired:
		return "nothing was heard of the claim"
	case wire.ReasonOlderJob:
		return "an older job wants its slots"
	case wire.ReasonSuperseded:
		return "superseded"
	case wire.ReasonJobEnded:
		return r.Name
	case wire.ReasonEnoughWorkers:
		return "the job has enough workers"
	case wire.ReasonCommandEnded:
		return "the command has ended"
	case wire.ReasonGangRestart:
		return "all workers start again"
	case wire.ReasonRankChanged:
		return "it has another rank now"
	case wire.ReasonNoMoreTasks:
		return "there are no more tasks for it"
	case wire.ReasonOverTime:
		return "its wall time is over"
	case wire.ReasonOverMemory:
		limit := strings.ReplaceAll(bytesize.FormatPrecise(r.Total), " ", "")
		return fmt.Sprintf("used %s of --memory %s", bytesize.FormatPrecise(r.Number), limit)
	case wire.ReasonScriptRequeued:
		return "the script has requeued itself"
	case wire.ReasonKilledByOther:
		return "something has killed it"
	case wire.ReasonNoNetwork:
		return "a job cannot have a network of its own there (" + r.Detail + "); if the workers do not talk to each other, give --network host"
	case wire.ReasonCollectFailed:
		return "collect outputs: " + r.Detail
	case wire.ReasonSaveLost:
		return cause + "; what it had changed could not be had: " + r.Detail
	case wire.ReasonResultsNotStored:
		return "its results could not be kept: " + r.Detail
	case wire.ReasonResultsUnreadable:
		return "its results could not be read: " + r.Detail
	case wire.ReasonResultsLost:
		return "what it left could not be had: " + r.Detail
	case wire.ReasonRetry:
		return "it failed, and is tried again"
	case wire.ReasonHostBroken:
		return "tasks fail on its host"
	case wire.ReasonFirstTasksFailed:
		return fmt.Sprintf("its first %d tasks have all failed, and elsewhere they do not", r.Number)

	// Reasons why a sweep starts no more tasks.
	case wire.ReasonAllHostsFailed:
		return "the first tasks of every host have failed"
	case wire.ReasonMaxFails:
		return fmt.Sprintf("%d tasks have failed", r.Number)

	// Reasons why a job fails.
	case wire.ReasonAttemptLost:
		return fmt.Sprintf("worker %d: %s", r.Number, cause)
	case wire.ReasonWorkerLost:
		return fmt.Sprintf("worker %d is lost: %s", r.Number, cause)
	case wire.ReasonOutputIncomplete:
		return fmt.Sprintf("not all that worker %d left is here: %s", r.Number, cause)
	case wire.ReasonWorkersFailed:
		return fmt.Sprintf("%d of %d %s failed", r.Number, r.Total, Plural(int(r.Total), "worker"))
	case wire.ReasonWorkerOverTime:
		return fmt.Sprintf("worker %d ran for %v, all that it may", r.Number, r.Time)
	case wire.ReasonNoProgress:
		return fmt.Sprintf("worker %d is not started again: %d times the wall time of its pilot ended it, "+
			"the last time without a changed or new file that its next start could use; "+
			"give its site a longer walltime, or have the program save its state when it gets SIGTERM", r.Number, r.Total)
	case wire.ReasonTooManyMoves:
		return fmt.Sprintf("worker %d is not started again: it moved to another site %d times, and began anew each time; "+
			"name its state files with --checkpoint, or run it at one site", r.Number, r.Total)
	case wire.ReasonPilotsExpired:
		return "the wall time of its pilots has ended the job; give it more, or start it again with --retries and --checkpoint"
	case wire.ReasonTasksFailed:
		return fmt.Sprintf("%d of %d tasks failed", r.Number, r.Total) + cmp.Or(optional(", and ", SweepStopped(r)), taskOverTime(r))
	}
	return r.String()
}

// SweepStopped returns the part of a failed sweep's sentence that explains why no more tasks were
// started. It returns "" for a sweep that started all its tasks, and for any other reason.
func SweepStopped(r wire.Reason) string {
	if r.Code != wire.ReasonTasksFailed || r.Cause == nil {
		return ""
	}
	return "no more are started: " + Reason(*r.Cause) + taskOverTime(r)
}

// taskOverTime returns the clause about a task that reached its wall time, or "" if none did.
func taskOverTime(r wire.Reason) string {
	if r.Time == 0 {
		return ""
	}
	return fmt.Sprintf("; a task ran for %v, all that it may", r.Time)
}

// optional returns text after its prefix, or "" if text is empty.
func optional(prefix, text string) string {
	if text == "" {
		return ""
	}
	return prefix + text
}

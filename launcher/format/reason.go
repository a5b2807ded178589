package format

import (
	"cmp"
	"fmt"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/bytesize"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Reason returns the message for a reason, or "" for the zero Reason. The terminal, the events and the
// report all get their text from here. The result may contain text from a remote machine, and may end with
// a hint (see package hint).
func Reason(r wire.Reason) string {
	cause := ""
	if r.Cause != nil {
		cause = Reason(*r.Cause)
	}

	switch r.Code {
	case wire.ReasonError, wire.ReasonNoSpace:
		return r.Detail
	case wire.ReasonExit:
		return r.Name

	// Reasons why an agent cannot start on a host.
	case wire.ReasonDenied:
		return fmt.Sprintf("the administrator of %s denies access: %s", r.Name, r.Detail)
	case wire.ReasonSetupFailed:
		return "setup: " + r.Detail
	case wire.ReasonMissingProgram:
		return hint.Add(NotOnPath(r.Name)+optional(", but it is in the module ", r.Detail), WithHint(r.Name))
	case wire.ReasonMissingGPU:
		return "the host has no GPU of model " + r.Name + optional(", only ", r.Detail)
	case wire.ReasonNotAdmitted:
		return r.Detail

	// Reasons why a node leaves the session.
	case wire.ReasonWalltime:
		return "walltime"
	case wire.ReasonLifetime:
		return "policy"
	case wire.ReasonSignal:
		return fmt.Sprintf("stopped by the signal %q", r.Name)
	case wire.ReasonSecondSignal:
		return fmt.Sprintf("stopped by a second signal, %q", r.Name)
	case wire.ReasonNoWork:
		return "no work is left"
	case wire.ReasonLeaseOver:
		return "the node was disconnected from the session until its lease expired"
	case wire.ReasonRequeued:
		return "the scheduler restarted the pilot's job"
	case wire.ReasonRunOver:
		return "the run has ended"
	case wire.ReasonLauncherGone:
		return "the connection to the launcher was closed"
	case wire.ReasonDrained:
		return "drained"
	case wire.ReasonRetired:
		return "retired"
	case wire.ReasonSpotReclaimed:
		return "the cloud provider is reclaiming the spot instance"
	case wire.ReasonTrafficUsed:
		return "the traffic quota is nearly used up"
	case wire.ReasonNotNeeded:
		return "the instance is no longer needed"
	case wire.ReasonRevoked:
		return "the invitation was revoked"
	case wire.ReasonReplaced:
		return "the guest has joined again as another node"

	// Reasons why a node is considered dead.
	case wire.ReasonKilled:
		return "the node's process was killed"
	case wire.ReasonEnded:
		return "the node's job or process has ended" + Because(r.Detail)
	case wire.ReasonInstanceEnded:
		return "the node's cloud instance was terminated"
	case wire.ReasonDisconnected:
		return "the node disconnected and did not reconnect"
	case wire.ReasonSilent:
		return fmt.Sprintf("the node sent no heartbeat for %v", r.Time)
	case wire.ReasonOrphaned:
		return "the node lost its hub and did not reconnect"
	case wire.ReasonUnreachable:
		return "the node is unreachable"
	case wire.ReasonReportedGone:
		return "the node's hub reported that the node is gone"

	// Reasons why an attempt of a worker or a task ends, or a pilot gets no more of them.
	case wire.ReasonPilotSilent:
		return fmt.Sprintf("the pilot did not respond for %v", r.Time)
	case wire.ReasonGrantIgnored:
		return "the pilot does not answer requests to start workers"
	case wire.ReasonUnknownAttempt:
		return "the pilot has no record of this attempt"
	case wire.ReasonClaimForgotten:
		return "the pilot no longer has the slot reservation of this attempt"
	case wire.ReasonClaimReleased:
		return "the pilot released the slot reservation"
	case wire.ReasonUnknownClaim:
		return "the pilot has no such slot reservation"
	case wire.ReasonUnknownJob:
		return "the pilot has no record of this job"
	case wire.ReasonClaimExpired:
		return "the slot reservation expired"
	case wire.ReasonOlderJob:
		return "an older job needs the slots"
	case wire.ReasonSuperseded:
		return "superseded"
	case wire.ReasonHistoryDiverged:
		return "the worker saw events of the pool that were lost when another node took over the job"
	case wire.ReasonTaskCancelled:
		return "the task was cancelled"
	case wire.ReasonJobEnded:
		return r.Name
	case wire.ReasonResultsPileUp:
		return "the pilot has no place for further results"
	case wire.ReasonEnoughWorkers:
		return "the job has enough workers"
	case wire.ReasonCommandEnded:
		return "the command has ended"
	case wire.ReasonMajoritySilent:
		return "most workers are at sites that cannot be reached, and may be continuing without this one"
	case wire.ReasonGangRestart:
		return "all workers are restarting"
	case wire.ReasonHeldByHub:
		return "the hub has a copy of the results"
	case wire.ReasonRankChanged:
		return "the worker was given another rank"
	case wire.ReasonNoMoreTasks:
		return "no tasks are left for the worker"
	case wire.ReasonOverTime:
		return "the wall time limit was reached"
	case wire.ReasonOverMemory:
		limit := strings.ReplaceAll(bytesize.FormatPrecise(r.Total), " ", "")
		if r.Number == 0 { // the amount is unknown
			return "needed more than --memory " + limit
		}
		return fmt.Sprintf("used %s of --memory %s", bytesize.FormatPrecise(r.Number), limit)
	case wire.ReasonWriterKilled:
		text := "left a background process that was killed before it had processed its input"
		if r.Detail != "" {
			text = fmt.Sprintf("left a background process that was killed while it wrote %q", r.Detail)
		}
		return hint.Add(text, "at the end of your script, stop that process if it never ends, or else wait for it")
	case wire.ReasonScriptRequeued:
		return "the job script requeued itself"
	case wire.ReasonKilledByOther:
		return "the process was killed from outside zorilla"
	case wire.ReasonNoNetwork:
		return hint.Add("the host cannot create a private network for the job: "+r.Detail, "if the workers do not connect to each other, add --network host")
	case wire.ReasonCollectFailed:
		return "cannot collect the output files: " + r.Detail
	case wire.ReasonSaveLost:
		return cause + "; the files that the worker saved could not be downloaded: " + r.Detail
	case wire.ReasonResultsNotStored:
		return "the task's results could not be stored: " + r.Detail
	case wire.ReasonResultsUnreadable:
		return "the task's results could not be read: " + r.Detail
	case wire.ReasonHolderGone:
		return "the node that had them has ended or does not answer"
	case wire.ReasonDirectoryGone:
		return "the run's files on " + r.Name + " have disappeared, possibly after a reboot"
	case wire.ReasonHubDied:
		return "the hub on " + r.Name + " has died, and the pilots had no shared directory for their results"
	case wire.ReasonHubInstanceEnded:
		return "instance " + r.Name + ", which held the results, has ended"
	case wire.ReasonResultsLost:
		return "the task's results could not be downloaded: " + r.Detail
	case wire.ReasonRetry:
		return "the task failed and will be retried"
	case wire.ReasonFailedAtGuest:
		return "the task failed at a guest, so it runs again at your own sites"
	case wire.ReasonGuestOverdue:
		return "it took so long for a task that your own sites finished that task first"
	case wire.ReasonCompared:
		return "another host will show whether this one is at fault"
	case wire.ReasonHostBroken:
		return "tasks fail on this host, but succeed on others"
	case wire.ReasonKillsPilots:
		text := fmt.Sprintf("%d pilots died while they ran this task%s", r.Number, optional(": ", r.Detail))
		has := ""
		if r.Total > 0 {
			has = " (" + bytesize.Format(r.Total) + ")"
		}
		return hint.Add(text, "the usual cause is that it needs more memory than a pilot has"+has+"; request more with --memory SIZE")
	case wire.ReasonPilotMemory:
		text := fmt.Sprintf("the scheduler killed %d pilots because this task ran out of memory%s", r.Number, optional(": ", r.Detail))
		return hint.Add(text, "request more with --memory SIZE, or a range such as --memory 4GB..32GB")
	case wire.ReasonOutlastsPilots:
		text := fmt.Sprintf("the wall time of %d pilots ended before this task did%s", r.Number, optional(": ", r.Detail))
		if r.Time > 0 {
			text = fmt.Sprintf("stopped after %v: %s", r.Time.Round(time.Second), text)
		}
		return hint.Add(text, "request longer pilots with --walltime DURATION, or save the task's state with --checkpoint")

	// Decisions of a sweep.
	case wire.ReasonHostPaused:
		return "tasks fail on " + r.Name + " but succeed on other hosts, so it is paused and will be tried again later"
	case wire.ReasonHostRecovered:
		return "tasks succeed on " + r.Name + " again"
	case wire.ReasonAwaitingHosts:
		text := fmt.Sprintf("tasks fail on every host so far; waiting up to %v for another host", r.Time)
		return hint.Add(text, "if the command is at fault, press Ctrl-C")
	case wire.ReasonIsolating:
		return fmt.Sprintf("isolating %d %s that ran in two pilots that have died", r.Number, Plural(int(r.Number), "task"))

	// Reasons why a sweep starts no more tasks.
	case wire.ReasonAllHostsFailed:
		return hint.Add("the first tasks and a sample of the others failed on every host", "to run them all anyway, add --max-fails N with a large N")
	case wire.ReasonMaxFails:
		return fmt.Sprintf("%d tasks have failed", r.Number)

	// Reasons why a job fails.
	case wire.ReasonAttemptLost:
		return fmt.Sprintf("worker %d: %s", r.Number, cause)
	case wire.ReasonWorkerLost:
		return fmt.Sprintf("worker %d was lost: %s", r.Number, cause)
	case wire.ReasonOutputIncomplete:
		return fmt.Sprintf("some output files of worker %d are missing: %s", r.Number, cause)
	case wire.ReasonWorkersFailed:
		return fmt.Sprintf("%d of %d %s failed", r.Number, r.Total, Plural(int(r.Total), "worker"))
	case wire.ReasonWorkerOverTime:
		return fmt.Sprintf("worker %d reached the wall time limit of %v", r.Number, r.Time)
	case wire.ReasonNoProgress:
		text := fmt.Sprintf("worker %d will not be restarted: its pilot's wall time stopped it %d times, "+
			"and the last attempt saved no file to resume from", r.Number, r.Total)
		return hint.Add(text, "request longer pilots with --set walltime=DURATION, or make the program save its state on SIGTERM")
	case wire.ReasonTooManyMoves:
		text := fmt.Sprintf("worker %d will not be restarted: it moved to another site %d times, and lost its progress each time", r.Number, r.Total)
		return hint.Add(text, "name the program's state files with --checkpoint, or choose one site with --site")
	case wire.ReasonPilotsExpired:
		return hint.Add("the job was stopped because its pilots reached their wall time limit",
			"request longer pilots with --set walltime=DURATION, or allow restarts with --retries and --checkpoint")
	case wire.ReasonTasksFailed:
		stopped := hint.Failures{SweepStopped(r)}.String()
		return fmt.Sprintf("%d of %d tasks failed", r.Number, r.Total) + cmp.Or(optional(", and ", stopped), taskOverTime(r))
	}
	return r.String()
}

// ReasonFailure returns the code, the sentence and the hints of a reason. A pilot sends its hints as lines of
// the reason's detail, and this is where they become fields.
func ReasonFailure(r wire.Reason) hint.Failure { return failure(r.Code, Reason(r)) }

func failure(code wire.ReasonCode, message string) hint.Failure {
	text, hints := hint.Split(message)
	return hint.Failure{Code: string(code), Text: text, Hints: hints}
}

// ReasonError returns [ReasonFailure] as an error.
func ReasonError(r wire.Reason) error { return hint.Failures{ReasonFailure(r)}.Err() }

// SweepStopped returns the part of a failed sweep's message that explains why no more tasks were started.
// Its text is empty for a sweep that started all its tasks, and for any other reason.
func SweepStopped(r wire.Reason) hint.Failure {
	if r.Code != wire.ReasonTasksFailed || r.Cause == nil {
		return hint.Failure{}
	}
	return failure(r.Cause.Code, "no more tasks were started: "+Reason(*r.Cause)+taskOverTime(r))
}

// taskOverTime returns the clause about a task that reached its wall time, or "" if none did.
func taskOverTime(r wire.Reason) string {
	if r.Time == 0 {
		return ""
	}
	return fmt.Sprintf("; a task reached the wall time limit of %v", r.Time)
}

// optional returns text after its prefix, or "" if text is empty.
func optional(prefix, text string) string {
	if text == "" {
		return ""
	}
	return prefix + text
}

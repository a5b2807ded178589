package sge

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
)

// An accountRecord is one qacct record of how a job or one of its tasks ended. A task here is a process started with
// qrsh -inherit, either by the job on its other hosts or by someone who ran a command inside the job.
// qacct does not distinguish the two kinds of record. A task's record appears as soon as the task ends,
// and the job's own record some time later.
type accountRecord struct {
	gat.JobStatus
	parallel                     bool      // only jobs of a parallel environment have tasks
	submitted, started, finished time.Time // submission, start and end times; zero if the format is unknown
}

// maxTaskStartDelay is the longest expected delay between a task's submission and its start.
const maxTaskStartDelay = 2 * time.Second

// finalStatus derives a job's final status from the records of the job and its tasks. It ignores successful
// records that may belong to a task, and returns false if no record remains.
func finalStatus(ends []accountRecord) (gat.JobStatus, bool) {
	for _, e := range ends {
		if len(ends) > 1 && e.parallel && e.encloses(ends) {
			return e.JobStatus, true
		}
	}
	ends = slices.DeleteFunc(ends, func(e accountRecord) bool {
		startedAtOnce := !e.started.IsZero() && e.started.Sub(e.submitted) <= maxTaskStartDelay
		return e.parallel && e.State == gat.Done && startedAtOnce
	})
	if len(ends) == 0 {
		return gat.JobStatus{}, false
	}
	return slices.MaxFunc(ends, func(a, b accountRecord) int {
		switch {
		case worse(a.JobStatus, b.JobStatus):
			return 1
		case worse(b.JobStatus, a.JobStatus):
			return -1
		}
		return 0
	}).JobStatus, true
}

// encloses reports whether r was submitted before all other records and its run time encloses theirs,
// which identifies the record of the job itself.
func (r accountRecord) encloses(ends []accountRecord) bool {
	others := 0
	for _, o := range ends {
		switch {
		case r.started.IsZero() || o.started.IsZero():
			return false
		case o == r: // r is not compared with itself
		case !r.submitted.Before(o.submitted) || r.started.After(o.started) || r.finished.Before(o.finished):
			return false
		default:
			others++
		}
	}
	return others > 0
}

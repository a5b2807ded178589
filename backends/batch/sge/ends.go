package sge

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
)

// An end is one qacct record of how a job or one of its tasks ended. A task here is a process started with
// qrsh -inherit, either by the job on its other hosts or by someone who ran a command inside the job.
// qacct does not distinguish the two kinds of record. A task's record appears as soon as the task ends,
// and the job's own record some time later.
type end struct {
	gat.JobStatus
	parallel        bool      // only jobs of a parallel environment have tasks
	asked, from, to time.Time // submission, start and end times; zero if the format is unknown
}

// soon is the longest expected delay between a task's submission and its start.
const soon = 2 * time.Second

// judge derives a job's final status from the records of the job and its tasks. It ignores successful
// records that may belong to a task, and returns false if no record remains.
func judge(ends []end) (gat.JobStatus, bool) {
	for _, e := range ends {
		if len(ends) > 1 && e.parallel && e.outlasts(ends) {
			return e.JobStatus, true
		}
	}
	ends = slices.DeleteFunc(ends, func(e end) bool {
		return e.parallel && e.State == gat.Done && !e.from.IsZero() && e.from.Sub(e.asked) <= soon
	})
	if len(ends) == 0 {
		return gat.JobStatus{}, false
	}
	return slices.MaxFunc(ends, func(a, b end) int {
		switch {
		case worse(a.JobStatus, b.JobStatus):
			return 1
		case worse(b.JobStatus, a.JobStatus):
			return -1
		}
		return 0
	}).JobStatus, true
}

// outlasts reports whether e was submitted before all other records and its run time encloses theirs,
// which identifies the record of the job itself.
func (e end) outlasts(ends []end) bool {
	others := 0
	for _, o := range ends {
		switch {
		case e.from.IsZero() || o.from.IsZero():
			return false
		case o == e:
		case !e.asked.Before(o.asked) || e.from.After(o.from) || e.to.Before(o.to):
			return false
		default:
			others++
		}
	}
	return others > 0
}

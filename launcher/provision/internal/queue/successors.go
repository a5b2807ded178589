package queue

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// All tasks of a job array wait in the queue together, and only once. A pilot's successor would wait again if it were
// submitted when the pilot ends. It is therefore submitted earlier, by the time that pilots have to wait at the site.

// minLead is the least time that a pilot needs to start.
const minLead = time.Second

// A wait is the time from the submission of a job until its pilot has connected.
type wait struct {
	submitted time.Time
	took      time.Duration
}

// SuccessorLead returns how long before the end of a pilot its successor should be submitted. It is zero after a person
// has cancelled a job, because that may have been a successor.
func (q *Queue) SuccessorLead(now time.Time) time.Duration {
	if q.Ends.hasRevoked() {
		return 0
	}

	lead := max(q.lastWait.took, minLead)
	for _, j := range q.order {
		// A job that a later one has overtaken waits because of its size, and says nothing about the next ones.
		wasOvertaken := j.submitted.Before(q.lastWait.submitted)
		if j.isWaiting() && !j.mayHaveStarted && !wasOvertaken {
			lead = max(lead, now.Sub(j.submitted))
		}
	}
	return lead
}

// noteWait records that a pilot of the job is connecting.
//
// A pilot that has started while the launcher was away connects only when that returns. If the absence counted as a wait,
// all pilots would get successors at once. See TestAbsenceIsNoWait.
func (q *Queue) noteWait(now time.Time, j *job) {
	switch {
	case j.joined > 0 || j.mayHaveStarted: // this is not the moment at which the job has started
	case j.isAdopted: // only a part of its wait is known
		q.lastWait.took = max(q.lastWait.took, now.Sub(j.submitted))
	default:
		q.lastWait = wait{submitted: j.submitted, took: now.Sub(j.submitted)}
	}
}

// SetEnding names the pilots of a sweep that will end within [Queue.SuccessorLead], in place of those named before.
func (s *Sizes) SetEnding(pilots []wire.NodeID) { s.ending = pilots }

// successors returns the workers for which pilots are wanted beside the running ones.
func (s *Sizes) successors() (workers int) {
	if s.q.Ends.hasRevoked() {
		return s.q.ending
	}

	for _, j := range s.q.order {
		for node, p := range j.up {
			if j.keeps(p) && slices.Contains(s.ending, node) {
				workers += s.workersOf(j, p)
			}
		}
	}
	return s.q.ending + min(workers, s.target())
}

// presumedEnding returns the further workers for which adopted jobs may keep waiting. Such a job may be the successor of any
// pilot that was running when the launcher returned. If it were cancelled, the next one would have to wait from the
// beginning. See TestSuccessorsOutlastAnAbsence.
func (s *Sizes) presumedEnding() (workers int) {
	mayHaveSuccessors := s.terms.Cores > 0 && !s.q.Ends.hasRevoked()
	adoptedJobsWait := slices.ContainsFunc(s.q.order, func(j *job) bool { return j.isAdopted && j.isWaiting() })
	if !mayHaveSuccessors || !adoptedJobsWait {
		return 0
	}

	for _, j := range s.q.order {
		for node, p := range j.up {
			isPresumed := j.mayHaveStarted && !slices.Contains(s.ending, node)
			if j.keeps(p) && isPresumed {
				workers += s.workersOf(j, p)
			}
		}
	}
	return workers
}

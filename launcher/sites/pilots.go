package sites

import (
	"cmp"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Resources is what is asked of the site's queueing system for one pilot.
func (s *Site) Resources() gat.Resources {
	return gat.Resources{
		Shape:      s.Shape,
		Cores:      cmp.Or(s.Cores, s.Slots),
		GPUs:       s.GPUs,
		Memory:     s.Memory,
		Walltime:   s.Walltime,
		Queue:      s.Queue,
		Account:    s.Account,
		Constraint: s.Constraint,
		Exclusive:  s.Exclusive,
		Inside:     s.NoHub,
		Native:     s.Native,
		Warning:    s.warning(),
	}
}

// warning is how long before its wall time ends a job is warned.
func (s *Site) warning() time.Duration {
	switch {
	case s.StopBefore > 0 && s.Walltime > 0:
		return min(s.StopBefore, s.Walltime/2)
	case s.StopBefore > 0:
		return s.StopBefore
	case s.Walltime == 0 || s.Walltime >= 10*time.Minute:
		return time.Minute
	}
	return s.Walltime / 10
}

// PilotJob is the submission of n pilots of a session to the site's queueing system,
// without the command, and what travels with it.
func (s *Site) PilotJob(session wire.SessionID, n int) gat.JobSpec {
	spec := gat.JobSpec{Name: "zorilla-" + string(session), Resources: s.Resources(), Count: n}
	if spec.Resources.Shape == gat.Multi {
		spec.Count, spec.Resources.Nodes = 1, n
	}
	return spec
}

// What a pilot asks for beyond the wall time of its workers.
const (
	startTime  = time.Minute // to join and fetch files
	sweepTimes = 4           // tasks that have time after each other: the last one may be cut off
)

// PilotTime is the wall time to ask of the queueing system for workers or tasks that may take a time,
// in a queue that allows most. Each may be 0 for no limit. Workers that may take all that the queue
// allows get a little less.
func (s *Site) PilotTime(worker, most time.Duration, sweep bool) time.Duration {
	if s.Walltime > 0 || worker == 0 {
		return s.Walltime
	}
	pilot := worker + startTime + s.StopBefore
	switch {
	case most == 0:
		return pilot
	case worker > most:
		return worker // the refusal names the user's own time
	case sweep:
		pilot += (sweepTimes - 1) * worker
	}
	return min(pilot, most)
}

// Polling returns how often a site is asked for the states of jobs, and in how many answers
// a job may be missing; zeros leave it to the backend. A shell may be asked often and
// forgets nothing. A scheduler is asked seldom and may forget a job for a moment.
func (s *Site) Polling(queue time.Duration) (every time.Duration, grace int) {
	switch {
	case s.Kind.NoShell:
		return cmp.Or(queue, time.Minute), 0
	case s.Look, s.Batch():
		return queue, 0
	case s.Local():
		return time.Second, 1
	}
	return 5 * time.Second, 1
}

// PilotsAlone returns how many pilots the hub of a queue may submit while it manages a sweep for a lease:
// for each pilot its successors, and three that are lost. Walltime is what pilots have asked for; unless the
// site fixes it, it may change, and counts as an hour at most.
func (s *Site) PilotsAlone(lease, walltime time.Duration) int {
	if s.MaxCoreHours > 0 || s.Shape == gat.Multi {
		return 0 // a hub counts neither core hours nor the pilots of a job
	}
	return min(wire.MaxGrowJobs, s.PilotCount()*(3+int(lease/cmp.Or(s.Walltime, min(walltime, time.Hour), time.Hour))))
}

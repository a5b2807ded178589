package busy

import (
	"fmt"
	"time"
)

// A Target limits Zorilla's result, relative to that of another contender.
type Target struct {
	Time   float64       // the factor for the other's time
	Slack  time.Duration // added to the limit on time
	Charge float64       // the factor for the other's charge; zero means no limit

	ChargeSlack time.Duration // added to the limit on the charge
}

// Misses describes each limit that ours exceeds, including those of [Result.Burdens].
func (t Target) Misses(w Sweep, ours, theirs Result) []string {
	if ours.Err != nil {
		return []string{ours.Err.Error()}
	}

	var misses []string
	seconds := t.Time*theirs.Took.Seconds() + t.Slack.Seconds()
	if ours.Took.Seconds() > seconds {
		misses = append(misses, fmt.Sprintf("time over %.0f s", seconds))
	}
	charge := t.Charge*theirs.Charge.Seconds() + t.ChargeSlack.Seconds()
	if t.Charge > 0 && ours.Charge.Seconds() > charge {
		misses = append(misses, fmt.Sprintf("charge over %.0f core-s", charge))
	}
	return append(misses, ours.Burdens(w)...)
}

// Limits on the load that a sweep puts on the scheduler.
const (
	spareJobs    = 4                // beyond one for each task, for requests that are replaced by smaller or larger ones
	fixedCalls   = 20               // on the login node, to inspect the cluster, submit and cancel
	callInterval = 10 * time.Second // for each further call there, like a user who watches an array with squeue
	callsPerJob  = 2                // inside a job
)

// Burdens describes each way in which the result has loaded the scheduler more than a job array and its user would.
func (r Result) Burdens(w Sweep) []string {
	var burdens []string
	check := func(what string, count, limit int) {
		if count > limit {
			burdens = append(burdens, fmt.Sprintf("%s over %d", what, limit))
		}
	}
	check("jobs", r.Jobs, w.Tasks+spareJobs)
	check("calls on the login node", r.LoginCalls.Total(), fixedCalls+int(r.Took/callInterval))
	check("calls in jobs", r.JobCalls.Total(), callsPerJob*r.Started)
	return burdens
}

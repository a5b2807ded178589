package grow

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
)

// SuccessorLead returns how long before the end of a pilot its successor should be submitted, so that it need not wait
// afterwards. See [wire.GrowOrder].Wait.
func (g *Growth) SuccessorLead(now mono.Instant) time.Duration {
	if g.Order.Wait == 0 {
		return 0
	}

	lead := g.lastWait
	for i := range g.jobs {
		j := &g.jobs[i]

		// A job that a later one has overtaken waits because of its size, and says nothing about the next ones.
		wasOvertaken := j.submittedAt < g.lastSubmittedAt
		if j.isPending() && !wasOvertaken {
			lead = max(lead, now.Sub(max(j.submittedAt, g.watchedSince)))
		}
	}
	return lead
}

// noteWait records that a pilot of the job has connected.
func (g *Growth) noteWait(j *growJob) {
	switch {
	case j.joined: // the pilot has only returned
	case j.submittedAt == 0: // another node has submitted the job, so only a part of its wait is known
		g.lastWait = max(g.lastWait, j.joinedAt.Sub(g.watchedSince))
	default:
		g.lastSubmittedAt = j.submittedAt
		g.lastWait = j.joinedAt.Sub(j.submittedAt)
	}
}

// wanted returns the workers for which the site should have pilots, including successors.
func (g *Growth) wanted(v View) int {
	target := int(g.Order.Workers)
	if g.Order.Wait == 0 {
		return target
	}

	successors := 0
	for i := range g.jobs {
		j := &g.jobs[i]
		if !j.spared && slices.Contains(v.Ending, j.ID) {
			successors += g.workersOf(j)
		}
	}
	return target + min(successors, target)
}

package core

import (
	"cmp"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/liveness"
)

// isolation tracks a pilot in a batch job that has neither its hub nor a launcher. Nobody can release such a pilot, so it
// would hold its allocation until its wall time ends.
type isolation struct {
	leaveAt mono.Instant // the earliest time to leave; 0 while the pilot has a hub or a launcher
}

// next returns when [leaving.isForsaken] must be called again.
func (is *isolation) next(now mono.Instant) mono.Instant {
	if is.leaveAt > now {
		return is.leaveAt
	}
	return now.Add(time.Hour)
}

// isForsaken reports whether this pilot should leave its batch job, because it has been without a hub and a launcher for
// its site's timeout, has no work, and all its results exist elsewhere. See TestPilotsLeaveWithoutHub.
func (lv *leaving) isForsaken(now mono.Instant) bool {
	config := &lv.overlay.Config
	is := &lv.isolation
	hasNoHub := config.Job != "" && lv.jobs.slots.own != nil && lv.jobs.mandates.resultsHub().IsZero()
	if !hasNoHub || !lv.overlay.Heartbeats.IsLauncherSilent(now) {
		is.leaveAt = 0
		return false
	}

	if is.leaveAt == 0 {
		is.leaveAt = now.Add(max(cmp.Or(config.Timeout, liveness.DefaultTimeout), spareTime))
	}
	if lv.mayGetWork() || lv.overlay.WokeWithin(now, wakeTime) {
		is.leaveAt = max(is.leaveAt, now.Add(spareTime))
	}
	if now < max(is.leaveAt, lv.neededUntil) {
		return false
	}

	for _, c := range lv.jobs.hosting.jobs {
		c.Handovers.Finish(lv.jobs.out.jobEffects())
	}
	hasOnlyCopy := func(c *hostedJob) bool { return !c.Handovers.AllCopied() }
	return !slices.ContainsFunc(lv.jobs.hosting.jobs, hasOnlyCopy)
}

// mayGetWork reports whether this pilot has unfinished work, a manager wants workers, or the pilot has yet to take over
// a job.
func (lv *leaving) mayGetWork() bool {
	js := lv.jobs
	if slices.ContainsFunc(js.hosting.jobs, (*hostedJob).IsBusy) || js.countOpenJobs().wanting > 0 {
		return true
	}
	return slices.ContainsFunc(js.managerRoles, func(r *managerRole) bool { return js.primary(r.Mandate.Job) == nil })
}

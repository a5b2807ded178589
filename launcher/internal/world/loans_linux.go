package world

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// stayedUnreachableFrom reports whether a site may have lent the attempt's task, and has then been cut off for a
// minute longer than the borrower's node_timeout while the launcher was away. The lender cannot tell that from an outage
// of the borrower. The caller holds w.mu.
func (a *attempt) stayedUnreachableFrom(lender *Site) bool {
	w := lender.w
	mayBeLent := w.oneNetwork && a.run.job.Tasks > 0 && lender != a.site()
	if !mayBeLent || !w.history.away.holds() || a.synced {
		return false
	}

	limit := a.site().silenceLimit() + time.Minute
	return slices.ContainsFunc(lender.alive(wire.RoleHub), func(hub *Process) bool {
		return hub.unreached.longestEndingAfter(a.started) >= limit
	})
}

// missedAssignmentOf reports whether the attempt's pilot was cut off just as the launcher assigned the same task to another
// site. It then runs the share that it last heard of. The caller holds w.mu.
func (a *attempt) missedAssignmentOf(other *attempt) bool {
	isOtherSite := a.run.job.Tasks > 0 && a.site() != other.site()
	if !isOtherSite || !a.pilot.unreached.holds() {
		return false
	}

	// Only a launcher moves a task between shares, and it knows of the attempts that have started earlier.
	history := &a.pilot.w.history
	cutOffAt := time.Now().Add(-a.pilot.unreached.current())
	isLate := func(e *attempt) bool { return cutOffAt.Sub(e.started) <= lastMoment }
	launcherWasAway := history.away.covers(cutOffAt.Add(-lastMoment), cutOffAt.Add(lastMoment))
	if launcherWasAway || !isLate(a) || !isLate(other) {
		return false
	}

	// A pilot gets several tasks at once, and the world sees only the start of the first.
	beginsBatch := func(e *attempt) bool { return e.pilot == other.pilot && e.started.Sub(cutOffAt).Abs() <= lastMoment }
	return beginsBatch(other) || slices.ContainsFunc(history.attempts, beginsBatch)
}

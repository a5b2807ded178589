package world

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// This file recognizes the accidents that disturb the loans between sites while the launcher is away.

const (
	connectionLimit = 15 * time.Second // a connection between hubs survives a shorter silence
	loanLimit       = 2 * time.Minute  // how long a lender waits for news of the tasks that it has lent
)

// circumstanceOfRepeat returns the accident that preceded another start of an attempt's program, at the given site.
// The caller holds w.mu.
func (w *World) circumstanceOfRepeat(a *attempt, again *Site) Circumstance {
	mayBeLent := w.oneNetwork && a.run.job.Tasks > 0 && again != a.site()
	absence := w.history.away.current()
	if !mayBeLent || absence == 0 {
		return ""
	}

	// An accident explains the repeat only if the loan has expired since, and the lender has not heard of a result.
	latest := time.Now().Add(heartbeatGap - loanLimit)
	if reported := a.ended.Add(heartbeatGap); a.finished && reported.Before(latest) {
		latest = reported
	}

	switch {
	case a.site().lostContactBy(latest) || again.lostContactBy(latest):
		return HubsLostContact
	case w.lostHubSince(a.site(), time.Now().Add(-absence)):
		return HubWasLost
	}
	return ""
}

// lostContactBy reports whether a hub of the site has had a silence that began by time t, and that has broken its
// connections during the launcher's current absence. The caller holds w.mu.
func (s *Site) lostContactBy(t time.Time) bool {
	left := time.Now().Add(-s.w.history.away.current())
	brokeConnections := func(silence period) bool {
		isLong := silence.end().Sub(silence.from) >= connectionLimit
		return isLong && silence.end().After(left) && !silence.from.After(t)
	}
	return slices.ContainsFunc(s.w.processes, func(p *Process) bool {
		return p.role == wire.RoleHub && p.machine.site == s && slices.ContainsFunc(p.unreached, brokeConnections)
	})
}

// couldNotBorrow reports whether a site may be idle because it has lost contact with a lender that has no room itself.
// The caller holds w.mu.
func (l *Launch) couldNotBorrow(s *Site) bool {
	isLostLender := func(other *Site) bool {
		lostContact := s.lostContactBy(time.Now()) || other.lostContactBy(time.Now())
		return other != s && other.idleSlots() == 0 && lostContact
	}
	return l.canLend() && slices.ContainsFunc(l.w.sites, isLostLender)
}

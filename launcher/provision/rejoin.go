package provision

import (
	"context"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/launcher/format"
)

// A pilot whose hub has died has the only copy of its newer results. It needs up to rejoinTime to find the next hub.
// Until then the launcher neither repeats the site's work, nor ends its search for results, nor cleans the site.

// Timeouts of [Site.awaitPilots].
const (
	hubCheckTimeout  = 4 * time.Second // to find out whether a hub that is not connected has died
	pilotWaitTimeout = 2 * rejoinTime  // to start the next hub, and for the pilots to join it
)

// hubPoll is how often the cleanup checks the state of the site's hub.
const hubPoll = 50 * time.Millisecond

// hasNewHub reports whether a hub of the site is being replaced, or is so new that some pilots may not have joined it.
func (s *Site) hasNewHub() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.replacingHubs.Load() > 0 || time.Since(s.hubReplacedAt) < rejoinTime
}

// HasKeptHub reports whether the site has a hub, and the launcher has never had to replace it.
func (s *Site) HasKeptHub() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	wasReplaced := s.replacingHubs.Load() > 0 || !s.hubReplacedAt.IsZero()
	return s.traits.Hub && !wasReplaced
}

// HasEarlierPilots reports whether all pilots that the previous launcher has left are known to have lived until this
// launcher took over.
func (s *Site) HasEarlierPilots() bool { return s.hasEarlierPilots.Load() }

// hasStartedHub reports whether the launcher has begun to start or adopt a hub at the site.
func (s *Site) hasStartedHub() bool {
	return slices.ContainsFunc(s.allHosts(), func(h *siteHost) bool { return h.startedHub.Load() })
}

func (s *Site) isHubConnected() bool { return s.hubConnections.Load() > 0 }

// keepsResults reports whether the site's cleanup must keep the results that it finds.
func (s *Site) keepsResults() bool { return !s.owner.discards.Load() }

// awaitPilots delays the cleanup until the pilots of a dead hub can give their results to its successor.
// See TestStopBeforePilotJoinsNewHub.
func (s *Site) awaitPilots(ctx context.Context) {
	if !s.deps.Keys.HasEndedJob() || s.Failure() != nil {
		return
	}

	mayBeDead := func() bool { return s.hasStartedHub() && !s.isHubConnected() && !s.hasNewHub() }
	pollWhile(ctx, hubCheckTimeout, mayBeDead)
	if mayBeDead() {
		s.cleaner.waited = hubCheckTimeout
	}

	if s.hasNewHub() {
		s.status.note("waiting " + format.FormatDuration(rejoinTime) + " for the pilots to join the new hub, because they may have results")
		pollWhile(ctx, pilotWaitTimeout, s.hasNewHub)
	}
}

// pollWhile returns when condition is false, or after the timeout. It ignores the end of ctx.
func pollWhile(ctx context.Context, timeout time.Duration, condition func() bool) {
	ctx = context.WithoutCancel(ctx)
	for waited := time.Duration(0); waited < timeout && condition(); waited += hubPoll {
		backoff.Sleep(ctx, hubPoll)
	}
}

package provision

import (
	"time"

	"github.com/zorilla-grid/zorilla/pilot/core"
)

// sessionJoins is how often each pilot of a host may come again in a session that stays.
const sessionJoins = 1000

// unneeded reports whether a pilot that is gone is no loss: it comes again when there is work.
func (r *Site) unneeded(reason string) bool {
	return !r.s.OneJob && (reason == core.NoWork || reason == core.LeaseOver || r.s.Jobs.Unused())
}

// nudge starts the pilots again that were not needed, when there is work for them.
func (s hostsSite) nudge() {
	r := s.r
	r.mu.Lock()
	some := r.mayWake() && !r.needsUser
	r.mu.Unlock()
	if some {
		some, _ = r.s.Jobs.Wants(time.Now(), r.site.Name)
	}
	r.mu.Lock()
	defer r.mu.Unlock()
	for ; some && len(r.resting) > 0 && r.deploying < maxParallel && !r.s.Jobs.Over(); r.resting = r.resting[1:] {
		r.restartPilot(r.resting[0])
	}
}

// mayWake reports whether pilots rest at a site that is not known to be out of reach. The lock is held.
func (r *Site) mayWake() bool {
	return len(r.resting) > 0 && (r.status.State != "detached" || r.err == nil)
}

// forgive forgets a host's losses of long ago: a session that stays loses its agents whenever this
// machine sleeps. The site's lock is held.
func (h *siteHost) forgive() {
	if !h.r.s.OneJob && time.Since(h.forgiven) > h.r.patience() {
		h.restarts, h.hubRestarts, h.restores, h.forgiven = 0, 0, 0, time.Now().Round(0)
	}
}

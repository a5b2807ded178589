package cloud

import (
	"context"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/launcher/provision/budget"
)

// Timeouts for other sites that wait for the public hub of a cloud.
const (
	spareHubTimeout = 3 * time.Minute // timeout if the waiting site's pilots can also use another hub
	onlyHubTimeout  = budget.NoCapacityPause + budget.LoginTimeout + budget.JoinTimeout
)

// A hub describes the hub of a cloud site and the instance that runs it.
type hub struct {
	instance, platform string
	address            string // address for the site's own pilots
	public             string // address for pilots of other sites; empty if the hub is not public
}

// publicHub returns the current address for pilots of other sites, or "". The caller must hold the
// account's lock.
func (renter *Renter) publicHub() string {
	if renter.plan == nil || renter.plan.Head() != renter.hub.instance {
		return ""
	}
	return renter.hub.public
}

// publicHubPending reports whether the site may still start a public hub. The caller must hold the account's
// lock.
func (renter *Renter) publicHubPending() bool {
	if renter.Request.PublicPort == 0 {
		return false
	}
	if !renter.started {
		return true
	}
	return renter.plan != nil && (renter.plan.Head() != "" || renter.plan.MayGrow())
}

// PublicHubs returns the addresses, HOST:PORT, of the clouds' public hubs that are up. If platform
// is not empty, it returns only hubs that have the pilot binary for it.
func (a *Account) PublicHubs(platform string) (list []string) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, s := range a.sites {
		if at := s.publicHub(); at != "" && (platform == "" || platform == s.hub.platform) {
			list = append(list, at)
		}
	}
	return list
}

// AwaitPublicHub blocks while no cloud has a public hub but one may still start. It waits for at most 3
// minutes, or 25 minutes if onlyHub is set because the caller's pilots have no other hub.
func (a *Account) AwaitPublicHub(ctx context.Context, onlyHub bool) {
	timeout := spareHubTimeout
	if onlyHub {
		timeout = onlyHubTimeout
	}
	for a.worthWaiting(timeout) {
		if !backoff.Sleep(ctx, 250*time.Millisecond) {
			return
		}
	}
}

func (a *Account) worthWaiting(timeout time.Duration) bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	if slices.ContainsFunc(a.sites, func(s *Renter) bool { return s.publicHub() != "" }) {
		return false
	}
	if a.hubMissed.IsZero() {
		a.hubMissed = time.Now()
	}
	return time.Since(a.hubMissed) < timeout && slices.ContainsFunc(a.sites, (*Renter).publicHubPending)
}

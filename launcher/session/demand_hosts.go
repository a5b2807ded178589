package session

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// How long a sweep whose tasks fail on all hosts waits for others.
const (
	untriedSiteWait = 2 * time.Minute
	untriedHostWait = 30 * time.Second // for a second host at a site that has only been tried on one
)

// Untried returns how long it is worth waiting for hosts that have not run the job yet, or 0 if none is expected.
// tried holds the names of the hosts that have, by site. No machine is rented for that, so a paid site counts only
// with the pilots that it already has.
func (d *Demand) Untried(tried map[string][]string) (wait time.Duration) {
	d.u.mu.Lock()
	defer d.u.mu.Unlock()
	if d.u.undetected > 0 {
		return untriedSiteWait
	}

	expect := func(site string) {
		switch len(tried[site]) {
		case 0:
			wait = untriedSiteWait
		case 1:
			wait = max(wait, untriedHostWait)
		}
	}
	for _, r := range d.u.sites {
		if !r.Paid() && r.MayGrow() && d.mayFit(r.Name()) {
			expect(r.Name())
		}
	}
	for id, p := range d.u.peers {
		if !wire.IsGuest(p.Site) && d.excluded[id] == "" && d.fit(p) > 0 && !slices.Contains(tried[p.Site], p.Name) {
			expect(p.Site)
		}
	}
	return wait
}

// NeedAnotherHost sets whether the job wants one more worker even if no task waits, to try another host.
func (d *Demand) NeedAnotherHost(need bool) {
	d.u.mu.Lock()
	changed := d.needsHost != need
	d.needsHost = need
	d.u.mu.Unlock()
	if changed {
		d.u.nudge()
	}
}

// Forgive records that the pilots which a site has lost so far are no reason to give it up.
func (d *Demand) Forgive(site string) {
	if r := d.u.site(site); r != nil {
		r.Forgive()
	}
}

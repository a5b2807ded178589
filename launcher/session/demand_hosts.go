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
	returningWait   = 30 * time.Minute // for the next pilot of a site at which tasks have succeeded
)

// Untried returns how long it is worth waiting for hosts that have not run the job yet, or 0 if none is expected.
// tried holds the names of the hosts that have, by site, and proven the sites at which tasks have succeeded. No
// machine is rented for that, so a paid site counts only with the pilots that it already has.
func (d *Demand) Untried(tried map[string][]string, proven map[string]bool) (wait time.Duration) {
	d.u.mu.Lock()
	defer d.u.mu.Unlock()
	if d.u.undetected > 0 {
		return untriedSiteWait
	}

	expect := func(site string) {
		switch len(tried[site]) {
		case 0:
			wait = max(wait, untriedSiteWait)
		case 1:
			wait = max(wait, untriedHostWait)
		}
	}

	up := make(map[string]bool)
	for id, p := range d.u.peers {
		up[p.Site] = true
		usable := !wire.IsGuest(p.Site) && d.excluded[id] == nil && d.fit(p) > 0
		if usable && !slices.Contains(tried[p.Site], p.Name) {
			expect(p.Site)
		}
	}
	for _, r := range d.u.sites {
		if name := r.Name(); !r.Paid() && r.MayGrow() && d.mayFit(name) {
			expect(name)
			if proven[name] && !up[name] {
				wait = returningWait
			}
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

// NoteProgress records that a task has ended on a host of a site.
func (d *Demand) NoteProgress(site, host string) {
	if r := d.u.site(site); r != nil {
		r.NoteProgress(host)
	}
}

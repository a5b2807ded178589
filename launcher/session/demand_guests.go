package session

import (
	"slices"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// HasOwnSites reports whether the user's own sites have room for a worker of the job, or may still get some.
func (d *Demand) HasOwnSites() bool {
	d.u.mu.Lock()
	defer d.u.mu.Unlock()
	mayGrow := func(r source) bool { return r.MayGrow() && d.mayFit(r.Name()) }
	return d.hasOwnPilot() || d.u.undetected > 0 || slices.ContainsFunc(d.u.sites, mayGrow)
}

// NeedOwnSite sets whether the job has work that no guest may do. The sites then start a pilot for the job,
// however many slots the guests offer.
func (d *Demand) NeedOwnSite(need bool) {
	d.u.mu.Lock()
	changed := d.needsOwn != need
	d.needsOwn = need
	d.u.mu.Unlock()
	if changed {
		d.u.Changed()
		d.u.nudge()
	}
}

// hasOwnPilot reports whether a worker fits on a pilot that is not a guest. The caller must hold the
// supply's mutex.
func (d *Demand) hasOwnPilot() bool {
	for id, p := range d.u.peers {
		if !wire.IsGuest(p.Site) && d.excluded[id] == nil && d.fit(p) > 0 {
			return true
		}
	}
	return false
}

// lacksOwnPilot reports whether the job needs a pilot that is not a guest, and has none. The caller must
// hold the supply's mutex.
func (d *Demand) lacksOwnPilot() bool { return d.needsOwn && d.mayStartWorkers() && !d.hasOwnPilot() }

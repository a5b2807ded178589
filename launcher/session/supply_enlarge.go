package session

import (
	"slices"

	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Loads implements [provision.Demand]. It omits a sweep that has not counted its tasks yet.
func (sup *Supply) Loads(site string) (loads []provision.Load) {
	sup.mu.Lock()
	defer sup.mu.Unlock()
	for _, d := range sup.demands {
		isUncounted := d.job.MayEnlarge && d.tasks == 0
		mayRunThere := d.mayUse(site) && !d.outlasts(site)
		if d.over || isUncounted || !mayRunThere {
			continue
		}

		load := provision.Load{Job: d.id, Needs: d.job, Unplaced: d.unplaced(), Waiting: d.waiting()}
		load.Needs.MayEnlarge = d.enlarges(site)
		if d.lacksOwnPilot() { // guests may have all the workers
			load.Unplaced = max(1, load.Unplaced)
			load.Waiting = max(1, load.Waiting)
		}
		loads = append(loads, load)
	}
	return loads
}

// StopEnlarging implements [provision.Demand]. The reason becomes a part of the sweep's error if no other pilot can run it.
func (sup *Supply) StopEnlarging(site string, sweep wire.JobID, why error) {
	sup.update(func() {
		for _, d := range sup.demands {
			if d.id == sweep {
				d.refused[site] = why
			}
		}
	})
}

// enlarges reports whether a site adds pilots for the job. The caller must hold the supply's mutex.
func (d *Demand) enlarges(site string) bool {
	r := named(d.u.sites, site)
	return r != nil && r.Enlarges(d.job) && d.refused[site] == nil
}

// mayAddPilots reports whether the job may get more than the session's one pilot at some site. The caller must hold the
// supply's mutex.
func (d *Demand) mayAddPilots() bool {
	return d.job.Workers > 1 && slices.ContainsFunc(d.u.sites, func(r source) bool { return d.enlarges(r.Name()) })
}

// mayGainFrom reports whether it is worth waiting for the next pilots of a site. A job that is too large for its session
// would otherwise fail only when another job's sweep has ended. The caller must hold the supply's mutex.
func (d *Demand) mayGainFrom(r source) bool {
	isForOthers := r.GrowsOnlyForSweeps() && !d.enlarges(r.Name())
	return !isForOthers && d.mayFit(r.Name())
}

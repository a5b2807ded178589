package session

import (
	"cmp"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/flood"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

const (
	renewAhead = 10 * time.Minute // how long before the end of a pilot's wall time its successor is requested
	longWait   = 5 * time.Second  // after a job has waited this long for slots, more pilots are requested even if the running ones appear to have room
	sweepTimes = 4                // the number of tasks that a pilot should have time for, one after another
	maxKinds   = 64               // the number of different pilots that are remembered for one site
)

// history describes the pilots that a site has had.
type history struct {
	kinds    []wire.Peer   // one example pilot for each combination of offered resources and platform
	idledOut bool          // a pilot has exited for lack of work, so every kind of pilot at the site has had time to join
	longest  time.Duration // the longest wall time that the site allows; 0 if unknown
}

// lifetime holds the end of a pilot's wall time, and the time at which its successor should be requested.
type lifetime struct{ end, renew time.Time }

// renews reports whether pilots outlive jobs. Such pilots exit after their idle time or at the end of
// their wall time. A site starts new ones only for work that they could do and the running pilots cannot.
func (sup *Supply) renews() bool { return sup.idle > 0 }

// tick makes the sites re-check the demand, because it changes with time: wall times run out, and jobs
// wait longer than longWait. It also ends the jobs that have waited for guests in vain.
func (sup *Supply) tick() {
	if sup.renews() {
		sup.nudge()
	}
	sup.mu.Lock()
	waiting := slices.ContainsFunc(sup.demands, func(d *Demand) bool { return d.awaitsGuests })
	sup.mu.Unlock()
	if waiting {
		sup.Changed()
	}
}

// remember adds a pilot that joins or leaves to the history of its site. The caller must hold sup.mu.
func (sup *Supply) remember(p wire.Peer, idledOut bool) {
	if !sup.renews() || p.Offer.Slots == 0 {
		return
	}

	h := sup.seen[p.Site]
	p.Offer.Busy = 0
	alike := func(o wire.Peer) bool {
		return o.Platform == p.Platform && flood.RoundOffer(o.Offer) == flood.RoundOffer(p.Offer)
	}
	if len(h.kinds) < maxKinds && !slices.ContainsFunc(h.kinds, alike) {
		h.kinds = append(h.kinds, p)
	}
	h.idledOut = h.idledOut || idledOut
	sup.seen[p.Site] = h
}

// Lasts records the wall time of a pilot that has just joined, and the longest wall time that its site
// allows. Zero means unknown for both.
func (sup *Supply) Lasts(now time.Time, p wire.Peer, walltime, longest time.Duration) {
	sup.mu.Lock()
	defer sup.mu.Unlock()
	if !sup.renews() {
		return
	}
	h := sup.seen[p.Site]
	h.longest = longest
	sup.seen[p.Site] = h
	if end := now.Round(0).Add(walltime); walltime > 0 {
		sup.lifetimes[p.ID] = lifetime{end, end.Add(-min(renewAhead, walltime*2/3))}
	}
}

// Wants reports whether there is work for more pilots at a site. It also returns the number of the site's
// running pilots whose wall time ends too soon for that work.
func (sup *Supply) Wants(now time.Time, site string) (wanted bool, ending int) {
	if !sup.renews() {
		return !sup.full(), 0
	}

	sup.mu.Lock()
	defer sup.mu.Unlock()
	if len(sup.seen) == 0 {
		return true, 0 // no pilot has joined yet, and the user waits for the first slot
	}

	part := 0.0
	lacking := false
	for _, d := range sup.demands {
		work := d.work()
		placed := d.count(job.Granted, job.Staging, job.Running)
		want := min(work, d.job.Workers)
		if !d.opened || d.over || want <= 0 {
			continue
		}
		if d.lacksOwnPilot() && d.mayFit(site) {
			return true, 0
		}

		room := 0
		late := 0
		safe := d.job.Walltime > 0 && placed >= work // all remaining work runs on pilots with enough time left
		for id, p := range sup.peers {
			l, ends := sup.lifetimes[id]
			hasTime := now.Before(l.renew) && now.Add(d.needs.Walltime).Before(l.end)
			if safe || !ends || hasTime {
				room += d.fit(p)
			} else if p.Site == site {
				late++
			}
		}

		part += float64(want) / float64(room)
		if placed >= want || d.lastSatisfied.IsZero() {
			d.lastSatisfied = now
		}
		if min(placed, room) < want && d.mayFit(site) {
			lacking = true
			ending = max(ending, late)
			wanted = wanted || now.Sub(d.lastSatisfied) >= longWait
		}
	}

	return wanted || (lacking && part > 1+1e-9), ending
}

// pilotTime returns the wall time to request when the session has a minimum wall time (see [Pilots]). The
// result is kept short, because schedulers start short jobs sooner. It is 0, meaning the queue's own
// limit, while a program of unknown duration is running.
func (sup *Supply) pilotTime() time.Duration {
	longest := sup.walltime
	for _, d := range sup.demands {
		durationIsUnknown := d.job.Walltime == 0 && d.work() == cmp.Or(d.tasks, d.job.Workers)
		switch {
		case d.over: // the job needs no more pilots
		case durationIsUnknown && (d.began || d.mayAddPilots()):
			return 0
		case d.tasks > 0:
			longest = max(longest, sweepTimes*d.job.Walltime)
		default:
			longest = max(longest, d.job.Walltime)
		}
	}
	return longest
}

// Tasks records the number of a sweep's tasks that have not ended.
func (d *Demand) Tasks(left int) {
	d.u.mu.Lock()
	changed := left != d.left
	d.tasks = max(d.tasks, left)
	d.left = left
	d.u.mu.Unlock()

	if changed {
		d.u.nudge()
	}
}

// Waits reports whether the job wants more slots than it has.
func (d *Demand) Waits() bool {
	d.u.mu.Lock()
	defer d.u.mu.Unlock()
	return d.opened && !d.over && d.unplaced() > 0
}

// unplaced returns the number of further workers that the job could use.
func (d *Demand) unplaced() int {
	return max(0, min(d.work(), d.job.Workers)-d.count(job.Granted, job.Staging, job.Running))
}

// waiting returns the number of the job's remaining workers or tasks that have no slot.
func (d *Demand) waiting() int {
	return max(0, d.work()-d.count(job.Granted, job.Staging, job.Running))
}

// mayNeedSlots reports false for a job that is over, and for a sweep in which no task waits.
func (d *Demand) mayNeedSlots() bool {
	isPlacedSweep := d.tasks > 0 && d.waiting() == 0 && !d.lacksOwnPilot()
	return !d.over && !isPlacedSweep
}

// work returns the number of workers, or tasks in a sweep, that have not ended. It is 0 for a job that is being stopped.
func (d *Demand) work() int {
	if d.stopping {
		return 0
	}
	if d.needsHost {
		return max(d.left, 1+d.count(job.Granted, job.Staging, job.Running))
	}
	if d.tasks > 0 {
		return max(0, d.left-d.finishing)
	}
	return d.job.Workers - d.count(job.Exited, job.Done)
}

// fitsAt reports whether a worker fits on one of the site's running pilots (now), and whether it may fit
// on the site's future pilots (later).
func (d *Demand) fitsAt(site string) (now, later bool) {
	d.u.mu.Lock()
	defer d.u.mu.Unlock()
	for id, p := range d.u.peers {
		if p.Site == site && d.excluded[id] == nil && d.fit(p) > 0 {
			now = true
			break
		}
	}
	return now, d.mayFit(site)
}

// mayFit reports whether the next pilots of a site may have room for a worker.
func (d *Demand) mayFit(site string) bool {
	if !d.mayUse(site) {
		return false
	}
	h := d.u.seen[site]
	mayDiffer := !h.idledOut || d.enlarges(site)
	return !d.outlasts(site) && (mayDiffer || slices.ContainsFunc(h.kinds, func(p wire.Peer) bool { return d.fit(p) > 0 }))
}

// outlasts reports whether a worker needs more time than any pilot of a site has.
func (d *Demand) outlasts(site string) bool {
	return !flood.HasTimeFor(&d.needs, d.u.seen[site].longest)
}

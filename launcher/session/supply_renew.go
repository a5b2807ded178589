package session

import (
	"cmp"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/flood"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// In a session that stays, pilots leave when they are idle or their wall time ends. A site brings
// them back only for work that they can do, and that the pilots which are up cannot.

const (
	renewAhead = 10 * time.Minute // before a pilot's wall time ends, the next one is asked for
	longWait   = 5 * time.Second  // of a job, after which slots that look free are not believed
	sweepTimes = 4                // tasks that a pilot should have time for, one after another
	maxKinds   = 64               // of pilots that are remembered of one site
)

// history is what is known of the pilots that a site has had.
type history struct {
	kinds   []wire.Peer   // with different offers or platforms
	rested  bool          // one has left for want of work: by then all kinds have shown up
	longest time.Duration // wall time that a pilot can have; 0: not known
}

type life struct{ end, renew time.Time }

// Stay makes the supply that of a session that stays. Its pilots should last for the given time at least.
func (u *Supply) Stay(walltime time.Duration) {
	u.walltime, u.seen, u.lives = walltime, make(map[string]history), make(map[wire.NodeID]life)
}

// remember notes a pilot that comes or goes. The lock is held.
func (u *Supply) remember(p wire.Peer, rested bool) {
	if u.seen == nil || p.Offer.Slots == 0 {
		return
	}
	h := u.seen[p.Site]
	p.Offer.Busy = 0
	alike := func(o wire.Peer) bool {
		return o.Platform == p.Platform && flood.Alike(o.Offer) == flood.Alike(p.Offer)
	}
	if len(h.kinds) < maxKinds && !slices.ContainsFunc(h.kinds, alike) {
		h.kinds = append(h.kinds, p)
	}
	h.rested = h.rested || rested
	u.seen[p.Site] = h
}

// Lasts notes the wall time of a pilot that has just joined, and the longest that its site allows.
// Zero means that it is not known.
func (u *Supply) Lasts(now time.Time, p wire.Peer, walltime, longest time.Duration) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.seen == nil {
		return
	}
	h := u.seen[p.Site]
	h.longest = longest
	u.seen[p.Site] = h
	if end := now.Round(0).Add(walltime); walltime > 0 {
		u.lives[p.ID] = life{end, end.Add(-min(renewAhead, walltime*2/3))}
	}
}

// Wants reports whether there is work for more pilots of a site, and how many of those that are up
// end too soon for that work.
func (u *Supply) Wants(now time.Time, site string) (wanted bool, ending int) {
	if u.walltime == 0 {
		return !u.Full(), 0
	}
	u.mu.Lock()
	defer u.mu.Unlock()
	if len(u.seen) == 0 {
		return true, 0 // the user waits for the first slot
	}
	part, lacking := 0.0, false
	for _, d := range u.demands {
		work, placed := d.work(), d.count(job.Granted, job.Staging, job.Running)
		want := min(work, d.job.Workers)
		if !d.opened || d.over || want <= 0 {
			continue
		}
		room, late := 0, 0
		safe := d.job.Walltime > 0 && placed >= work // all of it runs where it has the time
		for id, p := range u.peers {
			l, ends := u.lives[id]
			if safe || !ends || now.Before(l.renew) && now.Add(d.needs.Walltime).Before(l.end) {
				room += d.fit(p)
			} else if p.Site == site {
				late++
			}
		}
		part += float64(want) / float64(room)
		if placed >= want || d.content.IsZero() {
			d.content = now
		}
		if min(placed, room) < want && d.mayFit(site) {
			lacking, ending = true, max(ending, late)
			wanted = wanted || now.Sub(d.content) >= longWait
		}
	}
	return wanted || lacking && part > 1+1e-9, ending
}

// pilotTime is [Supply.Walltime] of a session that stays: short, for short jobs leave a queue sooner. A
// program of unknown length that outlasts one pilot gets the queue's own limit for the next.
func (u *Supply) pilotTime() time.Duration {
	longest := u.walltime
	for _, d := range u.demands {
		switch {
		case d.over:
		case d.job.Walltime == 0 && d.began && d.work() == cmp.Or(d.tasks, d.job.Workers):
			return 0
		case d.tasks > 0:
			longest = max(longest, sweepTimes*d.job.Walltime)
		default:
			longest = max(longest, d.job.Walltime)
		}
	}
	return longest
}

// Tasks says how many tasks of a sweep have not ended.
func (d *Demand) Tasks(left int) {
	d.u.mu.Lock()
	defer d.u.mu.Unlock()
	d.tasks, d.left = max(d.tasks, left), left
}

// Waits reports whether the job wants more slots than it has.
func (d *Demand) Waits() bool {
	d.u.mu.Lock()
	defer d.u.mu.Unlock()
	return d.opened && !d.over && d.count(job.Granted, job.Staging, job.Running) < min(d.work(), d.job.Workers)
}

// work is how many workers, or tasks, have not ended.
func (d *Demand) work() int {
	if d.tasks > 0 {
		return d.left
	}
	return d.job.Workers - d.count(job.Exited, job.Done)
}

// FitsAt reports whether a worker fits on a pilot of a site that is up, and whether it may on those to come.
func (d *Demand) FitsAt(site string) (now, later bool) {
	d.u.mu.Lock()
	defer d.u.mu.Unlock()
	for id, p := range d.u.peers {
		now = now || p.Site == site && d.shunned[id] == "" && d.fit(p) > 0
	}
	return now, d.mayFit(site)
}

// mayFit reports whether the next pilots of a site may have room for a worker.
func (d *Demand) mayFit(site string) bool {
	h := d.u.seen[site]
	return !d.outlasts(site) && (!h.rested || slices.ContainsFunc(h.kinds, func(p wire.Peer) bool { return d.fit(p) > 0 }))
}

// outlasts reports whether a worker needs more time than any pilot of a site has.
func (d *Demand) outlasts(site string) bool { return !flood.Lasts(&d.needs, d.u.seen[site].longest) }

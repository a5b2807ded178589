package receipt

import (
	"cmp"
	"maps"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// cores computes from a run's events for how long cores were allocated and used. The zero value is ready
// to use.
type cores struct {
	tally     record.Tally
	each      int // number of cores of each worker; 0 means the cores of one slot
	pilots    map[string]*pilotSpan
	workers   map[attemptID]*workerSpan
	ends      map[string]time.Time // when each site was cleaned up or failed
	jobs      map[string]float64   // core-seconds of a session's jobs, by site
	sandboxes []record.Sandboxed
	last      time.Time // time of the last event
}

type attemptID struct{ rank, attempt int }

type pilotSpan struct {
	site         string
	cores, slots int
	from, to     time.Time
}

type workerSpan struct {
	site, node string
	from, to   time.Time
}

func (c *cores) add(e record.Event) {
	if c.pilots == nil {
		c.pilots = make(map[string]*pilotSpan)
		c.workers = make(map[attemptID]*workerSpan)
		c.ends = make(map[string]time.Time)
		c.jobs = make(map[string]float64)
	}
	c.tally.Add(e)
	c.last = later(c.last, e.Time)

	switch d := e.Data.(type) {
	case record.RunStarted:
		c.each = d.Cores
	case record.Sandboxed:
		c.sandboxes = append(c.sandboxes, d)
	case record.JobCounted:
		for site, seconds := range d.Used {
			c.jobs[site] += seconds
		}
	case record.SiteChanged:
		switch d.State {
		case record.SiteClean, record.SiteUnclean, record.SiteFailed, record.SiteSkipped:
			c.ends[d.Site] = e.Time
		}
	case record.PilotChanged:
		p := c.pilots[d.Node]
		switch {
		case d.State == record.PilotUp && p == nil && d.Role == wire.RolePilot:
			c.pilots[d.Node] = &pilotSpan{site: d.Site, cores: cmp.Or(d.Cores, d.Slots), slots: max(1, d.Slots), from: e.Time}
		case d.State == record.PilotGone && p != nil && p.to.IsZero():
			p.to = e.Time
		}
	case record.WorkerChanged:
		id := attemptID{d.Rank, d.Attempt}
		w := c.workers[id]
		switch {
		case d.State == record.WorkerRunning && w == nil:
			c.workers[id] = &workerSpan{site: d.Site, node: d.Node, from: e.Time}
		case d.State.Ended() && w != nil && w.to.IsZero():
			w.to = e.Time
		}
	}
}

// seconds returns the core-seconds of each site. Pilots and workers that have not ended are counted up to
// now. If now is zero, they are counted up to the site's end, or else up to the last event.
func (c *cores) seconds(now time.Time) map[string]Usage {
	end := func(site string, to time.Time) time.Time {
		switch {
		case !to.IsZero():
			return to
		case !now.IsZero():
			return now
		case !c.ends[site].IsZero():
			return c.ends[site]
		}
		return c.last
	}

	used := make(map[string]Usage)
	add := func(site string, taken, busy float64) {
		u := used[site]
		u.Allocated = u.Allocated + max(0, taken)
		u.Used = u.Used + max(0, busy)
		used[site] = u
	}

	for _, p := range c.pilots {
		add(p.site, end(p.site, p.to).Sub(p.from).Seconds()*float64(p.cores), 0)
	}
	for site, seconds := range c.jobs {
		add(site, 0, seconds)
	}
	for _, w := range c.workers {
		cores := float64(max(1, c.each))
		if p := c.pilots[w.node]; p != nil && c.each == 0 {
			cores = float64(p.cores) / float64(p.slots)
		}
		add(w.site, 0, end(w.site, w.to).Sub(w.from).Seconds()*cores)
	}

	for _, site := range slices.Collect(maps.Keys(used)) {
		u := used[site]
		// Used time can exceed allocated time, because a worker's end may be reported just after its
		// pilot's.
		u.Allocated = max(u.Allocated, u.Used)
		u.Idle = u.Allocated - u.Used
		used[site] = u
	}
	return used
}

package receipt

import (
	"time"

	"github.com/zorilla-grid/zorilla/launcher/record"
)

// cores computes from a run's events for how long cores were allocated and used. The zero value is ready
// to use.
type cores struct {
	tally     record.Tally
	jobs      map[string]float64 // core-seconds of a session's jobs, by site
	sandboxes []record.Sandboxed
}

func (c *cores) add(e record.Event) {
	c.tally.Add(e)

	switch d := e.Data.(type) {
	case record.Sandboxed:
		c.sandboxes = append(c.sandboxes, d)
	case record.JobCounted:
		if c.jobs == nil {
			c.jobs = make(map[string]float64)
		}
		for site, seconds := range d.Used {
			c.jobs[site] += max(0, seconds)
		}
	}
}

// seconds returns the core-seconds of each site. Now is as for [record.Tally.CoresBySite].
func (c *cores) seconds(now time.Time) map[string]Usage {
	sites := make(map[string]Usage)
	for site, seconds := range c.tally.CoresBySite(now) {
		u := Usage{Allocated: seconds.Allocated}
		u.AddUsed(seconds.Used)
		sites[site] = u
	}
	for site, seconds := range c.jobs {
		u := sites[site]
		u.AddUsed(seconds)
		sites[site] = u
	}
	return sites
}

// AddUsed adds core-seconds in which workers ran.
func (u *Usage) AddUsed(seconds float64) {
	u.Used += seconds
	u.Allocated = max(u.Allocated, u.Used) // a worker's end may be reported just after its pilot's
	u.Idle = u.Allocated - u.Used
}

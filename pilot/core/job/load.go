package job

import (
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Remaining returns for how many workers the job has work, those that run included.
func (p *Primary) Remaining() int {
	if p.stopping != nil || p.end != nil {
		return 0
	}
	if p.sweep != nil {
		if !p.sweep.Stopped().IsZero() {
			return 0
		}
		s := p.sweep.Summary()
		return min(p.spec.Want, s.Waiting+s.Given)
	}
	n := 0
	for i := range p.ranks {
		if p.ranks[i].state < rankExited {
			n++
		}
	}
	return n
}

// Uses reports whether a node has work of the job, or results that are not home. Slots that
// are only held do not count.
func (p *Primary) Uses(id wire.NodeID) bool {
	if p.sweep != nil {
		return p.sweep.Busy(id)
	}
	m := p.pilots[id]
	return m != nil && len(m.live) > 0
}

// Spare gives a pilot no more tasks.
func (p *Primary) Spare(now time.Duration, id wire.NodeID) {
	if p.sweep != nil {
		p.sweep.Spare(id)
		p.changed(now)
	}
}

// Use is what a job has on one pilot.
type Use struct {
	Workers, Slots int
	Sweep          bool
	Tasks          int // that run or wait there
}

// Use returns what the job has here now.
func (c *Pilot) Use() (u Use) {
	for _, w := range c.workers {
		if len(w.slots) > 0 {
			u.Workers++
			u.Slots += len(w.slots)
		}
	}
	if c.queue != nil && !c.closing {
		u.Sweep, u.Tasks = true, c.queue.Len()
	}
	return u
}

// SetQuota notes a bound on the workers here, -1 for none, and reports whether it is a new one.
func (c *Pilot) SetQuota(workers int) bool {
	old := c.quota
	c.quota = workers + 1
	return c.quota != old
}

package job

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

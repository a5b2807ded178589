package job

// Use is the resource usage of a job on one pilot.
type Use struct {
	Workers, Slots int
	Sweep          bool
	Tasks          int // running and waiting tasks
}

// Use returns the job's current usage on this pilot.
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

// SetQuota records the limit on the job's workers on this pilot, where -1 means no limit. It reports
// whether the limit has changed.
func (c *Pilot) SetQuota(workers int) bool {
	old := c.quota
	c.quota = workers + 1
	return c.quota != old
}

package liveness

// Stats returns the counters.
func (d *Detector) Stats() Stats { return d.stats }

// Health returns the node's own health score. Zero is the best.
func (d *Detector) Health() int { return int(d.health) }

package sweep

import "github.com/zorilla-grid/zorilla/overlay/wire"

// A worker that has lost its rank finishes its task. That task is running, although its pilot has no slot for it. If it counted
// as waiting, other sites would keep pilots for it. See TestLastTasksOfSurplusWorkers.

// Unranked returns the number of a pilot's workers without a rank that may still run a task.
func (d *Dispatcher) Unranked(id wire.NodeID) int {
	if p := d.index[id]; p != nil {
		return p.finishing()
	}
	return 0
}

// SetUnranked sets that number.
func (d *Dispatcher) SetUnranked(id wire.NodeID, workers int) {
	if p := d.index[id]; p != nil {
		p.unranked = workers
	}
}

// finishing returns the number of the pilot's tasks that may be running on workers without a rank.
func (p *pilot) finishing() int { return min(p.unranked, max(0, p.load()-p.slots)) }

// Finishing returns the number of tasks that may be running on workers without a rank.
func (d *Dispatcher) Finishing() (n int) {
	for _, p := range d.active {
		n += p.finishing()
	}
	return n
}

// Stranded returns the number of tasks that wait on pilots without workers, and the sites of those pilots. The pilots are
// about to return them.
func (d *Dispatcher) Stranded() (n int, sites []string) {
	for _, p := range d.active {
		if waiting := p.load() - p.unranked; p.slots == 0 && waiting > 0 {
			n += waiting
			sites = append(sites, d.sites[p.id])
		}
	}
	return n, sites
}

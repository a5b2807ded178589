package sweep

import "github.com/zorilla-grid/zorilla/overlay/wire"

// The dispatcher does not know which of the assigned tasks have started, because pilots prefetch tasks and
// report only their ends. The methods in this file let the launcher ask the right pilots, and check their
// answers.

// Pilots returns the pilots that have workers or assigned tasks.
func (d *Dispatcher) Pilots() (list []wire.NodeID) {
	for _, p := range d.active {
		if p.slots > 0 || p.assigned > 0 {
			list = append(list, p.id)
		}
	}
	return list
}

// Assignment returns the pilot and the attempt of a task that is assigned and has not ended.
func (d *Dispatcher) Assignment(index uint32) (node wire.NodeID, attempt uint32, ok bool) {
	if int(index) >= len(d.tasks) || d.tasks[index].state != taskAssigned {
		return wire.NodeID{}, 0, false
	}
	t := &d.tasks[index]
	return d.pilots[t.pilot].id, t.attempt, true
}

// AwaitsResult is like [Dispatcher.Runs], but also returns true while the results of the attempt are being
// collected.
func (d *Dispatcher) AwaitsResult(node wire.NodeID, index, attempt uint32) bool {
	if int(index) >= len(d.tasks) {
		return false
	}
	t := &d.tasks[index]
	return (t.state == taskAssigned || t.state == taskCollecting) && t.attempt == attempt && d.pilots[t.pilot].id == node
}

package sweep

import "github.com/zorilla-grid/zorilla/overlay/wire"

// The dispatcher does not know which of the assigned tasks have started, because pilots prefetch tasks and
// report only their ends. The methods in this file let the launcher ask the right pilots, and check their
// answers.

// Pilots returns the pilots that have workers or assigned tasks.
func (s *state) Pilots() (list []wire.NodeID) {
	for _, p := range s.active {
		if p.slots > 0 || p.assigned > 0 {
			list = append(list, p.id)
		}
	}
	return list
}

// Assignment returns the pilot and the attempt of a task that is assigned and has not ended.
func (s *state) Assignment(index uint32) (node wire.NodeID, attempt uint32, ok bool) {
	if int(index) >= len(s.tasks) || s.tasks[index].state != taskAssigned {
		return wire.NodeID{}, 0, false
	}
	t := &s.tasks[index]
	return s.pilots[t.pilot].id, t.attempt, true
}

// AwaitsResult is like [Dispatcher.Runs], but also returns true while the results of the attempt are being
// collected.
func (s *state) AwaitsResult(node wire.NodeID, index, attempt uint32) bool {
	if int(index) >= len(s.tasks) {
		return false
	}
	t := &s.tasks[index]
	active := t.state == taskAssigned || t.state == taskCollecting
	return active && t.attempt == attempt && s.pilots[t.pilot].id == node
}

// Runs reports whether the given attempt of a task is the one that counts, is assigned to node, and has
// not ended.
func (s *state) Runs(node wire.NodeID, index, attempt uint32) bool {
	p := s.index[node]
	return p != nil && int(index) < len(s.tasks) && s.has(p, index) && s.tasks[index].attempt == attempt
}

// Busy reports whether a pilot has tasks or undelivered results.
func (s *state) Busy(id wire.NodeID) bool {
	p := s.index[id]
	if p == nil {
		return false
	}

	hasResults := len(p.gathers) > 0 || len(p.unrecorded) > 0 || p.holds
	return p.assigned > 0 || hasResults
}

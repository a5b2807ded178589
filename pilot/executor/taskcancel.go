package executor

import (
	"sync"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/process"
)

// cancelledExit answers a cancelled task that has not started.
var cancelledExit = wire.Exit{Reason: wire.ExitDrained, Why: wire.Reason{Code: wire.ReasonTaskCancelled}}

// cancelledTasks holds the tasks of a sweep that the user has cancelled, and stops their processes. It is safe for
// concurrent use.
type cancelledTasks struct {
	mu        sync.Mutex
	byIndex   []bool
	processes map[*process.Process]uint32 // the running processes of all tasks, with the index of each task
}

// add cancels tasks. Those that run get the usual grace period.
func (c *cancelledTasks) add(tasks []wire.Range) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, r := range tasks {
		end := int(r.First + r.Count)
		c.byIndex = append(c.byIndex, make([]bool, max(0, end-len(c.byIndex)))...)
		for i := range r.Count {
			c.byIndex[r.First+i] = true
		}
	}

	for p := range c.processes {
		c.stopIfCancelled(p)
	}
}

// has reports whether a task is cancelled.
func (c *cancelledTasks) has(index uint32) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.contains(index)
}

// contains is has for a caller that holds c.mu.
func (c *cancelledTasks) contains(index uint32) bool {
	return int(index) < len(c.byIndex) && c.byIndex[index]
}

// track stops the process of a task if that is cancelled, now or before [cancelledTasks.untrack].
func (c *cancelledTasks) track(p *process.Process, index uint32) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.processes == nil {
		c.processes = make(map[*process.Process]uint32)
	}
	c.processes[p] = index
	c.stopIfCancelled(p)
}

// untrack forgets a process that has exited.
func (c *cancelledTasks) untrack(p *process.Process) {
	c.mu.Lock()
	defer c.mu.Unlock()
	delete(c.processes, p)
}

// stopIfCancelled signals a process only once, so that a later cancellation does not disturb its cleanup. The caller
// holds c.mu.
func (c *cancelledTasks) stopIfCancelled(p *process.Process) {
	if c.contains(c.processes[p]) {
		p.Kill(wire.GracePeriod)
		delete(c.processes, p)
	}
}

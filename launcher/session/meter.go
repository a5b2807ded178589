package session

import (
	"cmp"
	"maps"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// A Meter adds up the core time of one job's workers. The zero value is ready.
// Its times are those of a clock that also runs while this machine is suspended.
type Meter struct {
	mu      sync.Mutex
	running map[wire.Key]span
	used    map[string]float64
}

type span struct {
	site  string
	cores float64
	from  time.Duration
}

// Worker records a state change of a worker that has the given number of cores. Zero cores means the cores
// of one slot.
func (m *Meter) Worker(now time.Duration, e core.WorkerChanged, cores int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.running == nil {
		m.running, m.used = make(map[wire.Key]span), make(map[string]float64)
	}
	if s, ok := m.running[e.Key]; ok {
		// After a sleep, the launcher learns late that a worker has ended. The worker's host knows when it did.
		took := cmp.Or(e.Result.Took, now-s.from)
		m.used[s.site] += s.cores * took.Seconds()
		delete(m.running, e.Key)
	}
	if o := e.Peer.Offer; e.Change == job.Running {
		m.running[e.Key] = span{e.Peer.Site, cmp.Or(float64(cores), float64(o.Cores)/float64(max(1, o.Slots)), 1), now}
	}
}

// Read returns the number of running workers, and the core-seconds that all workers have used so far, by
// site.
func (m *Meter) Read(now time.Duration) (workers int, used map[string]float64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	used = maps.Clone(m.used)
	for _, s := range m.running {
		used[s.site] += s.cores * (now - s.from).Seconds()
	}
	return len(m.running), used
}

package session

import (
	"cmp"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// A Meter adds up the core time of one job's workers. The zero value is ready.
//
// After a sleep, the launcher learns late that a worker has ended, and often not when it did. A Meter therefore uses
// Go's monotonic clock, which omits a suspension, and takes the work during one from the run times that hosts report.
type Meter struct {
	mu      sync.Mutex
	running map[wire.Key]span
	sites   map[string]*siteUsage
}

// A siteUsage has two lower bounds of the core-seconds that a job has used at a site.
type siteUsage struct {
	workers float64 // of the workers that have ended
	tasks   float64 // of the tasks that have ended
	cores   float64 // of the worker that has started last; 0 if none has
}

type span struct {
	site  string
	cores float64
	from  time.Time
}

func (m *Meter) site(name string) *siteUsage {
	if m.sites == nil {
		m.sites = make(map[string]*siteUsage)
	}
	if m.sites[name] == nil {
		m.sites[name] = new(siteUsage)
	}
	return m.sites[name]
}

// Worker records a state change of a worker that has the given number of cores. Zero cores means the cores
// of one slot.
func (m *Meter) Worker(now time.Time, e core.WorkerChanged, cores int) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.running == nil {
		m.running = make(map[wire.Key]span)
	}

	if s, ok := m.running[e.Key]; ok {
		took := cmp.Or(e.Result.Took, now.Sub(s.from))
		m.site(s.site).workers += s.cores * took.Seconds()
		delete(m.running, e.Key)
	}
	if o := e.Peer.Offer; e.Change == job.Running {
		s := span{e.Peer.Site, cmp.Or(float64(cores), float64(o.Cores)/float64(max(1, o.Slots)), 1), now}
		m.running[e.Key] = s
		m.site(s.site).cores = s.cores
	}
}

// Tasks records tasks that have ended at a site.
func (m *Meter) Tasks(site string, ended []wire.TaskEnd) {
	m.mu.Lock()
	defer m.mu.Unlock()

	usage := m.site(site)
	for i := range ended {
		usage.tasks += cmp.Or(usage.cores, 1) * ended[i].Took.Seconds()
	}
}

// Read returns the number of running workers, and the core-seconds that all workers have used so far, by
// site.
func (m *Meter) Read(now time.Time) (workers int, used map[string]float64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.sites == nil {
		return 0, nil
	}

	used = make(map[string]float64)
	for _, s := range m.running {
		used[s.site] += s.cores * now.Sub(s.from).Seconds()
	}
	for site, usage := range m.sites {
		used[site] = max(used[site]+usage.workers, usage.tasks)
	}
	return len(m.running), used
}

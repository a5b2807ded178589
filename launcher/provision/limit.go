package provision

import (
	"cmp"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/flood"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// MaxWorkers returns how many workers the site's pilots may run at a time, or 0 if no limit is known. The
// limit also applies if pilots offer more cores than were requested.
func (s *Site) MaxWorkers() int { return int(s.maxWorkers.Load()) }

// UpdateLimit recomputes [Site.MaxWorkers] for the current workload, and passes it to the launcher's
// node. The limit follows from the sites file, or else from the cores of the hosts or nodes.
func (s *Site) UpdateLimit() {
	needs := &wire.Requirements{Cores: uint32(s.deps.Demand.Workload().Cores)}
	fit := func(slots, cores int) int {
		take, _ := flood.PerWorker(&wire.Offer{Slots: uint32(slots), Cores: uint32(cores)}, needs)
		return max(1, slots/max(1, take))
	}
	var workers int
	slots := cmp.Or(s.request.Slots, s.request.Cores)
	known := slots > 0
	if known {
		workers = s.request.Count() * fit(slots, s.request.Cores)
	} else {
		workers, known = s.driver.capacity(func(cores int) int { return fit(cores, cores) })
	}
	if known {
		s.maxWorkers.Store(int64(workers))
		s.deps.Node.Do(func(_ time.Duration, n *core.Node) { n.Allot(s.Name(), workers) })
	}
}

package provision

import (
	"cmp"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/flood"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// bound returns how many workers the site's pilots may run at a time. It goes by the sites
// file, else by the cores of the hosts or of the queue's largest node.
func (r *Site) bound() (workers int, known bool) {
	s := &r.request
	needs := &wire.Requirements{Cores: uint32(r.deps.Demand.Workload().Cores)} // not asked with the site's lock held
	fit := func(slots, cores int) int {
		take, _ := flood.PerWorker(&wire.Offer{Slots: uint32(slots), Cores: uint32(cores)}, needs)
		return max(1, slots/max(1, take))
	}
	if slots := cmp.Or(s.Slots, s.Cores); slots > 0 {
		return s.Count() * fit(slots, s.Cores), true
	}
	return r.driver.room(func(cores int) int { return fit(cores, cores) })
}

// allot adds the host's cores to the site's bound, before a pilot starts there.
func (h *siteHost) allot() {
	h.r.mu.Lock()
	if h.seen = h.Cores; h.seen == 0 {
		h.seen = -1
	}
	h.r.mu.Unlock()
	h.r.TellBound()
}

// TellBound tells the job's primary how many workers the site was asked for.
func (r *Site) TellBound() {
	if workers, known := r.bound(); known {
		r.most.Store(int64(workers))
		r.deps.Node.Do(func(_ time.Duration, n *core.Node) { n.Allot(r.site.Name, workers) })
	}
}

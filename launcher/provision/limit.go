package provision

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/launcher/provision/budget"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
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
	if s.request.HubOnly {
		return
	}

	needs := &wire.Requirements{Cores: uint32(s.deps.Demand.Workload().MinCores)}
	fit := func(slots, cores int) int {
		take, _ := flood.PerWorker(&wire.Offer{Slots: uint32(slots), Cores: uint32(cores)}, needs)
		return max(1, slots/max(1, take))
	}

	var workers int
	r := s.allowed()
	slots := cmp.Or(r.Slots, r.Cores)
	known := slots > 0
	if known {
		workers = r.Count() * fit(slots, r.Cores)
	} else {
		workers, known = s.driver.capacity(func(cores int) int { return fit(cores, cores) })
	}

	// A sweep that has enlarged the session has the limit of a run of its own.
	for _, g := range s.sweepGroups() {
		r := sizePilots(s.config, sizing{Needs: g.needs})
		most := g.needs.Workers
		if slots := cmp.Or(r.Slots, r.Cores); slots > 0 {
			most = r.Count() * fit(slots, r.Cores)
		}
		workers = max(workers, most)
	}

	if known {
		s.maxWorkers.Store(int64(workers))
		s.deps.Node.Do(func(_ mono.Instant, n *core.Node) { n.Allot(s.Name(), workers) })
	}
}

// allowed returns the largest request that the site has had. Its pilots may still be running.
func (s *Site) allowed() *sites.PilotRequest { return cmp.Or(s.enlarged.Load(), &s.request) }

// Shortfall returns how many of the given workers would not fit in the site's queues even if those were empty. All are
// missing until the scheduler has been asked. It returns 0 for a site without queues, or if their size is unknown.
func (s *Site) Shortfall(workers, coresEach int) int {
	limits := s.queues.Load()
	sharesCores := s.config.Cores > 0 && s.config.Slots > s.config.Cores
	switch {
	case s.traits.Scheduler == "":
		return 0
	case limits == nil:
		return workers
	case limits.cores == 0 || sharesCores:
		return 0
	}
	return max(0, workers-limits.cores/max(1, coresEach))
}

// sized returns the request for the site's next pilots. The caller must not change it.
func (s *Site) sized() *sites.PilotRequest { return cmp.Or(s.fitted.Load(), &s.request) }

// Asked returns the number of pilots that the site's scheduler is asked for, and how many workers of a job fit on each.
// Both are 0 without a scheduler. It also reports whether a default limit or the session's size limits the pilots.
func (s *Site) Asked(job sites.Needs) (pilots, workersEach int, limited bool) {
	r := s.sized()
	switch {
	case !r.Scheduled || r.HubOnly:
		return 0, 0, false
	case s.cfg.Idle > 0: // the pilots of a session are not sized for this job
		return r.Count(), shareOf(r, sizing{Needs: job}).workers(), r.RoomForMore
	}
	return r.Count(), r.WorkersEach, r.UsefulPilots > 0
}

// InstanceScratch returns the bytes of scratch space on each instance of a paid site.
func (s *Site) InstanceScratch() int64 { return s.deps.Cloud.Scratch(s.config) }

// InstanceLimits returns the limits of the instance on which a node runs. It reports false if the node's host is not
// rented. It does not block.
func (s *Site) InstanceLimits(p wire.Peer) (budget.Limits, bool) {
	if d, ok := s.driver.(*cloudDriver); ok {
		return d.renter.Limits(p.Name)
	}
	return budget.Limits{}, false
}

// Tick notifies the user of each site at which [MaxElasticCores] slows a sweep down. One goroutine calls it
// about once a second.
func (p *Provisioner) Tick(now time.Time) {
	load := p.deps.Demand.Workload()
	for _, s := range p.Sites() {
		r := s.sized()
		sweeps := s.sweepGroups()
		if s.cfg.Grows && len(sweeps) == 0 {
			s.limitNotice = limitNotice{} // the user of the next sweep has not seen it
		}

		tasksWait := load.Unplaced > 0 || slices.ContainsFunc(sweeps, func(g sweepGroup) bool { return g.unplaced > 0 })
		if s.limitNotice.due(now, tasksWait && atDefaultLimit(r, s.status.get())) {
			besideCloud := !s.Paid() && slices.ContainsFunc(p.Sites(), (*Site).Paid)
			s.status.note(defaultLimitText(cmp.Or(s.advised.Load(), r), besideCloud))
		}
	}
}

// atDefaultLimit reports whether a site has all the pilots that [MaxElasticCores] allows, and could provide more.
func atDefaultLimit(r *sites.PilotRequest, status record.SiteChanged) bool {
	hasAll := status.Up >= r.Count() || (r.MaxWorkers > 0 && status.Slots >= MaxElasticCores)
	return r.UsefulPilots > 0 && hasAll
}

// maxAdvisedPilots is the number of pilots above which a hint suggests larger ones. A hub tracks at most
// [wire.MaxGrowJobs] jobs.
const maxAdvisedPilots = wire.MaxGrowJobs / 2

func defaultLimitText(r *sites.PilotRequest, besideCloud bool) string {
	flags := sites.SetFlag(r.Site.Name, "pilots", strconv.Itoa(r.UsefulPilots))
	limit := fmt.Sprint(MaxElasticCores, " cores")
	if r.WholeNodes {
		limit = fmt.Sprint(maxWholeNodes, " nodes")
	} else if r.WorkersEach > 1 && r.Site.Cores == 0 { // Zorilla chooses the cores only together with the number
		flags += " " + sites.SetFlag(r.Site.Name, "cores", strconv.Itoa(r.Cores))
	}

	text := fmt.Sprintf("tasks are waiting, because a sweep uses at most %s of a site by default", limit)
	if besideCloud {
		text += "; no instances are rented to make up for this limit"
	}
	return hint.Add(text, "to use more, add "+flags)
}

// limitNoticeAfter is how long tasks wait before the default limit is worth a notice.
const limitNoticeAfter = 10 * time.Second

// A limitNotice decides when to notify the user of a limit.
type limitNotice struct {
	since time.Time // when the limit began to delay tasks; zero while it does not
	given bool
}

// due reports true once, when the limit has delayed tasks for limitNoticeAfter without a pause.
func (n *limitNotice) due(now time.Time, delays bool) bool {
	if !delays || n.given {
		n.since = time.Time{}
		return false
	}
	n.since = cmp.Or(n.since, now)
	n.given = now.Sub(n.since) >= limitNoticeAfter
	return n.given
}

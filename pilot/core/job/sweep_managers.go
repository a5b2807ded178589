package job

import (
	"cmp"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// PartitionsStale reports whether each site's share of the remaining tasks should be recomputed soon; see
// [sweep.Shares.Stale].
func (s *Sweep) PartitionsStale() bool { return s.tasks.Shares.Stale() }

// SiteSilent calls [sweep.Shares.SiteSilent].
func (s *Sweep) SiteSilent(now mono.Instant, index int) { s.tasks.Shares.SiteSilent(now, index) }

// SiteAwaitsHub calls [sweep.Shares.SiteAwaitsHub].
func (s *Sweep) SiteAwaitsHub(now mono.Instant, index int) { s.tasks.Shares.SiteAwaitsHub(now, index) }

// CheckPilots calls [sweep.Shares.CheckPilots].
func (s *Sweep) CheckPilots(now mono.Instant, silent func() []wire.NodeID) {
	s.tasks.Shares.CheckPilots(now, silent)
}

// WithholdAt calls [sweep.Shares.WithholdAt].
func (s *Sweep) WithholdAt(now mono.Instant, site string, tasks []wire.Range) {
	s.tasks.Shares.WithholdAt(now, site, tasks)
}

// Place calls [sweep.Shares.Place].
func (s *Sweep) Place(now mono.Instant, share []wire.Range) { s.tasks.Shares.Place(now, share) }

// SetReconnecting calls [sweep.Takeover.SetReconnecting].
func (s *Sweep) SetReconnecting(some bool) { s.tasks.Takeover.SetReconnecting(some) }

// Heard calls [sweep.Takeover.Heard].
func (s *Sweep) Heard(site string, at mono.Instant) { s.tasks.Takeover.Heard(site, at) }

// maxAssignedRanges keeps an appointment within one frame.
const maxAssignedRanges = 2000

// Assigned returns the value of [wire.Appointment.Assigned] for a partition.
func (s *Sweep) Assigned(partition []wire.Range) wire.TaskSet {
	assigned := s.tasks.Shares.Assigned(partition)
	return wire.TaskSetOf(assigned[:min(len(assigned), maxAssignedRanges)])
}

// Appointments divides the unfinished tasks and the workers among sites, which must have the same order in
// every call. near lists the sites whose pilots stop when the launcher does. The caller signs
// the mandates.
func (s *Sweep) Appointments(sites []ManagedSite, near []string) []wire.Appointment {
	spec := s.p.spec
	var names []string
	sites = slices.Clone(sites)
	for i, site := range sites {
		names = append(names, site.Name)
		if site.Dropped { // like a site that cannot be reached, it keeps only the tasks that it has
			sites[i].Reached = false
			sites[i].Idle = false
			sites[i].Queue = false
			sites[i].Submits = false
		}
	}

	workers := make([]int, len(sites))
	spare := spec.Want
	for _, m := range s.p.Pilots.sorted {
		if s.tasks.Spared(m.id) {
			continue // its host is being released, and runs no further tasks
		}
		if i := slices.Index(names, m.site); i >= 0 {
			workers[i] += len(m.live)
		}
		if !slices.Contains(near, m.site) {
			spare -= len(m.live)
		}
	}

	weights := weigh(sites, workers)
	hasWeight := slices.ContainsFunc(weights, func(w int) bool { return w > 0 })
	if !hasWeight && s.p.ranks.live == 0 {
		weights = weighWithoutWorkers(sites)
	}
	working := slices.Clone(workers)
	for i, more := range sweep.Divide(spare, weights) {
		workers[i] += more
		if workers[i] == 0 {
			weights[i] = 0
		}
	}

	if s.tasks.Unanswered() > spec.Want && yieldPaid(sites, workers) {
		for i, site := range sites {
			if site.Reached {
				weights[i] = workers[i]
			}
		}
	}

	var list []wire.Appointment
	for i, partition := range s.tasks.Shares.Partitions(names, weights, near) {
		size := max(1, workers[i])
		a := newAppointment(spec, s.p.view.Self, sites[i], size, []wire.SiteLimit{sites[i].limit(size)})

		// A site without a weight can have withheld tasks, which a new pilot must be able to run. See TestTaskStartsOnNewPilot.
		mayStartWork := weights[i] > 0 || (sites[i].Idle && len(partition) > 0)
		a.Queue = sites[i].Queue || (working[i] == 0 && mayStartWork)
		a.Dropped = sites[i].Dropped
		a.Tasks = uint32(spec.Sweep.Tasks)
		a.Partition = wire.TaskSetOf(partition)
		a.Assigned = s.Assigned(partition)
		a.Inputs = spec.Sweep.Inputs
		a.Retries = uint32(spec.Sweep.Retries)
		a.MaxFails = uint32(s.tasks.Shares.FailsLeft())
		list = append(list, a)
	}
	return list
}

// yieldPaid moves half of the workers of paid sites, rounded up, to the sites with a queue that would otherwise have none.
// It reports whether it has moved any. Nobody knows whether those pilots will start, so neither side gets all.
func yieldPaid(sites []ManagedSite, workers []int) bool {
	waiting := make([]int, len(sites))
	for i, s := range sites {
		if s.Reached && s.Queue && workers[i] == 0 {
			waiting[i] = 1
		}
	}
	if !slices.Contains(waiting, 1) {
		return false
	}

	moved := 0
	for i, s := range sites {
		if s.Reached && s.Paid {
			moved += (workers[i] + 1) / 2
			workers[i] /= 2
		}
	}
	for i, more := range sweep.Divide(moved, waiting) {
		workers[i] += more
	}
	return moved > 0
}

// weigh returns the weight of each site for dividing the tasks, which is its number of workers. A site
// whose pilots are all queued or busy gets the average weight.
func weigh(sites []ManagedSite, workers []int) []int {
	sum := 0
	working := 0
	for i, n := range workers {
		if sites[i].Reached && n > 0 {
			sum += n
			working++
		}
	}

	weights := make([]int, len(sites))
	for i, s := range sites {
		if s.Reached && (workers[i] > 0 || s.MayGetWorkers()) {
			weights[i] = cmp.Or(workers[i], sum/max(1, working), 1)
		}
	}
	return weights
}

// weighWithoutWorkers replaces [weigh] while the sweep has no worker and no site with a queue. The pilots may be new, or
// about to be replaced, and would get no tasks if the launcher left now. See TestNewPilotContinuesSweep.
func weighWithoutWorkers(sites []ManagedSite) []int {
	weights := make([]int, len(sites))
	for i, s := range sites {
		hasOnlyRentedHub := s.Paid && !s.Idle // its tasks would keep its instance running
		if s.Reached && !hasOnlyRentedHub {
			weights[i] = 1
		}
	}
	return weights
}

// Rejoin takes over a node that has worked for the sweep's previous primary. At most room() of its workers
// continue.
func (s *Sweep) Rejoin(now mono.Instant, from wire.NodeID, site string, r *wire.Rejoin, room func() int, fx *Effects) {
	p := s.p
	if p.Beat() == 0 {
		return
	}
	m := p.Pilots.add(now, from)
	if m == nil {
		return
	}

	s.meet(now, from, site, r.Lifetime)
	term, isNew := s.tasks.Takeover.Rejoin(now, from, r)
	if term == 0 {
		return
	}

	if isNew {
		m.gone = true // the node has dropped its old ranks and needs no Stop
		s.dismiss(now, m, wire.Reason{Code: wire.ReasonRankChanged}, fx)
		m.gone = false
		m.stops = nil
		m.adopted = nil
		m.site = site
		m.involved = true
		m.claim = max(m.claim, r.Claim, 1)

		fitting := func() int { return min(int(r.Workers), room(), len(p.ranks.open)) }
		if !m.isGuest() && !p.IsManager() {
			s.dismissSilent(now, site, func() bool { return fitting() < int(r.Workers) }, fx)
		}

		workers := fitting()
		if p.spec.OnlyCollects {
			workers = 0 // the workers would continue with the tasks that their pilot has queued
		}
		if m.isGuest() {
			workers = min(workers, p.guestRoom(now, m))
			p.Pilots.guestOf(m).countStarts(now, workers)
		}
		if _, unfit := p.Pilots.unfitSites[site]; !m.excluded && !(unfit && m.isGuest()) {
			s.adopt(m, r.Claim, workers, fx)
		}
		if s.steered {
			s.tasks.SetUnranked(from, int(r.Unranked+r.Workers)-len(m.adopted))
		}
	}

	afterTask := s.steered && p.state.active() && !p.spec.OnlyCollects
	fx.send(from, &wire.Rejoined{Job: p.spec.ID, Life: r.Life, Term: term, Workers: m.adopted, AfterTask: afterTask})
	if p.awaitsStop() {
		s.stopUnranked(m, fx)
	}
	s.workersChanged(now, m, fx)
	p.replan(now)
}

// dismissSilent takes the ranks from pilots that a silent manager may have replaced, for as long as needsRanks returns
// true. It begins with those of the given site. Without this, the workers that a launcher remembers from before its
// sleep would displace the running ones. See TestWakeKeepsTaskOfNewPilot.
func (s *Sweep) dismissSilent(now mono.Instant, site string, needsRanks func() bool, fx *Effects) {
	view := s.p.view
	for _, sameSite := range []bool{true, false} {
		if !needsRanks() {
			return
		}
		for _, m := range s.p.Pilots.sorted {
			isSilent := (m.site == site) == sameSite && view.Silent(m.site) && !view.Linked(m.id)
			if isSilent && needsRanks() {
				s.dismiss(now, m, wire.Reason{Code: wire.ReasonRankChanged}, fx)
			}
		}
	}
}

// adopt gives ranks to n workers that are already running on a pilot.
func (s *Sweep) adopt(m *member, claim uint64, n int, fx *Effects) {
	ranks := s.p.ranks
	for _, i := range ranks.assign(n, m, claim) {
		ranks.all[i].confirmed = true
		m.adopted = append(m.adopted, ranks.newest(i))
		s.p.ranks.update(fx, i, Granted, wire.Reason{})
	}
}

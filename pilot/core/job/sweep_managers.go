package job

import (
	"cmp"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// Terms define what the managers of a site may do. A manager is a node that continues its site's share of
// a sweep's tasks while the launcher is offline. A site with the zero Terms gets no managers.
type Terms struct {
	Lease  time.Duration // how long the managers continue without the launcher
	Queue  bool          // the site's pilots come from a batch queue
	Pilots int           // how many pilots the site's hub may submit while the launcher is offline
	Shared bool          // the site's pilots could run the sweep, but may be busy with other jobs of the session
}

// MayGetWorkers reports whether a site without workers of the sweep may get some while the launcher is away.
func (t Terms) MayGetWorkers() bool { return t.Queue || t.Shared }

// A ManagedSite is a site with managers, which are nodes that continue a sweep while the launcher is
// offline.
type ManagedSite struct {
	Name string
	Terms
	Reached bool // one of the site's managers is connected, so it can be sent a new share of the tasks
}

// Beat returns the heartbeat interval of a sweep that can continue without its launcher, and 0 for other
// sweeps.
func (s *Sweep) Beat() time.Duration { return s.p.spec.Beat }

// IsManager reports whether this node manages the sweep in place of its launcher. Such a node never ends
// the job.
func (s *Sweep) IsManager() bool { return s.p.spec.Sweep.Manager }

// InRollCall reports whether this node has taken over the sweep and still waits for pilots to report their
// existing tasks and results.
func (s *Sweep) InRollCall() bool { return s.tasks.Takeover.InRollCall() }

// PartitionsStale reports whether so many tasks were assigned that each site's share of the remaining
// tasks should be recomputed soon.
func (s *Sweep) PartitionsStale() bool { return s.tasks.Shares.Stale() }

// RunsOn reports whether a worker runs on a pilot, which therefore has the job's files and packages.
func (s *Sweep) RunsOn(pilot wire.NodeID) bool {
	m := s.p.pilots.byID[pilot]
	return m != nil && slices.ContainsFunc(m.live, func(i uint32) bool { return s.p.ranks.all[i].state == rankRunning })
}

// Appointments divides the unfinished tasks and the workers among sites, which must have the same order in
// every call. near lists the sites whose pilots stop when the launcher does. The caller completes and
// signs the Mandate in each appointment.
func (s *Sweep) Appointments(sites []ManagedSite, near []string) []wire.Appointment {
	spec := &s.p.spec
	var names []string
	for _, site := range sites {
		names = append(names, site.Name)
	}
	workers := make([]int, len(sites))
	spare := spec.Want
	for _, m := range s.p.pilots.sorted {
		if i := slices.Index(names, m.site); i >= 0 {
			workers[i] += len(m.live)
		}
		if !slices.Contains(near, m.site) {
			spare -= len(m.live)
		}
	}
	weights := weigh(sites, workers)
	working := slices.Clone(workers)
	for i, more := range sweep.Divide(spare, weights) {
		workers[i] += more
		if workers[i] == 0 {
			weights[i] = 0
		}
	}
	sum := spec.Program.Sum()
	var list []wire.Appointment
	for i, partition := range s.tasks.Shares.Partitions(names, weights, near) {
		list = append(list, wire.Appointment{
			Mandate: wire.Mandate{
				Job:     spec.ID,
				Program: sum,
				Size:    uint32(max(1, workers[i])),
				By:      s.p.view.Self,
				Site:    sites[i].Name,
				Pilots:  uint32(sites[i].Pilots),
			},
			Program:     spec.Program,
			Needs:       spec.Needs,
			Lease:       spec.Lease,
			WorkerLease: sites[i].Lease,
			Beat:        spec.Beat,
			Queue:       sites[i].Queue || working[i] == 0 && weights[i] > 0,
			Tasks:       uint32(spec.Sweep.Tasks),
			Partition:   wire.TaskSetOf(partition),
			Inputs:      spec.Sweep.Inputs,
			Retries:     uint32(spec.Sweep.Retries),
			MaxFails:    uint32(s.tasks.Shares.FailsLeft()),
		})
	}
	return list
}

// weigh returns the weight of each site for dividing the tasks, which is its number of workers. A site
// whose pilots are all queued or busy gets the average weight.
func weigh(sites []ManagedSite, workers []int) []int {
	sum, working := 0, 0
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

// ManagerSpec returns the specification of the job that a node manages when it stands in for the launcher
// under appointment a.
func ManagerSpec(a *wire.Appointment) Spec {
	program := a.Program
	program.Holders = []wire.NodeID{a.Mandate.Node}
	return Spec{
		ID:      a.Mandate.Job,
		Want:    int(a.Mandate.Size),
		Needs:   a.Needs,
		Program: program,
		Mandate: &a.Mandate,
		Lease:   a.Lease,
		Alone:   a.WorkerLease,
		Beat:    a.Beat,
		Sweep: &sweep.Spec{
			Tasks:    int(a.Tasks),
			Run:      a.Partition.Ranges(),
			Inputs:   a.Inputs,
			Retries:  int(a.Retries),
			MaxFails: int(a.MaxFails),
			Manager:  true,
			Partners: a.Partners,
		},
	}
}

// Rejoin takes over a node that has worked for the sweep's previous managing node. At most room() of its
// workers continue.
func (s *Sweep) Rejoin(now time.Duration, from wire.NodeID, site string, r *wire.Rejoin, room func() int, fx *Effects) {
	p := s.p
	if s.Beat() == 0 {
		return
	}
	m := p.pilots.add(now, from)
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
		workers := min(int(r.Workers), room(), len(p.ranks.open))
		if m.isGuest() {
			workers = min(workers, p.guestRoom(now, m))
			p.pilots.guestOf(m).countStarts(now, workers)
		}
		if _, unfit := p.pilots.unfitSites[site]; !m.shunned && !(unfit && m.isGuest()) {
			s.adopt(m, r.Claim, workers, fx)
		}
	}
	fx.send(from, &wire.Rejoined{Job: p.spec.ID, Life: r.Life, Term: term, Workers: m.adopted})
	s.workersChanged(now, m, fx)
	p.replan(now)
}

// adopt gives ranks to n workers that are already running on a pilot.
func (s *Sweep) adopt(m *member, claim uint64, n int, fx *Effects) {
	ranks := &s.p.ranks
	for _, i := range ranks.assign(n, m, claim) {
		ranks.all[i].confirmed = true
		m.adopted = append(m.adopted, ranks.newest(i))
		s.p.update(fx, i, Granted, wire.Reason{})
	}
}

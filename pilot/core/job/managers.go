package job

import (
	"cmp"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// Terms say what the managers of a site may do. The zero Terms mean that the site gets none.
type Terms struct {
	Lease  time.Duration // how long they go on without the launcher
	Queue  bool          // the site's pilots come from a queueing system
	Pilots int           // that its hub may submit meanwhile
	Shared bool          // its pilots could run the sweep, and may be busy with other jobs of the session
}

// Later reports whether a site that has no worker of the sweep may get some without the launcher.
func (t Terms) Later() bool { return t.Queue || t.Shared }

// A Site is one that has managers.
type Site struct {
	Name string
	Terms
	Reached bool // one of them can get a new share now
}

// Beat returns the longest time between two adverts of a sweep that has managers, else 0.
func (p *Primary) Beat() time.Duration { return p.spec.Beat }

// IsManager reports whether this primary stands in for a launcher. Then it never ends the job.
func (p *Primary) IsManager() bool { return p.sweep != nil && p.spec.Sweep.Manager }

// Calling reports whether nodes are telling this primary what they did under another one.
func (p *Primary) Calling() bool { return p.sweep != nil && p.sweep.Calling() }

// PartitionsStale reports whether the sites should get new shares soon.
func (p *Primary) PartitionsStale() bool { return p.sweep.Stale() }

// Appointments divides the open tasks and the workers of a sweep among sites, which keep their order
// from call to call. Pilots of the near sites stop with the launcher. The caller completes the mandates.
func (p *Primary) Appointments(sites []Site, near []string) []wire.Appointment {
	var names []string
	for _, s := range sites {
		names = append(names, s.Name)
	}
	workers, spare := make([]int, len(sites)), p.spec.Want
	for _, m := range p.list {
		if i := slices.Index(names, m.site); i >= 0 {
			workers[i] += len(m.live)
		}
		if !slices.Contains(near, m.site) {
			spare -= len(m.live)
		}
	}
	weights, working := weigh(sites, workers), slices.Clone(workers)
	for i, more := range sweep.Divide(spare, weights) {
		if workers[i] += more; workers[i] == 0 {
			weights[i] = 0
		}
	}
	s, sum := &p.spec, p.spec.Program.Sum()
	var list []wire.Appointment
	for i, share := range p.sweep.Partitions(names, weights, near) {
		stock := sites[i].Queue || working[i] == 0 && weights[i] > 0
		list = append(list, wire.Appointment{
			Mandate: wire.Mandate{Job: s.ID, Program: sum, Size: uint32(max(1, workers[i])), By: p.self, Site: sites[i].Name, Pilots: uint32(sites[i].Pilots)},
			Program: s.Program, Needs: s.Needs, Lease: s.Lease, Alone: sites[i].Lease, Beat: s.Beat, Queue: stock,
			Tasks: uint32(s.Sweep.Tasks), Partition: wire.TaskSetOf(share), Inputs: s.Sweep.Inputs, Retries: uint32(s.Sweep.Retries), MaxFails: uint32(p.sweep.FailsLeft()),
		})
	}
	return list
}

// weigh weighs sites by their workers. One whose pilots all wait in the queue, or are busy, counts as an average one.
func weigh(sites []Site, workers []int) []int {
	sum, working := 0, 0
	for i, n := range workers {
		if sites[i].Reached && n > 0 {
			sum, working = sum+n, working+1
		}
	}
	weights := make([]int, len(sites))
	for i, s := range sites {
		if s.Reached && (workers[i] > 0 || s.Later()) {
			weights[i] = cmp.Or(workers[i], sum/max(1, working), 1)
		}
	}
	return weights
}

// ManagerSpec returns the job that an appointed node manages.
func ManagerSpec(a *wire.Appointment) Spec {
	program := a.Program
	program.Holders = []wire.NodeID{a.Mandate.Node}
	return Spec{ID: a.Mandate.Job, Want: int(a.Mandate.Size), Needs: a.Needs, Program: program, Mandate: &a.Mandate, Lease: a.Lease, Alone: a.Alone, Beat: a.Beat,
		Sweep: &sweep.Spec{Tasks: int(a.Tasks), Run: a.Partition.Ranges(), Inputs: a.Inputs, Retries: int(a.Retries), MaxFails: int(a.MaxFails), Manager: true}}
}

// Rejoin takes over a node that has worked for another primary, with no more than room of its workers.
func (p *Primary) Rejoin(now time.Duration, from wire.NodeID, site string, r *wire.Rejoin, room func() int, fx *Effects) {
	if p.spec.Beat == 0 {
		return
	}
	m := p.member(now, from)
	if m == nil {
		return
	}
	p.sweep.Locate(from, site)
	term, news := p.sweep.Rejoin(now, from, p.hostOf(from), r)
	if term == 0 {
		return
	}
	if news {
		m.gone = true // the node has dropped its old ranks, and needs no Stop
		p.dismiss(now, m, wire.Reason{Code: wire.ReasonRankChanged}, fx)
		m.gone, m.stops, m.adopted = false, nil, nil
		m.site, m.involved, m.claim = site, true, max(m.claim, r.Claim, 1)
		if !m.shunned {
			p.adoptWorkers(m, r.Claim, min(int(r.Workers), room(), len(p.open)), fx)
		}
	}
	fx.send(from, &wire.Rejoined{Job: p.spec.ID, Life: r.Life, Term: term, Workers: m.adopted})
	p.offerWorkers(now, m, fx)
	p.changed(now)
}

// adoptWorkers gives ranks to workers that run already.
func (p *Primary) adoptWorkers(m *member, claim uint64, n int, fx *Effects) {
	for _, i := range p.open[:n] {
		r := &p.ranks[i]
		r.attempt++
		r.state, r.confirmed, r.node, r.site, r.claim, r.result = rankGranted, true, m.id, m.site, claim, nil
		m.live = insert(m.live, i)
		m.adopted = append(m.adopted, wire.Attempt{Rank: i, Attempt: r.attempt})
		p.live++
		p.update(fx, i, Granted, wire.Reason{})
	}
	p.open = slices.Delete(p.open, 0, n)
}

// awaitsResults reports whether hubs may have results for a sweep, though it has no pilots: they are on
// their way, or the launcher has only just woken.
func (p *Primary) awaitsResults(now time.Duration) bool {
	return p.spec.Beat > 0 && (p.sweep.Gathering() || p.woke != 0 && now < p.woke+3*p.spec.Beat)
}

// Works reports whether a worker runs on a pilot, which then has the job's files and packages.
func (p *Primary) Works(pilot wire.NodeID) bool {
	m := p.pilots[pilot]
	return m != nil && slices.ContainsFunc(m.live, func(i uint32) bool { return p.ranks[i].state == rankRunning })
}

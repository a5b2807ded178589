package job

import (
	"cmp"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// The user can take workers from a running sweep. Such a worker loses its rank at once, so that neither this primary nor a
// later one gives it further tasks. It exits after its current task, whose result counts like any other.

// Limit sets the number of workers that the sweep may have.
func (s *Sweep) Limit(now mono.Instant, workers int, fx *Effects) {
	p := s.p
	if !p.state.active() {
		return
	}
	s.steered = true
	p.spec.Want = workers

	// Pilots with few workers go first, because a batch job ends only when it has none.
	pilots := slices.Clone(p.Pilots.sorted)
	slices.SortStableFunc(pilots, func(a, b *member) int { return cmp.Compare(len(a.live), len(b.live)) })
	for _, m := range pilots {
		s.retire(now, m, p.ranks.live-workers, fx)
	}
	p.ranks.resize(workers)
	p.replan(now)
}

// RetireAt makes all workers at a site exit after their current tasks.
func (s *Sweep) RetireAt(now mono.Instant, site string, fx *Effects) {
	p := s.p
	if !p.state.active() {
		return
	}
	s.steered = true
	for _, m := range p.Pilots.sorted {
		if m.site == site {
			s.retire(now, m, len(m.live), fx)
		}
	}
	p.replan(now)
}

// retire makes up to n workers of a pilot exit after their current tasks, and reopens their ranks.
func (s *Sweep) retire(now mono.Instant, m *member, n int, fx *Effects) {
	p := s.p
	n = min(n, len(m.live))
	if n <= 0 {
		return
	}

	s.tasks.SetUnranked(m.id, s.tasks.Unranked(m.id)+n)
	why := wire.Reason{Code: wire.ReasonEnoughWorkers}
	for _, i := range slices.Clone(m.live[len(m.live)-n:]) {
		p.ranks.update(fx, i, Stopped, why)
		p.ranks.live--
		m.remove(i)
		p.courier.stop(now, m, stop{Attempt: p.ranks.newest(i), afterTask: true, reason: why}, fx)
		p.ranks.reopen(i)
	}
	s.workersChanged(now, m, fx)
}

// UnawareSites returns the sites of the pilots that have not confirmed the loss of some workers.
func (s *Sweep) UnawareSites() (sites []string) {
	for _, m := range s.p.Pilots.sorted {
		if slices.ContainsFunc(m.stops, func(x stop) bool { return x.afterTask }) {
			sites = append(sites, m.site)
		}
	}
	return sites
}

// stopUnranked ends a pilot's workers without a rank, because the job is being stopped. Without this, their tasks would
// get no grace period, and the job would wait for them in vain. See TestInterruptAfterLowerLimit.
func (s *Sweep) stopUnranked(m *member, fx *Effects) {
	p := s.p
	if s.steered && s.tasks.Busy(m.id) {
		fx.send(m.id, &wire.Stop{Job: p.spec.ID, Epoch: p.spec.Epoch, Unranked: true, Now: p.state.hurried, Reason: p.state.stopReason()})
	}
}

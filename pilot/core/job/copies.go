package job

import (
	"cmp"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// The results of a worker may be on its pilot and on the site's hub. The rank belongs to the node that reports them
// first, and the other copy is a spare. Both stay until the attempt is over. Without spares, the death of the first
// node would restart a finished worker. See TestSpareCopyOfWorker.

// A holder is a node that has a copy of a worker's results.
type holder struct {
	node  wire.NodeID
	claim uint64 // see [rank.claim]; 0 for a hub, which offers no slots
}

// HeldByHub handles the report of a site's hub, which holds copies of results. It cannot take attempts from another
// site.
func (p *Primary) HeldByHub(now mono.Instant, hub wire.NodeID, site string, rep *wire.Report, fx *Effects) {
	m := p.Pilots.add(now, hub)
	if m == nil {
		return
	}

	m.site = site
	m.hub = hub
	m.isHub = true
	p.Report(now, hub, rep, fx)
}

// ranBy returns the pilot that has run the worker about which m reports. Only a hub may name another node.
func (m *member) ranBy(s *wire.Status) wire.NodeID {
	if m.isHub {
		return s.Of
	}
	return m.id
}

// isCopy reports whether m has the results of a live attempt that belongs to another node of the same site.
func (p *Primary) isCopy(m *member, s *wire.Status) bool {
	r := p.ranks.get(s.Attempt.Rank)
	if r == nil || s.State != wire.WorkerExited {
		return false
	}

	isLive := p.ranks.current(r.node, s.Attempt) != nil
	isOtherNode := r.node != m.id && r.site == m.site
	ran := m.ranBy(s)
	if !isLive || !isOtherNode || ran.IsZero() {
		return false
	}

	// An earlier primary names only the hub that had the results, and that hub may have died.
	mayBeAtHub := r.inherited && p.view.Describe(r.node).Role != wire.RolePilot
	return ran == cmp.Or(r.ran, r.node) || (r.ran.IsZero() && mayBeAtHub)
}

// noteCopy handles a status that describes a second copy of a worker's results. It reports whether that copy is a
// spare. Otherwise the caller must handle the status.
func (p *Primary) noteCopy(now mono.Instant, m *member, s *wire.Status, fx *Effects) (isSpare bool) {
	if !p.isCopy(m, s) {
		return false
	}
	i := s.Attempt.Rank
	r := &p.ranks.all[i]

	reporter := holder{node: m.id}
	if !m.isHub {
		reporter.claim = cmp.Or(s.Origin.Claim, unknownClaim)
	}
	if r.spare.node == m.id {
		reporter = r.spare
	}

	isPreferred := p.IsManager() && m.isHub // an idle pilot gives up its allocation
	isSpare = r.result != nil && !isPreferred
	if isSpare {
		r.spare = reporter
	} else {
		previous := holder{r.node, r.claim}
		if r.inherited || r.postponed != nil {
			previous = holder{} // the node may be dead
		}
		p.moveRank(now, i, reporter, wire.Reason{}, fx)
		r.spare = previous
	}

	if pilot := p.Pilots.byID[r.spare.node]; pilot != nil && p.IsManager() { // an idle pilot waits for this
		p.courier.stop(now, pilot, stop{Attempt: s.Attempt, now: true, reason: wire.Reason{Code: wire.ReasonHeldByHub}}, fx)
	}
	return isSpare
}

// moveRank makes another node the source of the results of rank i. If the previous one has failed, why is the reason.
func (p *Primary) moveRank(now mono.Instant, i uint32, to holder, why wire.Reason, fx *Effects) {
	r := &p.ranks.all[i]
	if previous := p.Pilots.byID[r.node]; previous != nil {
		previous.remove(i)
		p.policy.workersChanged(now, previous, fx)
	}

	m := p.Pilots.byID[to.node]
	m.live = insert(m.live, i)
	m.renewAt = now
	r.node = to.node
	r.claim = to.claim
	r.confirmed = true
	r.postponed = nil
	if !r.inherited {
		p.ranks.update(fx, i, HeldByHub, why).Adopted = p.InRollCall()
	}
}

// useSpare moves rank i to its spare, and reports whether it has one.
func (p *Primary) useSpare(now mono.Instant, i uint32, why wire.Reason, fx *Effects) bool {
	r := &p.ranks.all[i]
	if p.Pilots.byID[r.spare.node] == nil {
		return false
	}
	p.moveRank(now, i, r.spare, why, fx)
	r.spare = holder{}
	return true
}

// loseCopy handles the loss of rank i at its node. The attempt is lost too, unless it has a spare.
func (p *Primary) loseCopy(now mono.Instant, i uint32, why wire.Reason, fx *Effects) {
	if p.useSpare(now, i, why, fx) {
		return
	}
	if p.leavesToLauncher(&p.ranks.all[i]) {
		p.unassign(now, i, fx)
		p.ranks.finish(i, rankDone)
		return
	}
	p.lose(now, i, wire.Exit{Reason: wire.ExitLost, Why: why}, fx)
}

// leavesToLauncher reports whether this manager must not repeat the worker of r, although no node offers its results.
// A pilot without a hub copies them to the shared directory and then drops the job, and only a hub of its site reads that
// directory. See TestFinishedWorkerOfIdlePilot.
func (p *Primary) leavesToLauncher(r *rank) bool {
	if p.Gang() == nil || !p.IsManager() {
		return false
	}
	m := p.Pilots.byID[r.node]
	isOwnPilot := m != nil && m.hub == p.view.Self && m.site == p.spec.appointment.Mandate.Site
	return r.hasSucceeded() && !isOwnPilot
}

package job

import (
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// checkQuorum decides whether the primary has a quorum. Each worker that is starting or running has one vote. A manager
// needs more than half of the votes, and the launcher at least half, so the launcher wins a tie. The number is
// not always enough; see [takeover.managerHasQuorum] and [takeover.homeMayHaveStarted].
func (t *takeover) checkQuorum(now mono.Instant) {
	if t.p.IsManager() {
		votes := t.countManagerVotes(now)
		t.followers = votes.following
		t.noQuorum = !t.managerHasQuorum(votes)
		return
	}

	t.noteHomeContact(now)
	t.noQuorum = t.mostWorkersSilent() || t.homeMayHaveStarted(now)
}

// managerVotes is a manager's count of the workers.
type managerVotes struct {
	total     int
	following int

	sitesFor     map[string]bool // the sites at which some worker follows the manager
	sitesAgainst map[string]bool // the sites at which some worker does not
}

func (t *takeover) countManagerVotes(now mono.Instant) managerVotes {
	votes := managerVotes{sitesFor: make(map[string]bool), sitesAgainst: make(map[string]bool)}
	for i := range t.p.ranks.all {
		r := &t.p.ranks.all[i]
		isLost := r.postponed != nil
		if isLost || !r.state.between(rankGranted, rankRunning) {
			continue
		}

		votes.total++
		if t.follows(now, r) {
			votes.following++
			votes.sitesFor[r.site] = true
		} else {
			votes.sitesAgainst[r.site] = true
		}
	}
	return votes
}

// follows reports whether the pilot of r can be reached, and takes its orders from this manager.
func (t *takeover) follows(now mono.Instant, r *rank) bool {
	p := t.p
	m := p.Pilots.byID[r.node]
	if m == nil || r.inherited {
		return false
	}
	if m.id == p.view.Self {
		return true
	}

	answeredRecently := now < m.answeredAt.Add(3*renewEvery(p.spec.Shortest))
	return p.view.Linked(m.id) && answeredRecently
}

func (t *takeover) managerHasQuorum(votes managerVotes) bool {
	// A pilot may be cut off just after it has heard that the gang's other pilots have died. It then has all remaining
	// votes. Without this, it would repair the gang while the launcher replaces its workers.
	// See TestIsolatedPilotDoesNotAct.
	if t.isolated {
		return false
	}
	if votes.total == 0 {
		return true
	}

	// Without this, both sides of a partition would replace the other side's workers.
	// See TestManagerNeedsMoreThanHalf and TestPartitionAfterPilotsChangedHubs.
	if 2*votes.following <= votes.total {
		return false
	}

	// The hub of a site may have replaced the workers that it cannot reach, and those may be the ones that follow this
	// manager. A site must therefore vote as a whole, and a manager that is a pilot needs all votes.
	if t.p.view.Role != wire.RoleHub {
		return len(votes.sitesAgainst) == 0
	}
	for site := range votes.sitesAgainst {
		if votes.sitesFor[site] {
			return false
		}
	}
	return true
}

// mostWorkersSilent reports whether the launcher cannot reach more than half of the workers. A manager may then have a
// quorum.
func (t *takeover) mostWorkersSilent() bool {
	total := 0
	silent := 0
	for i := range t.p.ranks.all {
		r := &t.p.ranks.all[i]
		if !r.state.between(rankGranted, rankRunning) {
			continue
		}

		// A worker that is lost has no vote. At a silent site the loss is unconfirmed, so that worker keeps its vote.
		if t.isSilent(r) {
			silent++
			total++
		} else if r.postponed == nil {
			total++
		}
	}
	return 2*silent > total
}

// isSilent reports whether r runs at a site whose managers may be leading it instead of this launcher.
func (t *takeover) isSilent(r *rank) bool { return t.p.view.Silent(r.site) && !t.p.view.Linked(r.node) }

// noteHomeContact updates homeHeardAt. A sleep of the launcher does not count as a silence of the sites.
func (t *takeover) noteHomeContact(now mono.Instant) {
	if !t.isHomeSilent() {
		t.homeHeardAt = now
	}
	t.homeHeardAt = max(t.homeHeardAt, min(t.p.wokeAt, now))
}

// isHomeSilent reports whether the launcher cannot reach one of the sites that may start the job.
func (t *takeover) isHomeSilent() bool { return slices.ContainsFunc(t.home, t.p.view.Silent) }

// homeMayHaveStarted reports whether a silent site may have started a gang that has no workers under this launcher.
// The launcher waits one lease for that site. Without this, it would start the gang a second time at another site.
// See TestLauncherAwaitsSilentHome.
func (t *takeover) homeMayHaveStarted(now mono.Instant) bool {
	if t.p.ranks.live != 0 {
		return false
	}
	return t.isHomeSilent() && now < t.homeHeardAt.Add(t.p.spec.Lease)
}

// warnWithoutQuorum tells the user once when the launcher begins to hold back workers for lack of a quorum.
func (t *takeover) warnWithoutQuorum(fx *Effects) {
	launcherNeedsWorkers := !t.p.IsManager() && len(t.p.ranks.open) > 0
	waits := t.noQuorum && launcherNeedsWorkers
	if waits && !t.warned {
		fx.NoQuorum = true
	}
	t.warned = waits
}

// losesMajority reports whether r, which the launcher gives up, is one of the silent workers that deny it a quorum.
// The caller then calls [takeover.restartRunning].
func (t *takeover) losesMajority(r *rank) bool {
	if t == nil || t.p.IsManager() {
		return false
	}
	return t.noQuorum && t.isSilent(r)
}

// restartRunning restarts all running workers, as a new generation.
//
// Without this, the launcher would complete its minority with new workers, while the majority continues under a
// manager behind the partition. See TestLauncherInTheMinority.
func (t *takeover) restartRunning(now mono.Instant, fx *Effects) {
	p := t.p
	for i := range uint32(len(p.ranks.all)) {
		if p.ranks.all[i].state.between(rankGranted, rankRunning) {
			p.restart(now, i, Stopped, wire.Reason{Code: wire.ReasonMajoritySilent}, fx)
		}
	}
	p.Gathering.started = false
	t.noQuorum = false
}

// CertainlyDead returns the pilots that this primary may give up, of those that a node has declared dead. The
// function trusted reports whether that node's decision is reliable for the pilots of a site.
//
// A pilot that has lost its hub for a while is served by the hub of another site. That hub cannot tell a death from a
// partition, after which the pilot follows its own hub again. The workers of such a pilot keep their votes. Without
// this, a minority would replace them. See TestPartitionAfterPilotsChangedHubs.
func (g *Gang) CertainlyDead(pilots []wire.NodeID, trusted func(site string) bool) []wire.NodeID {
	mayRunWorkers := func(id wire.NodeID) bool {
		m := g.p.Pilots.byID[id]
		hasWorkers := m != nil && len(m.live) > 0
		return hasWorkers && !trusted(m.site)
	}
	return slices.DeleteFunc(slices.Clone(pilots), mayRunWorkers)
}

// IsTimeout reports whether a launcher has given up a node for the reason why only because it could not reach the
// node. Such a node may be alive.
func IsTimeout(why wire.Reason) bool {
	return why.Code == wire.ReasonPilotSilent || why.Code == wire.ReasonUnreachable || why.Code == wire.ReasonOrphaned
}

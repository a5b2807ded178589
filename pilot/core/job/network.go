package job

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// The workers of a job that live at the same time all have the same network. The primary chooses it
// when it grants slots while no worker lives.

// otherSitePause is how long a pilot waits before it claims again, when replacements must come from another site.
const otherSitePause = 3 * time.Second

// RosterWatch asks a pilot's shell to keep the roster of a job, until the job is dropped.
type RosterWatch struct {
	Job     wire.JobID
	Primary wire.NodeID
}

// Placement says where an attempt was granted, and how it reaches the other workers.
type Placement struct {
	Network wire.Network // host or job; empty: the workers do not know of each other
	Size    int          // workers of the job
	Hub     wire.NodeID  // that relays to its pilot
	Bound   bool         // replacements come from its site while a worker lives
}

func (p *Primary) placement(m *member) Placement {
	return Placement{Network: p.network, Size: p.spec.Want, Hub: m.hub, Bound: p.onlySite != ""}
}

// someLives reports whether a worker has slots and has not ended.
func (p *Primary) someLives() bool {
	return slices.ContainsFunc(p.ranks, func(r rank) bool { return r.state >= rankGranted && r.state < rankExited })
}

// unreachable returns how long a pilot is not to claim, because its workers would not reach the others; 0 when they would.
func (p *Primary) unreachable(now time.Duration, m *member, fx *Effects) time.Duration {
	switch {
	case m.noNetwork != "" && p.room(now) > 0 && (p.spec.Program.Network == wire.NetworkJob || p.network == wire.NetworkJob && p.someLives()):
		p.shunForNetwork(now, m, fx)
		return p.spec.Lease
	case p.onlySite != "" && p.onlySite != m.site && p.someLives():
		return otherSitePause
	}
	return 0
}

func (p *Primary) shunForNetwork(now time.Duration, m *member, fx *Effects) {
	p.why = wire.Reason{Code: wire.ReasonNoNetwork, Detail: m.noNetwork}
	p.shun(now, m, p.why, fx)
}

// chooseNetwork decides by the claims that are about to be granted. It returns false when it has
// shunned some of their pilots instead.
func (p *Primary) chooseNetwork(now time.Duration, shares []allotment, fx *Effects) bool {
	wanted := p.spec.Program.Network
	if wanted == "" || p.someLives() {
		return true
	}
	var sites []string
	var unable []*member
	workers := 0
	for _, s := range shares {
		if s.workers == 0 {
			continue
		}
		workers += s.workers
		sites = append(sites, s.m.site)
		if s.m.noNetwork != "" {
			unable = append(unable, s.m)
		}
	}
	sites = slices.Compact(sites)
	// After the start claims come one by one. The rest is expected from the same site if the
	// job was there before, or could not be there otherwise.
	together := len(sites) == 1 && (workers == len(p.open) || p.started && (sites[0] == p.onlySite || unable != nil))
	switch {
	case together && wanted != wire.NetworkJob:
		p.network, p.onlySite = wire.NetworkHost, sites[0]
	case wanted == wire.NetworkHost:
		p.network, p.onlySite = wire.NetworkHost, ""
	case unable == nil:
		p.network, p.onlySite = wire.NetworkJob, ""
	default:
		for _, m := range unable {
			p.shunForNetwork(now, m, fx)
		}
		return false
	}
	return true
}

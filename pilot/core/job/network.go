package job

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// otherSitePause is how long a refused pilot waits before it offers slots again, if the job accepts
// replacement workers only from another site.
const otherSitePause = 3 * time.Second

// RosterWatch asks a pilot to keep an up-to-date table of the locations of a job's workers (the roster)
// until the job is dropped.
type RosterWatch struct {
	Job     wire.JobID
	Primary wire.NodeID

	// The launcher has fixed these values, so no primary's roster may contradict them.
	Size    int
	Network wire.Network
}

// watchRoster follows the roster of the current primary, if the job has one.
func (p *Pilot) watchRoster(fx *Effects) {
	if p.program.Network != "" {
		fx.RosterWatches = append(fx.RosterWatches, RosterWatch{p.job, p.Leadership.primary, p.size, p.program.Network})
	}
}

// Placement describes where a worker was placed, and how it reaches the other workers.
type Placement struct {
	Network wire.Network // NetworkHost or NetworkJob; empty if the workers do not get each other's addresses
	Size    int          // number of workers in the job
	Hub     wire.NodeID  // the hub that relays to the worker's pilot
	Bound   bool         // replacements for lost workers must come from the same site while any worker runs
}

// A networkChoice is the network of a job's workers. Workers that run at the same time have the same
// network, so it is chosen only when slots are granted while no worker runs.
type networkChoice struct {
	kind     wire.Network
	onlySite string // the site that replacements must come from; empty means any
}

func (n *networkChoice) placement(m *member, size int) Placement {
	return Placement{Network: n.kind, Size: size, Hub: m.hub, Bound: n.onlySite != ""}
}

// needsJobNetwork reports whether a new worker must join a private network of the job.
func (n *networkChoice) needsJobNetwork(spec *Spec, running func() bool) bool {
	return spec.Program.Network == wire.NetworkJob || (n.kind == wire.NetworkJob && running())
}

// excludes reports whether a worker at a site could not reach the running workers.
func (n *networkChoice) excludes(site string) bool { return n.onlySite != "" && n.onlySite != site }

// choose selects the network for the workers that are about to be assigned. If they need a private network
// that some of their pilots cannot provide, it changes nothing and returns those pilots.
func (n *networkChoice) choose(wanted wire.Network, list []allotment, open int, started bool) (unable []*member) {
	if wanted == "" {
		return nil
	}

	var sites []string
	workers := 0
	for _, a := range list {
		if a.workers == 0 {
			continue
		}
		workers += a.workers
		sites = append(sites, a.pilot.site)
		if a.pilot.noNetwork != "" {
			unable = append(unable, a.pilot)
		}
	}
	sites = slices.Compact(sites)

	// After the job has started, claims arrive one by one. The remaining claims are expected from the same site if the
	// job was there before, or if it could not run there with a private network.
	oneSite := false
	if len(sites) == 1 {
		expectsSameSite := sites[0] == n.onlySite || unable != nil
		oneSite = workers == open || (started && expectsSameSite)
	}

	switch {
	case oneSite && wanted != wire.NetworkJob && !wire.IsGuest(sites[0]): // a guest refuses its host's network
		*n = networkChoice{kind: wire.NetworkHost, onlySite: sites[0]}
	case wanted == wire.NetworkHost:
		*n = networkChoice{kind: wire.NetworkHost}
	case unable == nil:
		*n = networkChoice{kind: wire.NetworkJob}
	default:
		return unable
	}
	return nil
}

func (p *Primary) excludeForNetwork(now mono.Instant, m *member, fx *Effects) {
	p.state.lastFailure = wire.Reason{Code: wire.ReasonNoNetwork, Detail: m.noNetwork}
	p.Gathering.exclude(now, m, p.state.lastFailure, fx)
}

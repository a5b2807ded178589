package core

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Hosts is a node's view of the hosts of one site. A launcher or a hub uses it to release and replace them while its
// jobs continue.
type Hosts struct {
	n     *Node
	site  string
	peers []wire.Peer
}

// HostsOf returns the hosts of a site as they are now.
func HostsOf(n *Node, site string) Hosts {
	return Hosts{n, site, slices.DeleteFunc(n.Peers(), func(p wire.Peer) bool { return p.Site != site })}
}

// Load returns the number of workers for which the jobs still have work, over all sites. It omits jobs
// that may not run at this site, and the work of the jobs in except. The map reports, by name, which hosts
// have workers or undelivered results.
func (h Hosts) Load(except []wire.JobID) (workers int, busy map[string]bool) {
	busy = make(map[string]bool)
	for _, p := range h.n.jobs.primaries {
		if !p.AllowsSite(h.site) {
			continue
		}
		if !slices.Contains(except, p.id) && !h.n.jobs.isDropped(h.site) {
			workers += p.Remaining()
		}
		for _, peer := range h.peers {
			busy[peer.Name] = busy[peer.Name] || p.Uses(peer.ID)
		}
	}
	return workers, busy
}

// Names returns the sorted names of the hosts that have a node.
func (h Hosts) Names() (names []string) {
	for _, peer := range h.peers {
		names = append(names, peer.Name)
	}
	slices.Sort(names)
	return slices.Compact(names)
}

// Pilots returns the pilots of the site.
func (h Hosts) Pilots() (pilots []wire.NodeID) {
	for _, peer := range h.peers {
		if peer.Role == wire.RolePilot {
			pilots = append(pilots, peer.ID)
		}
	}
	return pilots
}

// HasHub reports whether the site has a hub that has not been given up.
func (h Hosts) HasHub() bool {
	return slices.ContainsFunc(h.peers, func(p wire.Peer) bool { return p.Role == wire.RoleHub })
}

// HasJobs reports whether the launcher manages any job.
func (h Hosts) HasJobs() bool { return len(h.n.jobs.primaries) > 0 }

// InContact reports false while the site's hub is silent, or a job waits for nodes to report their work without the
// launcher. The result of [Hosts.Load] is then incomplete.
func (h Hosts) InContact() bool {
	isSilentHub := func(p wire.Peer) bool { return p.Role == wire.RoleHub && !h.n.overlay.Answers(p.ID) }
	return !slices.ContainsFunc(h.peers, isSilentHub) && !slices.ContainsFunc(h.n.jobs.primaries, (*primary).InRollCall)
}

// EndingBy returns the pilots that are expected to finish their last task of a sweep by the time t, because of their wall time.
func (h Hosts) EndingBy(t mono.Instant) (pilots []wire.Peer) {
	for _, peer := range h.peers {
		ends := func(p *primary) bool { return p.Sweep() != nil && p.Sweep().Dispatcher().EndsBy(peer.ID, t) }
		if slices.ContainsFunc(h.n.jobs.primaries, ends) {
			pilots = append(pilots, peer)
		}
	}
	return pilots
}

// Spare stops assigning tasks to the pilots of a host, and recalls their tasks that have not started.
func (h Hosts) Spare(now mono.Instant, host string) {
	var pilots []wire.NodeID
	for _, peer := range h.peers {
		if peer.Name == host {
			pilots = append(pilots, peer.ID)
		}
	}
	h.n.Spare(now, pilots)
}

// Gone calls [Node.Gone] for all nodes of a host. If pilots of other sites were connected to a hub on that
// host, the parameter within is the time that they get to reach another hub.
func (h Hosts) Gone(now mono.Instant, host string, reason wire.Reason, within time.Duration) {
	for _, peer := range h.peers {
		if peer.Name == host {
			callers := h.n.overlay.SitesBehind(peer.ID)
			h.n.Gone(now, peer.ID, reason)
			for _, site := range callers {
				if site != peer.Site {
					h.n.Expect(now, site, within)
				}
			}
		}
	}
}

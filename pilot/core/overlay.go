package core

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/member"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// LinkUp reports a direct link to a peer, opened by either side. The peer's ID, Role and Site must be set
// and authenticated; its Hello supplies the other fields. A second LinkUp without a LinkDown means that a
// new link has replaced the old one.
func (n *Node) LinkUp(now mono.Instant, p wire.Peer) { n.connect(now, p, false) }

// LinkRouted is like [Node.LinkUp] for a link through hubs. The peer does not become a neighbour.
func (n *Node) LinkRouted(now mono.Instant, p wire.Peer) { n.connect(now, p, true) }

// Measured records the round-trip time of a new connection to a neighbour, for [Node.Overview].
func (n *Node) Measured(id wire.NodeID, rtt time.Duration) { n.overlay.Measured(id, rtt) }

func (n *Node) connect(now mono.Instant, p wire.Peer, routed bool) {
	if n.exit.done || p.ID == n.overlay.Config.ID || n.overlay.IsExpelled(&p) {
		return
	}

	isNew := n.overlay.Link(p.ID) == nil
	n.overlay.LinkUp(now, p, routed)
	n.jobs.managerConnected(now, p, routed)

	for _, j := range n.jobs.primaries {
		j.NoteContact(now, p.ID)
		if j.appointer != nil && j.appointer.reached(p) && isNew {
			j.Resume(now)
		}
		j.PilotUp(now, p.ID, n.jobs.out.jobEffects())
		// The hub's site may have continued the job without this launcher, so announce the job at once.
		if j.appointer != nil && p.Role == wire.RoleHub {
			j.appointer.postpone(now)
			j.Advertise(now, n.jobs.out.jobEffects())
		}
		n.jobs.absorbJob(now, j)
	}

	for _, c := range n.jobs.hosting.jobs {
		if c.Leadership.Primary() == p.ID {
			c.Up(now, n.jobs.out.jobEffects())
			n.jobs.hosting.absorb(now)
		}
	}

	n.slots.claimAgain(now, p.ID)
	n.settle(now)
}

// LinkDown reports that the link to a peer has closed. The peer may still be alive.
func (n *Node) LinkDown(now mono.Instant, id wire.NodeID) {
	if n.overlay.Link(id) != nil {
		n.overlay.LinkDown(now, id)
		if len(n.jobs.primaries) > 0 {
			n.jobs.tickSoon(now) // the primary of a gang may have lost its majority
		}
		n.settle(now)
	}
}

// Vanished is like [Node.LinkDown] for a direct link that the peer's host has ended, as it does for a killed
// process. See [member.Node.Vanished].
func (n *Node) Vanished(now mono.Instant, id wire.NodeID) {
	n.overlay.Vanished(now, id)
	n.LinkDown(now, id)
}

// absorbEvents passes the overlay's events to the jobs and to the user of this node.
func (js *jobs) absorbEvents(now mono.Instant) {
	for list := js.overlay.Events(); len(list) > 0; list = js.overlay.Events() {
		for _, e := range list {
			if excused, ok := e.(member.PeersExcused); ok {
				for _, j := range js.primaries {
					j.Excuse(now, excused.IDs)
				}
				continue
			}

			if _, ok := e.(PeerUp); ok {
				js.reappointGangs()
			}

			down, ok := e.(PeersDown)
			// A launcher also needs the goodbyes of pilots that only its predecessor has seen.
			isGoodbye := js.overlay.Config.Role == wire.RoleLauncher && down.Reason.IsGoodbye()
			if !ok || len(down.Peers) > 0 || isGoodbye {
				js.out.emit(e)
			}
			if !ok {
				continue
			}

			for _, o := range js.managerRoles {
				o.down(now, js.overlay, down)
				js.tickSoon(now)
			}

			for _, j := range js.primaries {
				if j.appointer != nil {
					j.appointer.down(now, down)
				}
				j.PilotsDown(now, js.certainlyDead(j, down), down.Reason, js.out.jobEffects())
				js.absorbJob(now, j)
			}
		}
	}
}

// certainlyDead returns the departed nodes that the primary p gives up; see [job.Gang.CertainlyDead].
func (js *jobs) certainlyDead(p *primary, e PeersDown) []wire.NodeID {
	ids := e.IDs

	// A pilot manages others of its site only if their hub has died, and then cannot restore a broken link. Silence proves
	// nothing there, and the silent pilot has the only copy of its results. See TestPilotManagerAwaitsSilentPilot.
	isOnlySilent := job.IsTimeout(e.Reason) || e.Reason.Code == wire.ReasonSilent
	if p.IsManager() && js.overlay.Config.Role == wire.RolePilot && isOnlySilent {
		ids = slices.DeleteFunc(slices.Clone(ids), func(id wire.NodeID) bool { return p.Pilots.SiteOf(id) == p.mandate.Site })
	}

	gang := p.Gang()
	if gang == nil {
		return ids
	}
	return gang.CertainlyDead(ids, func(site string) bool {
		if p.IsManager() {
			return js.managerRole(p.id).acceptsDeath(js.overlay, site, e.DecidingSite)
		}
		declaredByOtherSite := e.DecidingSite != "" && e.DecidingSite != site
		return !declaredByOtherSite || !p.appointer.isSilent(site)
	})
}

// Gone reports that a peer's process is known to have ended, for example because this shell started it and
// saw it exit. The peer's attempts count as lost immediately.
func (n *Node) Gone(now mono.Instant, id wire.NodeID, reason wire.Reason) {
	n.overlay.Gone(now, id, reason)
	n.settle(now)
}

// Online records that a launcher has reached a machine outside the session. It then stops assuming that it is offline itself.
func (n *Node) Online(now mono.Instant) {
	n.overlay.Online(now)
	n.settle(now)
}

// IsCutOff calls [member.Node.IsCutOff].
func (n *Node) IsCutOff(now mono.Instant) bool { return n.overlay.IsCutOff(now) }

// Expect gives the unreachable pilots of a site until now+within to reconnect. That deadline replaces
// their lease. The caller uses it when their hub is gone, and none will replace it.
func (n *Node) Expect(now mono.Instant, site string, within time.Duration) {
	n.overlay.Expect(now, site, within)
	n.settle(now)
}

// Silences returns the pilots of a site that this hub or launcher has lost contact with, and has not given up.
func (n *Node) Silences(now mono.Instant, site string) []Silence {
	return n.overlay.Silences(now, site)
}

// IsSilent reports whether this hub or launcher has lost contact with a node that it has not given up.
func (n *Node) IsSilent(id wire.NodeID) bool { return n.overlay.IsSilent(id) }

// Excuse restarts the timeouts of silent pilots, for example because their batch jobs are suspended.
func (n *Node) Excuse(now mono.Instant, ids []wire.NodeID) {
	n.overlay.Excuse(now, ids)
	n.settle(now)
}

// Prove replaces the node's proof of membership with a renewed one.
func (n *Node) Prove(now mono.Instant, proof []byte) {
	n.overlay.Config.Proof = proof
	n.settle(now)
}

// Admit sets the join tokens of a site. This node, which must be a launcher, sends them to the site's hubs
// now and whenever one connects.
func (n *Node) Admit(now mono.Instant, site string, tokens []wire.Token) {
	n.overlay.Orders.Admit(site, tokens)
	n.settle(now)
}

// AddNear adds a site whose pilots run on the launcher's own machine. It must be called before the
// first of them connects.
func (n *Node) AddNear(site string) {
	cfg := &n.overlay.Config
	cfg.Near = append(cfg.Near, site)
}

// Retire asks all hubs and pilots of a site to leave, including those that connect later. An empty site
// means all sites. Only a launcher may call it.
func (n *Node) Retire(now mono.Instant, site string, reason wire.Reason) {
	n.overlay.Orders.Retire(now, site, reason)
	n.settle(now)
}

// Expel removes nodes of guests from the session for good. Their attempts count as lost immediately. Only a
// launcher may call it.
func (n *Node) Expel(now mono.Instant, list []wire.Expulsion) {
	n.overlay.Expel(now, list)
	n.settle(now)
}

// Peers returns the other known nodes of the session, sorted by identity. A pilot knows only the nodes to
// which it has links.
func (n *Node) Peers() []wire.Peer { return n.overlay.Peers() }

// Hub returns the best of the hubs that relay to this node, or zero if there is none.
func (n *Node) Hub() (id wire.NodeID) {
	if hubs := n.overlay.Hubs(); len(hubs) > 0 {
		id = hubs[0]
	}
	return id
}

// Place returns the node's network coordinate, or false if it is unknown.
func (n *Node) Place() (wire.Coordinate, bool) { return n.overlay.Place() }

// View returns the nodes that this node currently knows through gossip.
func (n *Node) View(now mono.Instant) []wire.Entry { return n.overlay.View(now) }

// Overview returns this node's view of the overlay, including the node itself. A launcher sees the whole
// overlay, except that for pilots it sees only the links to their hubs.
func (n *Node) Overview() member.Overview { return n.overlay.Overview() }

// LauncherQuiet returns the time since this node last heard directly from a launcher or, if it never has,
// since it started.
func (n *Node) LauncherQuiet(now mono.Instant) time.Duration { return n.overlay.LauncherQuiet(now) }

// IsLauncherSilent reports whether the heartbeats show that no launcher is reachable.
func (n *Node) IsLauncherSilent(now mono.Instant) bool {
	return n.overlay.Heartbeats.IsLauncherSilent(now)
}

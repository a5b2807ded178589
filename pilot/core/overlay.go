package core

import (
	"time"

	"github.com/zorilla-grid/zorilla/overlay/member"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// LinkUp tells that there is a link to a peer over a carrier of its own, opened
// by either side. Of the peer, ID, Role and Site must be set and proven; Hello
// brings the rest. A second LinkUp without a LinkDown means that an older link
// was replaced.
func (n *Node) LinkUp(now time.Duration, p wire.Peer) { n.connect(now, p, false) }

// LinkRouted tells of a link as [Node.LinkUp] does, of one through hubs: who is
// at the other end is no neighbour.
func (n *Node) LinkRouted(now time.Duration, p wire.Peer) { n.connect(now, p, true) }

func (n *Node) connect(now time.Duration, p wire.Peer, routed bool) {
	if n.exit.done || p.ID == n.overlay.Config.ID {
		return
	}
	n.overlay.LinkUp(now, p, routed)
	for _, j := range n.jobs.primaries {
		j.Heard(now, p.ID)
		j.PilotUp(now, p.ID, n.jobs.jobEffects())
		if j.appointer != nil && p.Role == wire.RoleHub { // a manager may be at work there
			j.appointer.postpone(now)
			j.Advertise(now, n.jobs.jobEffects())
		}
		n.jobs.absorbJob(now, j)
	}
	for _, c := range n.jobs.hosted {
		if c.Primary() == p.ID {
			c.Up(now, n.jobs.jobEffects())
			n.jobs.absorb(now)
		}
	}
	n.slots.claimAgain(now, p.ID)
	n.settle(now)
}

// LinkDown tells that the link to a peer has ended. The peer may be alive.
func (n *Node) LinkDown(now time.Duration, id wire.NodeID) {
	if n.overlay.Link(id) != nil {
		n.overlay.LinkDown(now, id)
		n.settle(now)
	}
}

// absorbEvents tells the jobs, and the user of this node, what has happened in the
// overlay.
func (js *jobs) absorbEvents(now time.Duration) {
	for list := js.overlay.Events(); len(list) > 0; list = js.overlay.Events() {
		for _, e := range list {
			down, ok := e.(PeersDown)
			if !ok || len(down.Peers) > 0 {
				js.tell(e)
			}
			if !ok {
				continue
			}
			for _, j := range js.primaries {
				j.PilotsDown(now, down.IDs, down.Reason, js.jobEffects())
				js.absorbJob(now, j)
			}
		}
	}
}

// Gone tells that a peer's process is known to have ended, for instance
// because this shell started it and saw its end. What it did is lost at once.
func (n *Node) Gone(now time.Duration, id wire.NodeID, reason wire.Reason) {
	n.overlay.Gone(now, id, reason)
	n.settle(now)
}

// Expect tells that those pilots of a site that cannot be reached would be by now, or
// within a time, if they were alive: another hub has taken the place of theirs,
// or none ever will. They do not get their lease to come back.
func (n *Node) Expect(now time.Duration, site string, within time.Duration) {
	n.overlay.Expect(now, site, within)
	n.settle(now)
}

// Prove replaces the node's proof of membership: a renewed one.
func (n *Node) Prove(now time.Duration, proof []byte) {
	n.overlay.Config.Proof = proof
	n.settle(now)
}

// Admit sets the join tokens of a site; this node, a launcher, sends them to the
// site's hubs, now and whenever one connects.
func (n *Node) Admit(now time.Duration, site string, tokens []wire.Token) {
	n.overlay.Admit(site, tokens)
	n.settle(now)
}

// AddNear adds a site whose pilots run on the launcher's own machine. It must be called before the
// first of them connects.
func (n *Node) AddNear(site string) {
	cfg := &n.overlay.Config
	cfg.Near = append(cfg.Near, site)
}

// Retire asks all hubs and pilots of a site to leave, now and whenever one
// connects. Site "" means all sites. Only a launcher may.
func (n *Node) Retire(now time.Duration, site string, reason wire.Reason) {
	n.overlay.Retire(now, site, reason)
	n.settle(now)
}

// Peers returns the nodes known to be part of the session, other than this
// one, by identity. A pilot knows those it has links to.
func (n *Node) Peers() []wire.Peer { return n.overlay.Peers() }

// Hub returns the best of the hubs that relay to this node; zero when there is none.
func (n *Node) Hub() (id wire.NodeID) {
	if hubs := n.overlay.Hubs(); len(hubs) > 0 {
		id = hubs[0]
	}
	return id
}

// Place returns where the node is in the network; false when it does not know.
func (n *Node) Place() (wire.Coordinate, bool) { return n.overlay.Place() }

// View returns what gossip knows of other nodes.
func (n *Node) View(now time.Duration) []wire.Entry { return n.overlay.View(now) }

// Overview returns the overlay as this node knows it, itself included: on a
// launcher all of it, where links of pilots are those to their hubs.
func (n *Node) Overview() member.Overview { return n.overlay.Overview() }

// LauncherQuiet returns how long ago this node has heard a launcher itself, or
// was started.
func (n *Node) LauncherQuiet(now time.Duration) time.Duration { return n.overlay.LauncherQuiet(now) }

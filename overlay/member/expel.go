package member

import (
	"maps"
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// maxExpulsions limits the guests for which a node stores an expulsion. It exceeds the number of guests that
// a session admits.
const maxExpulsions = 8192

// IsExpelled reports whether p is a node of a revoked guest, or one that a newer node has replaced.
func (ls *linkTable) IsExpelled(p *wire.Peer) bool {
	x, ok := ls.expulsions[p.Site]
	return ok && x.Except != p.ID
}

// Expel removes nodes of guests from the session for good. A launcher tells those nodes why. Launchers and
// hubs pass the list on to their neighbours, now and whenever one connects.
func (n *Node) Expel(now mono.Instant, list []wire.Expulsion) {
	var fresh []wire.Expulsion
	for _, x := range list {
		old, known := n.expulsions[x.Site]
		if x.Serial <= old.Serial || (!known && len(n.expulsions) >= maxExpulsions) {
			continue
		}
		if n.expulsions == nil {
			n.expulsions = make(map[string]wire.Expulsion)
		}
		n.expulsions[x.Site] = x
		fresh = append(fresh, x)
	}

	if len(fresh) == 0 {
		return
	}
	n.fx.Expulsions = append(n.fx.Expulsions, fresh...)

	for _, l := range slices.Clone(n.list) {
		if n.IsExpelled(l.Peer) {
			n.removeExpelled(now, l.Peer)
		} else {
			n.sendExpulsions(l, fresh)
		}
	}
	for _, p := range n.peers.peers() {
		if n.IsExpelled(&p) {
			n.removeExpelled(now, &p)
		}
	}
}

// removeExpelled treats a node as gone. It also forgets the link to it, so that its messages are ignored.
func (n *Node) removeExpelled(now mono.Instant, p *wire.Peer) {
	reason := n.expulsions[p.Site].Reason()
	if n.Config.Role == wire.RoleLauncher {
		n.Send(p.ID, &wire.Retire{Reason: reason})
	}
	if n.Link(p.ID) != nil {
		n.LinkDown(now, p.ID)
	}
	n.Gone(now, p.ID, reason)
}

// receiveExpel handles a list of expulsions. A node accepts it from a launcher, and a pilot also from its
// own hubs. A guest ignores it, because it meets other guests only through hubs.
func (n *Node) receiveExpel(now mono.Instant, l *Link, m *wire.Expel) {
	hubToPilot := n.Config.Role == wire.RolePilot && l.Peer.Role == wire.RoleHub
	fromOwnHub := hubToPilot && (l.Peer.Site == n.Config.Site || slices.Contains(n.Hubs(), l.Peer.ID))
	fromAuthority := l.Peer.Role == wire.RoleLauncher || fromOwnHub
	if fromAuthority && !wire.IsGuest(n.Config.Site) {
		n.Expel(now, m.List)
	}
}

// sendExpulsions sends a list to a neighbour, if that accepts it from this node.
func (n *Node) sendExpulsions(l *Link, list []wire.Expulsion) {
	if !n.informs(l) {
		return
	}
	for part := range slices.Chunk(list, wire.MaxExpulsions) {
		n.Send(l.Peer.ID, &wire.Expel{List: part})
	}
}

// sendAllExpulsions informs a new neighbour.
func (n *Node) sendAllExpulsions(l *Link) {
	if len(n.expulsions) == 0 || !n.informs(l) {
		return
	}
	var list []wire.Expulsion
	for _, site := range slices.Sorted(maps.Keys(n.expulsions)) {
		list = append(list, n.expulsions[site])
	}
	n.sendExpulsions(l, list)
}

// informs reports whether this node sends expulsions to the peer of a link.
func (n *Node) informs(l *Link) bool {
	if wire.IsGuest(l.Peer.Site) {
		return false
	}
	return n.Config.Role == wire.RoleLauncher || (n.Config.Role == wire.RoleHub && l.Peer.Role == wire.RolePilot)
}

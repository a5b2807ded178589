package member

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// saveTimeout is how long a pilot whose job the scheduler has restarted elsewhere may stay, to deliver the
// files that its workers save.
const saveTimeout = 30 * time.Second

// replaceRequeued makes any older pilot of the same scheduler job as p leave the session. A scheduler that
// restarts a job has released the job's previous host. The older pilot is removed at once if it is
// unreachable, and after [saveTimeout] otherwise. Only a pilot of the same site can replace another,
// because job names are assigned by the site's scheduler.
func (ps *peers) replaceRequeued(now mono.Instant, p *wire.Peer) {
	if p.Job == "" || p.Role != wire.RolePilot {
		return
	}

	for id, q := range ps.known {
		samePlace := q.Job == p.Job && q.Part == p.Part && q.Site == p.Site && q.Role == p.Role
		if samePlace && id != p.ID && q.leaveBy == 0 {
			q.leaveBy = max(now, 1)
			if q.lostAt == 0 {
				q.leaveBy = q.leaveBy.Add(saveTimeout)
			}
			ps.leaveAt = earlier(ps.leaveAt, q.leaveBy)
		}
	}

	ps.tickRequeued(now)
	for _, l := range ps.list {
		if q := ps.known[l.Peer.ID]; q != nil && q.leaveBy != 0 {
			ps.Send(l.Peer.ID, &wire.Retire{Reason: wire.Reason{Code: wire.ReasonRequeued}, Save: q.leaveBy.Sub(now)})
		}
	}
}

// tickRequeued removes the pilots whose scheduler job was restarted elsewhere and whose time to leave has
// run out.
func (ps *peers) tickRequeued(now mono.Instant) {
	if ps.leaveAt == 0 || now < ps.leaveAt {
		return
	}

	ps.leaveAt = 0
	var old []wire.NodeID
	for id, q := range ps.known {
		switch {
		case q.leaveBy == 0: // the pilot's job was not restarted
		case now < q.leaveBy:
			ps.leaveAt = earlier(ps.leaveAt, q.leaveBy)
		default:
			old = append(old, id)
		}
	}

	slices.SortFunc(old, wire.NodeID.Compare)
	for _, id := range old {
		ps.routing.requeued.add(id)
		if ps.Link(id) != nil {
			ps.Send(id, &wire.Retire{Reason: wire.Reason{Code: wire.ReasonRequeued}})
		}
		ps.down(now, []wire.NodeID{id}, ps.Config.ID, wire.Reason{Code: wire.ReasonRequeued}, true)
	}
}

// wasRequeued implements [Node.WasRequeued].
func (ps *peers) wasRequeued(id wire.NodeID) bool {
	return ps.routing.relayState != nil && ps.routing.requeued.has(id)
}

// refuse reports whether a pilot that sent Hello has been replaced, because its job was restarted
// elsewhere. Such a pilot is asked to leave and does not become a peer.
func (ps *peers) refuse(l *Link) bool {
	if !ps.wasRequeued(l.Peer.ID) {
		return false
	}
	ps.Send(l.Peer.ID, &wire.Retire{Reason: wire.Reason{Code: wire.ReasonRequeued}})
	return true
}

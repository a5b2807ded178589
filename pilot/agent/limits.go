package agent

import (
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// limitInterval is the minimum time between two reports of one limit, by one node or about one site.
const limitInterval = 10 * time.Minute

// LimitReached is the event, for the [Receiver] of a launcher, that a node of the session has reached a limit.
type LimitReached struct {
	Peer wire.Peer // the node; it may be the launcher itself
	wire.LimitReached
}

// ReportLimit reports to the user that this node has refused or dropped something because of a limit. It does not
// block, and may be called on the agent's loop.
func (a *Agent) ReportLimit(reached wire.LimitReached) {
	select {
	case a.reachedLimits <- reached:
	default: // the loop has a full queue of other reports to show
	}
}

// limitReports carries reports of reached limits to the user. It is used only by the agent's loop.
type limitReports struct {
	agent *Agent
	self  wire.Peer

	own        map[wire.Limit]wire.LimitReached // the reports of this node that no launcher has acknowledged
	reportedAt map[siteLimit]mono.Instant
}

type siteLimit struct {
	site  string
	limit wire.Limit
}

func newLimitReports(a *Agent, self wire.Peer) *limitReports {
	return &limitReports{
		agent:      a,
		self:       self,
		own:        make(map[wire.Limit]wire.LimitReached),
		reportedAt: make(map[siteLimit]mono.Instant),
	}
}

// reached reports a limit of this node.
func (r *limitReports) reached(now mono.Instant, m wire.LimitReached) {
	if !r.isDue(now, r.self.Site, m.Limit) {
		return
	}
	r.agent.log.Warn("a limit was reached", "limit", m.Limit, "max", m.Max)
	if r.self.Role == wire.RoleLauncher {
		r.show(r.self, m)
		return
	}

	r.own[m.Limit] = m
	for _, p := range r.agent.ep.Peers() {
		r.sendTo(p.ID, p.Role)
	}
	for _, p := range r.agent.node.Peers() { // a hub also knows launchers to which it has no link
		r.sendTo(p.ID, p.Role)
	}
}

// sendTo sends this node's reports to a peer, if that is a launcher. The agent calls it for each new link, because the
// launcher may have been away, and a link that closes loses its messages.
func (r *limitReports) sendTo(peer wire.NodeID, role wire.Role) {
	if role != wire.RoleLauncher {
		return
	}
	for _, m := range r.own {
		r.agent.Send(peer, &m)
	}
}

// received handles another node's report on a launcher, and a launcher's acknowledgement on other nodes.
func (r *limitReports) received(now mono.Instant, from wire.Peer, m wire.LimitReached) {
	if from.Role == wire.RoleLauncher {
		delete(r.own, m.Limit)
		return
	}
	if r.self.Role != wire.RoleLauncher {
		return
	}

	r.agent.Send(from.ID, &m)
	site := from.Site
	if wire.IsGuest(site) {
		site = wire.AllGuests
	}
	if r.isDue(now, site, m.Limit) {
		r.show(from, m)
	}
}

func (r *limitReports) show(at wire.Peer, m wire.LimitReached) {
	if r.agent.receiver != nil {
		r.agent.receiver.Event(LimitReached{at, m})
	}
}

// isDue reports whether there was no recent report of a site's limit, and if so records this one.
func (r *limitReports) isDue(now mono.Instant, site string, limit wire.Limit) bool {
	key := siteLimit{site, limit}
	if at, ok := r.reportedAt[key]; ok && now < at.Add(limitInterval) {
		return false
	}
	r.reportedAt[key] = now
	return true
}

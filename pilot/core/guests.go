package core

import (
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// admit reports whether a message may reach the job that it names. A guest or other site at which the job
// may not run gets the same answer as for a job that does not exist.
func (js *jobs) admit(now mono.Instant, from wire.NodeID, site string, m wire.Message) bool {
	var id wire.JobID
	var epoch uint32
	switch m := m.(type) {
	case *wire.Claim:
		id = m.Job
		epoch = m.Epoch
	case *wire.Report:
		id = m.Job
		epoch = m.Epoch
	case *wire.TaskReport:
		id = m.Job
	case *wire.Rejoin:
		id = m.Job
	default:
		return true // all other messages have an effect only if they come from a pilot of the job
	}

	p := js.primary(id)
	if p == nil || p.Ended() != nil {
		return true
	}
	if !p.AllowsSite(site) {
		js.overlay.Send(from, &wire.Closed{Job: id, Epoch: epoch, Primary: js.overlay.Config.ID})
		return false
	}

	if wire.IsGuest(site) {
		p.Pilots.Introduce(now, from, site)
	}
	return true
}

// SetOwnSites records whether the user's own sites can run the tasks of a sweep that this node manages, now
// or later. Guests can then neither fail its tasks nor keep them forever.
func (n *Node) SetOwnSites(now mono.Instant, id wire.JobID, available bool) {
	if p := n.jobs.primary(id); p != nil && p.Sweep() != nil {
		p.Sweep().SetOwnSites(available)
		n.jobs.tickSoon(now)
	}
	n.settle(now)
}

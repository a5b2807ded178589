package core

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// The launcher's dispatcher cannot keep a cancelled task from starting. A pilot may have prefetched it, and a hub may have
// it in its partition. The primary therefore sends the cancelled tasks to every hub and pilot, until each has confirmed
// them. A cancellation lasts as long as its job, so these messages may be repeated or overtake others.

// cancelBackoff paces the repetition of unconfirmed cancellations.
var cancelBackoff = backoff.Policy{First: time.Second, Max: 30 * time.Second}

// cancellations holds the cancelled tasks of a sweep on its primary, and records which nodes know them.
type cancellations struct {
	messages []*wire.CancelTasks // in the order of their Seq
	nodes    map[wire.NodeID]*cancelProgress
}

// cancelProgress is the state of the cancellations for one node.
type cancelProgress struct {
	confirmed int // the node has confirmed this many messages
	sent      int
	due       mono.Instant // when the unconfirmed messages are repeated
	pause     time.Duration
}

// CancelTasks cancels tasks of a sweep that n manages. It does nothing if n has no such sweep.
func CancelTasks(n *Node, now mono.Instant, id wire.JobID, tasks []wire.Range) {
	if p := n.jobs.primary(id); p != nil && p.Sweep() != nil {
		p.cancelTasks(tasks)
		n.jobs.announceCancelled(now, p)
		n.jobs.tickSoon(now)
	}
	n.settle(now)
}

// SitesUnawareOfCancel returns the sorted names of the sites that might still run a task of [CancelTasks] if the launcher n
// left now.
func SitesUnawareOfCancel(n *Node, id wire.JobID) (sites []string) {
	p := n.jobs.primary(id)
	if p == nil || p.Ended() != nil {
		return nil
	}

	for _, peer := range n.jobs.cancelRecipients(p) {
		progress := p.cancellations.nodes[peer.ID]
		if progress == nil || progress.confirmed < len(p.cancellations.messages) {
			sites = append(sites, peer.Site)
		}
	}

	// The launcher does not know the nodes of a site that it has given up, or has not reached since it attached.
	sites = append(sites, p.Sweep().Dispatcher().Takeover.Unheard()...)
	if a := p.appointer; a != nil {
		for _, site := range a.sites {
			if a.isSilent(site.Name) {
				sites = append(sites, site.Name)
			}
		}
	}
	slices.Sort(sites)
	return slices.Compact(sites)
}

// cancelTasks cancels tasks in the dispatcher, and prepares the messages for the other nodes. The ranges must ascend.
func (p *primary) cancelTasks(tasks []wire.Range) {
	p.Sweep().Dispatcher().Cancel(tasks)

	c := &p.cancellations
	for len(tasks) > 0 {
		set := wire.TaskSetOf(tasks)
		c.messages = append(c.messages, &wire.CancelTasks{Job: p.id, Seq: uint32(len(c.messages) + 1), Tasks: set})
		tasks = tasks[len(set.Ranges()):]
	}
}

// cancelRecipients returns the nodes that must know the cancelled tasks of a sweep. A manager informs the pilots of its
// site, which may have been silent while the launcher was present. See TestSilentPilotLearnsOfCancellation.
func (js *jobs) cancelRecipients(p *primary) []wire.Peer {
	self := js.overlay.Config
	if self.Role == wire.RolePilot {
		return nil
	}
	return slices.DeleteFunc(slices.Clone(js.overlay.Peers()), func(peer wire.Peer) bool {
		if p.IsManager() {
			return peer.Role != wire.RolePilot || peer.Site != self.Site
		}
		return peer.Role == wire.RoleLauncher || !p.AllowsSite(peer.Site)
	})
}

// announceCancelled sends each node the cancellations that are new or due again. It returns the time of the next call, or 0.
func (js *jobs) announceCancelled(now mono.Instant, p *primary) (next mono.Instant) {
	c := &p.cancellations
	if len(c.messages) == 0 || p.Ended() != nil {
		return 0
	}

	nodes := make(map[wire.NodeID]*cancelProgress) // omits the nodes that have left
	for _, peer := range js.cancelRecipients(p) {
		progress := c.nodes[peer.ID]
		if progress == nil {
			progress = new(cancelProgress)
		}
		nodes[peer.ID] = progress
		if progress.confirmed == len(c.messages) {
			continue
		}

		hasNew := progress.sent < len(c.messages)
		if hasNew {
			progress.pause = cancelBackoff.First
		}
		if hasNew || now >= progress.due {
			for _, m := range c.messages[progress.confirmed:] {
				js.overlay.Send(peer.ID, m)
			}
			progress.sent = len(c.messages)
			progress.due = now.Add(progress.pause)
			progress.pause = cancelBackoff.Next(progress.pause)
		}
		if next == 0 || progress.due < next {
			next = progress.due
		}
	}
	c.nodes = nodes
	return next
}

// receiveCancelTasks applies a cancellation to each part that this node has in the sweep. Only a launcher, or the hub of
// this pilot, may cancel tasks. See TestOnlyLaunchersCancelTasks.
func (js *jobs) receiveCancelTasks(now mono.Instant, from wire.NodeID, m *wire.CancelTasks) {
	if js.overlay.RoleOf(from) != wire.RoleLauncher && from != js.mandates.resultsHub() {
		return
	}

	tasks := m.Tasks.Ranges()
	if c := js.hosting.job(m.Job); c != nil {
		c.Tasks.Cancel(tasks, js.out.jobEffects())
		js.hosting.absorb(now)
	}

	role := js.managerRole(m.Job)
	isRepeated := func(set wire.TaskSet) bool { return slices.Equal(set, m.Tasks) }
	if role != nil && !slices.ContainsFunc(role.cancelled, isRepeated) {
		role.cancelled = append(role.cancelled, m.Tasks)
		if p := js.primary(m.Job); p != nil && p.Sweep() != nil {
			p.cancelTasks(tasks)
			js.tickSoon(now)
		}
	}
	js.overlay.Send(from, &wire.TasksCancelled{Job: m.Job, Seq: m.Seq})
}

// receiveTasksCancelled records a node's confirmation.
func (js *jobs) receiveTasksCancelled(from wire.NodeID, m *wire.TasksCancelled) {
	p := js.primary(m.Job)
	if p == nil {
		return
	}
	progress := p.cancellations.nodes[from]
	isNext := progress != nil && progress.confirmed < progress.sent && int(m.Seq) == progress.confirmed+1
	if isNext {
		progress.confirmed++
	}
}

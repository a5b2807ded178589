package core

import (
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/member"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// isLaunchers reports whether the node id has signed a message, and is a launcher.
func (ss *slots) isLaunchers(now mono.Instant, l *member.Link, id wire.NodeID, by *wire.Author, w member.Signable) bool {
	if !ss.overlay.SignedBy(now, l, id, by, w) {
		return false
	}
	if by.Role != wire.RoleLauncher {
		ss.overlay.ReportViolation(l, member.ReasonMandate, "node "+id.Short()+" manages a job without a launcher's mandate")
	}
	return by.Role == wire.RoleLauncher
}

// MayRead reports whether the node with may fetch files of a job from this node:
//   - A node that was granted workers may fetch the job's inputs from the primary.
//   - The launcher may fetch the results of this node's workers. So may a hub that writes them to its site.
//   - A hub that is a standby manager may fetch the inputs from the launcher, or from the pilots of its site.
//   - The pilots of a site may fetch the inputs from their hub, if that is a standby manager or manages the job.
func (n *Node) MayRead(id wire.JobID, with wire.NodeID) bool {
	js := &n.jobs
	if p := js.primary(id); p != nil && (p.Pilots.Granted(with) || p.appointer.appointed(n.overlay.Describe(with))) {
		return true
	}

	isCachingHub := n.overlay.Config.Role == wire.RoleHub && js.managerRole(id) != nil
	if isCachingHub && js.mandates.siteOf(with) == n.overlay.Config.Site {
		return true
	}

	c := js.hosting.job(id)
	if c == nil {
		return false
	}
	ad := n.overlay.Board.Advert(id)
	hubCaches := c.Tasks.IsSweep() || (ad != nil && ad.Beat > 0)
	return c.Handovers.MayRead(with) || (hubCaches && with == js.mandates.resultsHub())
}

// LauncherOf returns the launcher of a job that has work or results on this node, or else zero.
func (n *Node) LauncherOf(id wire.JobID) (launcher wire.NodeID) {
	if c := n.jobs.hosting.job(id); c != nil {
		launcher = c.Leadership.Launcher()
	}
	return launcher
}

// IsLauncherOf reports whether node is the launcher of a job that has work on this pilot.
func (n *Node) IsLauncherOf(id wire.JobID, node wire.NodeID) bool {
	c := n.jobs.hosting.job(id)
	return c != nil && c.Leadership.Launcher() == node
}

// Runs reports whether this node manages the job, and a is a current attempt that runs on node.
func (n *Node) Runs(id wire.JobID, node wire.NodeID, a wire.Attempt) bool {
	p := n.jobs.primary(id)
	return p != nil && p.Runs(node, a)
}

// LocalKey is [job.WorkerSet.LocalKey] for the job of the key.
func (n *Node) LocalKey(key wire.Key) wire.Key {
	if c := n.jobs.hosting.job(key.Job); c != nil {
		return c.Workers.LocalKey(key)
	}
	return key
}

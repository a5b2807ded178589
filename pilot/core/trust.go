package core

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/flood"
	"github.com/zorilla-grid/zorilla/overlay/member"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// isLaunchers reports whether the node id has signed a message, and is a launcher.
func (ss *slots) isLaunchers(now time.Duration, l *member.Link, id wire.NodeID, by *wire.Author, w member.Signable) bool {
	if !ss.overlay.SignedBy(now, l, id, by, w) {
		return false
	}
	if by.Role != wire.RoleLauncher {
		ss.overlay.ReportViolation(l, member.ReasonMandate, "node "+id.Short()+" manages a job without a launcher's mandate")
	}
	return by.Role == wire.RoleLauncher
}

// isMandated reports whether a manager's advert was signed by a node of the site that its mandate names.
func (js *jobs) isMandated(now time.Duration, l *member.Link, ad *wire.Advert) bool {
	if !js.overlay.SignedBy(now, l, ad.Primary, ad.Author, ad) {
		return false
	}
	if m := ad.Mandate; m.Job != ad.Job || m.Site != ad.Author.Site || !js.isSigned(m) {
		js.overlay.ReportViolation(l, member.ReasonMandate, "node "+ad.Primary.Short()+" manages a job without a launcher's mandate")
		return false
	}
	return true
}

// isSigned reports whether a launcher has signed a mandate.
func (js *jobs) isSigned(m *wire.Mandate) bool {
	return m.Author != nil && m.Author.Role == wire.RoleLauncher && js.overlay.Config.Verify.Verify(m.Author.Card(m.By), m.AppendSigned(nil))
}

// mayGrant returns the reason why this pilot must reject the grant g for its claim c, or "" if it is valid. The
// claim's mandate came with the primary's advert, and was verified with it.
func (js *jobs) mayGrant(now time.Duration, g *wire.Grant, c *flood.Claim) string {
	m, site := c.Mandate, js.overlay.Config.Site
	switch {
	case js.overlay.RoleOf(c.Primary) == wire.RoleLauncher:
		return ""
	case m == nil:
		return "the primary granted work without a launcher's mandate"
	case !js.isValidHere(now, m):
		return "the primary's mandate has expired"
	case g.Size > m.Size || g.Workers[len(g.Workers)-1].Rank >= m.Size || len(g.Workers) > int(m.At(site).Workers):
		return "the primary granted more workers than its mandate allows"
	case g.Program.Sum() != m.Program:
		return "the primary granted a program that its mandate does not allow"
	case m.Site != site && slices.ContainsFunc(g.From, func(f wire.From) bool { return !f.Root.IsZero() }):
		return "the primary, which is at another site, tried to replace input files"
	}
	return ""
}

// MayRead reports whether the node with may fetch files of a job from this node:
//   - A node that was granted workers may fetch the job's inputs from the primary.
//   - The launcher may fetch the results of this node's workers.
//   - A hub that is a standby manager may fetch the inputs from the launcher, or from the pilots of its site.
//   - While the launcher is away, the pilots of a site may fetch the inputs from their hub.
func (n *Node) MayRead(id wire.JobID, with wire.NodeID) bool {
	js := &n.jobs
	if p := js.primary(id); p != nil && (p.Granted(with) || p.appointer.appointed(n.overlay.Describe(with))) {
		return true
	}

	ad := n.overlay.Board.Advert(id)
	isManaged := ad != nil && ad.Mandate != nil && js.managerRole(id) != nil
	if isManaged && n.overlay.Config.Role == wire.RoleHub && js.siteOf(with) == n.overlay.Config.Site {
		return true
	}

	c := js.hostedJob(id)
	if c == nil {
		return false
	}
	return c.MayRead(with) || with == js.resultsHub() && (c.IsSweep() || ad != nil && ad.Beat > 0)
}

// LauncherOf returns the launcher of a job that has work or results on this node, or else zero.
func (n *Node) LauncherOf(id wire.JobID) (launcher wire.NodeID) {
	if c := n.jobs.hostedJob(id); c != nil {
		launcher = c.Launcher()
	}
	return launcher
}

// IsLauncherOf reports whether node is the launcher of a job that has work on this pilot.
func (n *Node) IsLauncherOf(id wire.JobID, node wire.NodeID) bool {
	c := n.jobs.hostedJob(id)
	return c != nil && c.Launcher() == node
}

// Runs reports whether this node manages the job, and a is a current attempt that runs on node.
func (n *Node) Runs(id wire.JobID, node wire.NodeID, a wire.Attempt) bool {
	p := n.jobs.primary(id)
	return p != nil && p.Runs(node, a)
}

// LocalKey is [job.Pilot.LocalKey] for the job of the key.
func (n *Node) LocalKey(key wire.Key) wire.Key {
	if c := n.jobs.hostedJob(key.Job); c != nil {
		return c.LocalKey(key)
	}
	return key
}

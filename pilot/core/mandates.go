package core

import (
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/flood"
	"github.com/zorilla-grid/zorilla/overlay/member"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/job"
)

// mandates decides what the primary of a job may do at this node's site, and whether it has a launcher's
// permission. It has no state of its own.
type mandates struct {
	overlay *member.Node
}

// leader describes node as the primary of a job. The mandate is nil for a launcher.
func (ms mandates) leader(node wire.NodeID, order uint64, place uint8, m *wire.Mandate) job.Leader {
	if m == nil {
		return job.Leader{Node: node, Order: order, By: node, Source: node}
	}

	site := ms.overlay.Config.Site
	l := job.Leader{Node: node, Order: order, Place: place, By: m.By, Until: ms.endOf(m, site), Source: ms.resultsHub()}
	l.Foreign = m.Site != site
	if !l.Foreign && (l.Source.IsZero() || len(m.Sites) == 1) {
		l.Source = node
	}
	return l
}

func (ms mandates) leaderOf(ad *wire.Advert) job.Leader {
	return ms.leader(ad.Primary, ad.Order, ad.Place, ad.Mandate)
}

// endOf returns when a mandate expires at a site, on this node's clock.
func (ms mandates) endOf(m *wire.Mandate, site string) mono.Instant {
	return mono.At(time.Duration(m.At(site).Until-ms.overlay.Date(0)) * time.Second)
}

// isValidHere reports whether a mandate lists this node's site, and has not expired there.
func (ms mandates) isValidHere(now mono.Instant, m *wire.Mandate) bool {
	site := ms.overlay.Config.Site
	return m.Covers(site) && now < ms.endOf(m, site)
}

// siteOf returns the certified site of this node or a linked one, and "" for any other node.
func (ms mandates) siteOf(id wire.NodeID) string {
	if id == ms.overlay.Config.ID {
		return ms.overlay.Config.Site
	}
	if l := ms.overlay.Link(id); l != nil {
		return l.Peer.Site
	}
	return ""
}

// isMandated reports whether a manager's advert was signed by a node of the site that its mandate names.
func (ms mandates) isMandated(now mono.Instant, l *member.Link, ad *wire.Advert) bool {
	if !ms.overlay.SignedBy(now, l, ad.Primary, ad.Author, ad) {
		return false
	}
	if m := ad.Mandate; m.Job != ad.Job || m.Site != ad.Author.Site || !ms.isSigned(m) {
		ms.overlay.ReportViolation(l, member.ReasonMandate, "node "+ad.Primary.Short()+" manages a job without a launcher's mandate")
		return false
	}
	return true
}

// isSigned reports whether a launcher has signed a mandate.
func (ms mandates) isSigned(m *wire.Mandate) bool {
	return m.Author != nil && m.Author.Role == wire.RoleLauncher && ms.overlay.Config.Verify.Verify(m.Author.Card(m.By), m.AppendSigned(nil))
}

// mayGrant returns the reason why this pilot must reject the grant g for its claim c, or "" if it is valid. The
// claim's mandate came with the primary's advert, and was verified with it.
func (ms mandates) mayGrant(now mono.Instant, g *wire.Grant, c *flood.Claim) string {
	m := c.Mandate
	site := ms.overlay.Config.Site
	switch {
	case ms.overlay.RoleOf(c.Primary) == wire.RoleLauncher:
		return ""
	case m == nil:
		return "the primary granted work without a launcher's mandate"
	case !ms.isValidHere(now, m):
		return "the primary's mandate has expired"
	case g.Size > m.Size || g.Workers[len(g.Workers)-1].Rank >= m.Size || len(g.Workers) > int(m.At(site).Workers):
		return "the primary granted more workers than its mandate allows"
	case g.Size != m.Size && g.Program.Table == "":
		return "the primary changed the size of the job"
	case g.Program.Sum() != m.Program:
		return "the primary granted a program that its mandate does not allow"
	case m.Site != site && slices.ContainsFunc(g.From, func(f wire.From) bool { return !f.Root.IsZero() }):
		return "the primary, which is at another site, tried to replace input files"
	}

	return ""
}

// resultsHub returns the hub to which this pilot hands over its workers' results. That is its first hub,
// if the hub is directly linked and at the same site. Otherwise it returns zero.
func (ms mandates) resultsHub() wire.NodeID {
	if ms.overlay.Config.Role != wire.RolePilot || len(ms.overlay.Hubs()) == 0 {
		return wire.NodeID{}
	}
	l := ms.overlay.Link(ms.overlay.Hubs()[0])
	directToHub := l != nil && !l.Routed && l.Peer.Role == wire.RoleHub
	if !directToHub || l.Peer.Site != ms.overlay.Config.Site {
		return wire.NodeID{}
	}
	return l.Peer.ID
}

// SiteHub returns the hub of this pilot's site, or zero if the pilot has no direct link to one.
func (n *Node) SiteHub() wire.NodeID { return n.jobs.mandates.resultsHub() }

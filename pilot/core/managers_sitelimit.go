package core

import (
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A site limits its workers itself, because the manager of a gang may be at another site.

// receiveSiteWorkers enforces the site's limit on workers. A hub counts them, and a pilot obeys its hub. Without this, a
// manager of another site could start more workers here than the mandate allows. See TestSiteEnforcesItsLimit.
func (js *jobs) receiveSiteWorkers(now mono.Instant, from wire.NodeID, site string, m *wire.SiteWorkers) {
	c := js.hosting.job(m.Job)
	worksForManager := c != nil && c.Leadership.Managed()
	if worksForManager && from == js.mandates.resultsHub() {
		c.Limit(now, int(m.Workers), js.out.jobEffects())
		js.hosting.absorb(now)
		return
	}

	role := js.managerRole(m.Job)
	if role == nil {
		return
	}
	isHubOfSender := js.overlay.Config.Role == wire.RoleHub && site == role.Mandate.Site
	if !isHubOfSender {
		return
	}

	delete(role.workers, from)
	room := int(role.Mandate.At(site).Workers)
	for _, n := range role.workers {
		room -= n
	}

	allowed := max(0, min(room, int(m.Workers)))
	role.workers[from] = allowed
	if allowed < int(m.Workers) {
		js.overlay.Send(from, &wire.SiteWorkers{Job: m.Job, Workers: uint32(allowed)})
	}
}

package core

import (
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A primary that takes over learns the state of a sweep from the nodes that have worked for its predecessor.

// A launcherKind says whether a standby manager hears from a launcher that it knows.
type launcherKind uint8

const (
	sameLauncher launcherKind = iota // it knows its own assignments, but not those of a manager
	newLauncher                      // it has attached in place of another, and knows no assignments or partitions
)

// sendSiteTasks tells a launcher that has returned or attached which tasks of a sweep this hub's pilots have. Any of
// them may be silent, also without the hub having noticed yet. For any job, it names the work that has finished.
//
// Without this, the launcher would give the tasks of a suspended pilot to others. See TestAttachToPausedPilot.
func (js *jobs) sendSiteTasks(launcher wire.NodeID, role *managerRole, kind launcherKind) {
	if js.overlay.Config.Role != wire.RoleHub {
		return
	}

	p := js.primary(role.Mandate.Job)
	if p == nil && (kind == sameLauncher || role.Gang != nil) {
		return // this hub has not taken over, so the launcher has made all assignments itself
	}

	m := &wire.SiteTasks{Job: role.Mandate.Job}
	if p != nil {
		m.Finished = wire.TaskSetOf(p.Undelivered())
	}
	if role.Gang != nil {
		js.overlay.Send(launcher, m)
		return
	}

	if p == nil {
		m.Tasks = role.Assigned // the previous launcher's assignments hold
	} else {
		m.Tasks = wire.TaskSetOf(p.Sweep().Dispatcher().Shares.Given())
	}
	if kind == newLauncher {
		m.Share = role.Partition
	}
	js.overlay.Send(launcher, m)
}

// receiveRejoin takes over a node that has worked for the sweep's previous primary.
func (js *jobs) receiveRejoin(now mono.Instant, from wire.NodeID, site string, m *wire.Rejoin) {
	p := js.openPrimary(from, m.Job, 0)
	if p == nil || p.Sweep() == nil {
		return
	}

	// The node's workers have the same limits as those of a claim.
	room := func() int {
		allowed := js.limitClaim(from, site, p, &wire.Claim{Workers: m.Workers})
		return int(allowed.Workers)
	}
	p.Sweep().Rejoin(now, from, site, m, room, js.out.jobEffects())
	js.absorbJob(now, p)
}

// receiveSiteTasks withholds the tasks that the silent pilots of a hub may have; see [jobs.sendSiteTasks].
func (js *jobs) receiveSiteTasks(now mono.Instant, from wire.NodeID, site string, m *wire.SiteTasks) {
	p := js.primary(m.Job)
	if p == nil || p.IsManager() {
		return
	}
	if js.overlay.RoleOf(from) != wire.RoleHub || !p.AllowsSite(site) {
		return
	}

	if len(m.Finished) > 0 {
		p.ExpectResults(site, m.Finished.Ranges(), wire.Reason{Code: wire.ReasonHolderGone})
	}
	if sweep := p.Sweep(); sweep != nil {
		sweep.WithholdAt(now, site, m.Tasks.Ranges())
		sweep.Place(now, m.Share.Ranges())

		// No pilot will report from a site whose pilots are all queued. See TestQueuedSiteConfirms. A hub that this
		// launcher has appointed may have replaced a dead one, whose pilots it does not know. See TestNewHubDoesNotConfirm.
		isIdle := len(m.Tasks) == 0 && len(m.Finished) == 0
		if isIdle && !p.appointer.appointed(js.overlay.Describe(from)) {
			sweep.Dispatcher().Takeover.SiteAnswers(now, site)
		}
	}
}

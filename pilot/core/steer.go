package core

import (
	"slices"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// The user may close the laptop right after changing a running sweep. Each change therefore starts a new revision of
// the managers' appointments, which are sent at once and confirmed.

// LimitWorkers sets the number of workers of a sweep that the launcher n manages; see [job.Sweep.Limit].
func LimitWorkers(n *Node, now mono.Instant, id wire.JobID, workers int) {
	if p := n.jobs.primary(id); p != nil && p.Sweep() != nil {
		p.Sweep().Limit(now, workers, n.jobs.out.jobEffects())
		p.appointer.revise(now)
		n.jobs.absorbJob(now, p)
	}
	n.settle(now)
}

// DropSite makes the workers of all sweeps at a site exit after their current tasks. No job of the launcher n gets workers
// there again.
func DropSite(n *Node, now mono.Instant, site string) {
	js := &n.jobs
	js.dropped = append(js.dropped, site)
	for _, p := range slices.Clone(js.primaries) {
		if p.Sweep() != nil {
			p.Sweep().RetireAt(now, site, js.out.jobEffects())
			p.appointer.revise(now)
			js.absorbJob(now, p)
		}
	}
	n.settle(now)
}

// A batchJob identifies a job of a site's scheduler.
type batchJob struct{ site, id string }

// DropBatchJobs gives no further workers to the pilots of batch jobs that the launcher n is cancelling. A scheduler may
// start such a job before it gets the cancellation, and its pilot would then begin tasks that it cannot finish.
// See TestJobStartsWhileItIsCancelled.
func DropBatchJobs(n *Node, site string, ids []string) {
	for _, id := range ids {
		n.jobs.droppedJobs[batchJob{site, id}] = true
	}
}

// ForgetSite tells the sweeps of the launcher n that a dropped site is clean, so that none of its nodes will report.
func ForgetSite(n *Node, now mono.Instant, site string) {
	for _, p := range n.jobs.primaries {
		if p.Sweep() != nil {
			p.Sweep().Dispatcher().Takeover.Forget(site)
		}
	}
	n.settle(now)
}

// Reappoint passes the present limits of the sites to the managers of all sweeps of the launcher n.
func Reappoint(n *Node, now mono.Instant) {
	for _, p := range n.jobs.primaries {
		if p.Sweep() != nil {
			p.appointer.revise(now)
		}
	}
	n.jobs.tickSoon(now)
	n.settle(now)
}

func (js *jobs) isDropped(site string) bool { return slices.Contains(js.dropped, site) }

// revise schedules appointments with a new revision.
func (a *appointer) revise(now mono.Instant) {
	if a != nil {
		a.revision++
		a.next = now
	}
}

// reviseAfterReturns starts a new revision when pilots without workers have returned their waiting tasks. Those would
// otherwise stay in the share of a site that must not run them. See TestLowerLimit.
func (a *appointer) reviseAfterReturns(now mono.Instant) {
	if a.revision == 0 {
		return
	}
	stranded, _ := a.primary.Sweep().Dispatcher().Stranded()
	if stranded < a.stranded {
		a.revise(now)
	}
	a.stranded = stranded
}

// receiveAppointed records the confirmation of a standby manager.
func (js *jobs) receiveAppointed(from wire.NodeID, m *wire.Appointed) {
	if p := js.primary(m.Job); p != nil && p.appointer.appointed(js.overlay.Describe(from)) {
		p.appointer.confirmed[from] = m.Revision
	}
}

// SitesUnawareOfLimits returns the sorted names of the sites that might exceed the limits of a sweep if the launcher n
// left now.
func SitesUnawareOfLimits(n *Node) (sites []string) {
	for _, p := range n.jobs.primaries {
		if p.Sweep() != nil && p.Ended() == nil {
			sites = slices.Concat(sites, p.Sweep().UnawareSites(), p.appointer.unawareSites())
		}
	}
	slices.Sort(sites)
	return slices.Compact(sites)
}

// unawareSites returns the sites whose managers may lack the newest revision.
func (a *appointer) unawareSites() (sites []string) {
	if a == nil || a.revision == 0 {
		return nil
	}

	tasks := a.primary.Sweep().Dispatcher()
	stranded, sites := tasks.Stranded()
	isRevisionDue := stranded < a.stranded

	// The managers of an earlier launcher stand by until this one has replaced their appointments.
	sites = append(sites, tasks.Takeover.Unheard()...)
	if a.primary.InRollCall() {
		sites = append(sites, a.earlier...)
	}

	isBehind := func(id wire.NodeID) bool { return isRevisionDue || a.confirmed[id] != a.revision }
	for _, site := range a.sites {
		if a.isSilent(site.Name) || slices.ContainsFunc(a.managers[site.Name], isBehind) {
			sites = append(sites, site.Name)
		}
	}
	return sites
}

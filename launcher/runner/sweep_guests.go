package runner

import (
	"fmt"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// hasOwnSites reports whether the user's own sites can take tasks over from guests, now or later.
func (s *sweepRun) hasOwnSites() bool {
	j := s.j
	if !j.job.Guests {
		return false
	}
	allowed := slices.DeleteFunc(slices.Clone(j.session.Requests()), func(r sites.PilotRequest) bool { return !j.job.AllowsSite(r.Site.Name) })
	return sites.CapacityOf(j.job.Needs(), allowed).Err() == nil && j.demand.HasOwnSites()
}

// watchOwnSites tells the dispatcher whether the user's own sites can run tasks, and tells the sites whether
// a task waits for them.
func (s *sweepRun) watchOwnSites() {
	j := s.j
	if !j.job.Guests {
		return
	}
	available := s.hasOwnSites()
	j.agent.Do(func(now time.Duration, n *core.Node) {
		n.SetOwnSites(now, j.jobID, available)
		if d := n.Dispatcher(j.jobID); d != nil {
			j.demand.NeedOwnSite(d.Guests.WaitsForOwnSite())
		}
	})
}

// spareWorkers returns the number of workers that the sweep may have beyond Job.Workers. The user's own sites
// need one to repeat a task that a guest does not finish. It is not added to the limit of -j.
func (s *sweepRun) spareWorkers() int {
	limit := s.tasks.MaxConcurrent
	if !s.j.job.Guests || limit > 0 && limit < s.tasks.Count() {
		return 0
	}
	return 1
}

// warnFailedAtGuest reports tasks that run again because they have failed at a guest.
func (s *sweepRun) warnFailedAtGuest(e core.TasksAgain) {
	for _, t := range e.Ended {
		how := fmt.Sprintf("exit status %d", exitOf(t.Exit))
		if t.Exit.OK() {
			how = "some files could not be sent"
		} else if t.Exit.Reason != wire.ExitProgram {
			how = format.Reason(t.Exit.Reason.Why())
		}
		text := fmt.Sprintf("it failed at a guest (%s), so it runs again at your own sites", how)
		s.j.warnings.add(s.j.events, warning{aboutTask, text}, s.tasks.Number(int(t.Index)), e.Peer.Site)
	}
}

package sweep

import (
	"cmp"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/workload"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// hosts connects the dispatcher with the sites. It tells the dispatcher which hosts and sites it may wait for, and
// passes the dispatcher's demand to the sites. Only the queue's goroutine may call the methods that change it.
type hosts struct {
	job      *workload.Job
	id       wire.JobID
	demand   demand
	requests func() []sites.PilotRequest
	do       func(func(mono.Instant, *core.Node))
	emit     func(record.EventData)

	tried  map[string][]string // the first two hosts of each site that have ended a task
	proven map[string]bool     // the sites at which a task has succeeded
}

// demand is the part of [session.Demand] that hosts uses.
type demand interface {
	Untried(tried map[string][]string, proven map[string]bool) time.Duration
	NeedAnotherHost(need bool)
	NoteProgress(site, host string)

	HasOwnSites() bool
	NeedOwnSite(need bool)
}

// initialWait keeps a sweep from giving up before [hosts.update] was first called.
const initialWait = 5 * time.Second

// ended records that tasks have ended on a pilot.
func (h *hosts) ended(p wire.Peer, list []wire.TaskEnd) {
	h.proven[p.Site] = h.proven[p.Site] || slices.ContainsFunc(list, func(e wire.TaskEnd) bool { return e.Exit.OK() })
	if slices.ContainsFunc(list, func(e wire.TaskEnd) bool { return e.Exit.OK() || e.Exit.Why.IsZero() }) {
		h.demand.NoteProgress(p.Site, p.Name)
	}

	names := h.tried[p.Site]
	isNew := len(names) < 2 && !slices.Contains(names, p.Name)
	if p.Role == wire.RolePilot && isNew {
		h.tried[p.Site] = append(names, p.Name)
		h.update()
	}
}

// update tells the dispatcher which hosts are yet to come, and tells the sites whether it waits for one.
func (h *hosts) update() {
	wait := h.demand.Untried(h.tried, h.proven)
	h.do(func(now mono.Instant, n *core.Node) {
		n.ExpectHosts(now, h.id, wait)
		if d := n.Dispatcher(h.id); d != nil {
			h.demand.NeedAnotherHost(d.Hosts.Awaiting() && wait > 0)
		}
	})
}

// notice reports a decision of the dispatcher.
func (h *hosts) notice(e core.SweepNotice) {
	e.Reason.Name = cmp.Or(e.Peer.Name, "a host")
	text := format.Reason(e.Reason)

	if e.Reason.Code == wire.ReasonHostRecovered {
		h.emit(record.Noted{Site: e.Peer.Site, Text: text})
		return
	}
	h.emit(record.Warned{Site: e.Peer.Site, Text: text})
}

// hasOwnSites reports whether the user's own sites can take tasks over from guests, now or later.
func (h *hosts) hasOwnSites() bool {
	if !h.job.Guests {
		return false
	}
	allowed := slices.DeleteFunc(slices.Clone(h.requests()), func(r sites.PilotRequest) bool { return !h.job.AllowsSite(r.Site.Name) })
	return sites.CapacityOf(h.job.Needs(), allowed).Err() == nil && h.demand.HasOwnSites()
}

// watchOwnSites tells the dispatcher whether the user's own sites can run tasks, and tells the sites whether
// a task waits for them.
func (h *hosts) watchOwnSites() {
	if !h.job.Guests {
		return
	}

	available := h.hasOwnSites()
	h.do(func(now mono.Instant, n *core.Node) {
		n.SetOwnSites(now, h.id, available)
		if d := n.Dispatcher(h.id); d != nil {
			h.demand.NeedOwnSite(d.Guests.WaitsForOwnSite())
		}
	})
}

// spareWorkers returns the number of workers that a sweep may have beyond Job.Workers. The user's own sites
// need one to repeat a task that a guest does not finish. It is not added to the limit of -j.
func spareWorkers(job *workload.Job) int {
	limit := job.Sweep.MaxConcurrent
	limited := limit > 0 && limit < job.Sweep.Count()
	if !job.Guests || limited {
		return 0
	}
	return 1
}

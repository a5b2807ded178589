package runner

import (
	"cmp"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// sweepHosts connects the dispatcher's judgement of hosts and tasks with the sites and the user. Only the goroutine
// that runs [sweepRun.processEvents] calls its methods.
type sweepHosts struct {
	j        *jobRun
	tried    map[string][]string // the first two hosts of each site that have ended a task
	proven   map[string]bool     // the sites at which a task has succeeded
	isolates bool                // the sweep has begun to isolate tasks that may kill pilots
}

// initialWait keeps a sweep from giving up before [sweepHosts.update] was first called.
const initialWait = 5 * time.Second

// ended records that tasks have ended on a pilot.
func (h *sweepHosts) ended(p wire.Peer, list []wire.TaskEnd) {
	h.proven[p.Site] = h.proven[p.Site] || slices.ContainsFunc(list, func(e wire.TaskEnd) bool { return e.Exit.OK() })
	if slices.ContainsFunc(list, func(e wire.TaskEnd) bool { return e.Exit.OK() || e.Exit.Why.IsZero() }) {
		h.j.demand.Forgive(p.Site)
	}
	if names := h.tried[p.Site]; p.Role == wire.RolePilot && len(names) < 2 && !slices.Contains(names, p.Name) {
		h.tried[p.Site] = append(names, p.Name)
		h.update()
	}
}

// update tells the dispatcher which hosts are yet to come, and tells the sites whether it waits for one.
func (h *sweepHosts) update() {
	j := h.j
	wait := j.demand.Untried(h.tried, h.proven)
	j.agent.Do(func(now time.Duration, n *core.Node) {
		n.ExpectHosts(now, j.jobID, wait)
		if d := n.Dispatcher(j.jobID); d != nil {
			j.demand.NeedAnotherHost(d.Hosts.Awaiting() && wait > 0)
		}
	})
}

// notice reports a decision of the dispatcher.
func (h *sweepHosts) notice(e core.SweepNotice) {
	e.Reason.Name = cmp.Or(e.Peer.Name, "a host")
	text := format.Reason(e.Reason)
	switch e.Reason.Code {
	case wire.ReasonHostRecovered:
		h.j.events.Emit(record.Noted{Site: e.Peer.Site, Text: text})
		return
	case wire.ReasonIsolating:
		if !h.isolates { // only once, because the site may kill its pilots regardless of their tasks
			h.j.demand.Forgive(e.Peer.Site)
		}
		h.isolates = true
	}
	h.j.events.Emit(record.Warned{Site: e.Peer.Site, Text: text})
}

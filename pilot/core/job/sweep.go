package job

import (
	"cmp"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core/sweep"
)

// The workers of a sweep are like those of any job, but that none of them is ever done: one that has
// ended is lost, and its rank starts again as long as there are tasks. Which tasks they run is the
// matter of a [sweep.Dispatcher], and when the job ends is, too.

// Hosts says how the primary finds out on which host a pilot is.
func (p *Primary) Hosts(name func(pilot wire.NodeID) string) { p.host = name }

func (p *Primary) hostOf(pilot wire.NodeID) string {
	if p.host == nil {
		return pilot.String()
	}
	return cmp.Or(p.host(pilot), pilot.String())
}

// sweeping does something with the tasks of a sweep, and what follows from it.
func (p *Primary) sweeping(now time.Duration, fx *Effects, do func(d *sweep.Dispatcher, sx *sweep.Effects)) {
	if p.sweep == nil || p.end != nil {
		return
	}
	var sx sweep.Effects
	do(p.sweep, &sx)
	for _, o := range sx.Orders {
		fx.send(o.To, o.Msg)
	}
	fx.InputRequests = append(fx.InputRequests, sx.InputRequests...)
	fx.BundleCollects = append(fx.BundleCollects, sx.BundleCollects...)
	if !p.IsManager() { // the launcher alone counts results
		fx.TasksAgain = append(fx.TasksAgain, sx.Again...)
		fx.TasksDone = append(fx.TasksDone, sx.Done...)
	}
	for _, b := range sx.Broken {
		if m := p.pilots[b.Node]; m != nil {
			p.shun(now, m, b.Reason, fx)
			p.dismiss(now, m, b.Reason, fx)
		}
	}
}

// offerWorkers tells how many workers a pilot has for tasks.
func (p *Primary) offerWorkers(now time.Duration, m *member, fx *Effects) {
	if p.sweep == nil || p.stopping != nil {
		return
	}
	n := 0
	for _, i := range m.live {
		if p.ranks[i].state < rankExited {
			n++
		}
	}
	p.sweep.Locate(m.id, m.site)
	p.sweeping(now, fx, func(d *sweep.Dispatcher, sx *sweep.Effects) { d.Slots(now, m.id, p.hostOf(m.id), n, sx) })
}

// dismiss ends the workers of a pilot, for which there are no tasks.
func (p *Primary) dismiss(now time.Duration, m *member, why wire.Reason, fx *Effects) {
	for _, i := range slices.Clone(m.live) {
		p.update(fx, i, Stopped, why)
		p.leave(now, i, true, fx)
		p.reopen(i)
	}
}

// TaskReport takes what a pilot tells of its tasks, or the hub of a site of those of pilots that had to leave.
// Keeps is that site; it is empty when a pilot reports.
func (p *Primary) TaskReport(now time.Duration, from wire.NodeID, keeps string, rep *wire.TaskReport, fx *Effects) {
	p.sweeping(now, fx, func(d *sweep.Dispatcher, sx *sweep.Effects) {
		managers := p.spec.Beat > 0
		if managers && keeps != "" {
			d.Locate(from, keeps)
			d.AddHolder(from, true)
		}
		for i := range rep.Bundles {
			b := &rep.Bundles[i]
			if keeps != "" && d.Site(b.Of) == keeps {
				d.AddHolder(from, managers)
			} else {
				b.Of = wire.NodeID{} // nobody else's word counts for a pilot's tasks
			}
		}
		d.Report(now, from, rep, sx)
	})
	p.changed(now)
	p.finish(now, fx)
}

// Prepared answers a [sweep.InputRequest].
func (p *Primary) Prepared(now time.Duration, batch uint64, root, times wire.Digest, err string, fx *Effects) {
	p.sweeping(now, fx, func(d *sweep.Dispatcher, sx *sweep.Effects) { d.Prepared(now, batch, root, times, err, sx) })
	p.finish(now, fx)
}

// Gathered answers a [sweep.BundleCollect].
func (p *Primary) Gathered(now time.Duration, node wire.NodeID, bundle uint64, err string, fx *Effects) {
	p.sweeping(now, fx, func(d *sweep.Dispatcher, sx *sweep.Effects) { d.Gathered(now, node, bundle, err, sx) })
	if p.stopping != nil && err == "" { // after a night there are thousands
		p.deadline = max(p.deadline, now+collectTime)
	}
	p.changed(now)
	p.finish(now, fx)
}

// Recorded answers a [sweep.Done].
func (p *Primary) Recorded(now time.Duration, node wire.NodeID, bundle uint64, fx *Effects) {
	p.sweeping(now, fx, func(d *sweep.Dispatcher, _ *sweep.Effects) { d.Recorded(now, node, bundle) })
	p.finish(now, fx)
}

// Tasks says how many tasks of a sweep are where; false means that the job is none.
func (p *Primary) Tasks() (sweep.Summary, bool) {
	if p.sweep == nil {
		return sweep.Summary{}, false
	}
	return p.sweep.Summary(), true
}

// tickSweep lets time pass for the tasks, and ends workers that have nothing to do any more.
func (p *Primary) tickSweep(now time.Duration, fx *Effects) {
	p.sweeping(now, fx, func(d *sweep.Dispatcher, sx *sweep.Effects) {
		for _, m := range p.list {
			// It answers each Renew. Time alone says nothing: this machine may have slept.
			if silent := time.Duration(m.unheard)*RenewEvery(p.spec.Shortest) > 3*RenewEvery(p.spec.Lease); silent != m.silent {
				m.silent = silent
				d.Silent(m.id, silent)
			}
		}
		d.Tick(now, sx)
	})
	if p.sweep == nil || p.stopping != nil || p.end != nil {
		return
	}
	for _, id := range p.sweep.Unused(now) {
		if m := p.pilots[id]; m != nil {
			p.dismiss(now, m, wire.Reason{Code: wire.ReasonNoMoreTasks}, fx)
		}
	}
}

// busy reports whether the job has something at a pilot.
func (p *Primary) busy(m *member) bool {
	return len(m.live) > 0 || len(m.claims) > 0 || len(m.stops) > 0 || p.sweep != nil && p.sweep.Busy(m.id)
}

// finishSweep ends a sweep when nothing is left to be done.
func (p *Primary) finishSweep(now time.Duration, fx *Effects) {
	switch {
	case p.IsManager():
	case p.stopping == nil && !p.sweep.Stopped().IsZero():
		p.halt(now, *p.sweepVerdict(), fx)
	case p.sweep.Ended() && (p.stopping == nil || p.left == 0):
		p.close(now, fx)
	case p.starved && p.stopping == nil:
		p.Cancel(now, Sites, false, fx)
	}
}

// sweepVerdict is the outcome of a sweep whose tasks have all come to an end, or no more of which
// are started.
func (p *Primary) sweepVerdict() *End {
	s := p.sweep.Summary()
	status, limit := p.sweep.Status()
	reason := wire.Reason{Code: wire.ReasonTasksFailed, Number: int64(s.Failed), Total: int64(s.Tasks)}.Because(p.sweep.Stopped())
	switch {
	case s.Failed == 0:
		return &End{Outcome: OK}
	case limit:
		reason.Time = p.spec.Program.Walltime
		return &End{Outcome: Limit, Exit: ExitLimit, Reason: reason}
	case status == 0: // none by its program
		return &End{Outcome: Sites, Exit: ExitSites, Reason: reason}
	}
	return &End{Outcome: App, Exit: status, Reason: reason}
}

// Tasks takes a primary's message about the tasks of a sweep.
func (c *Pilot) Tasks(now time.Duration, m *wire.Tasks, fx *Effects) {
	c.queueing(fx, func(sx *sweep.Effects) { c.queue.Tasks(now, m, sx) })
}

// queueing does something with the tasks of a sweep, if the job is one.
func (c *Pilot) queueing(fx *Effects, do func(sx *sweep.Effects)) {
	if c.queue == nil {
		return
	}
	var sx sweep.Effects
	do(&sx)
	for _, r := range sx.Reports {
		fx.send(c.primary, r)
	}
	fx.TaskBatches = append(fx.TaskBatches, sx.TaskBatches...)
	fx.BundleAcks = append(fx.BundleAcks, sx.BundleAcks...)
}

// TasksEnded takes the executor's next bundle.
func (c *Pilot) TasksEnded(now time.Duration, b wire.Bundle, fx *Effects) {
	c.queueing(fx, func(sx *sweep.Effects) { c.queue.Ended(now, b, sx) })
}

// Recall takes back the tasks that have not begun, for the pilot leaves. It reports whether that was all
// that the workers had to do.
func (c *Pilot) Recall(fx *Effects) bool {
	c.queueing(fx, func(sx *sweep.Effects) { c.queue.Drain(sx) })
	return c.queue != nil && c.queue.Idle()
}

package provision

import (
	"cmp"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/launcher/provision/internal/queue"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// pilotUp records a pilot that has joined, and reports its wall time and the new counts.
func (l *queueLoop) pilotUp(p wire.Peer) {
	d := l.d
	if l.route == routeUntested {
		l.route = routeNetwork
	}

	isRerun := l.queue.Up(time.Now(), gat.JobID(p.Job), p.ID, int(p.Offer.Cores))
	if isRerun {
		d.log.Info("the scheduler reran a job", "job", p.Job, "node", p.Name)
	}
	l.session.pilots = append(l.session.pilots, p)
	l.checkGrant(p)

	d.deps.Observer.Lasts(time.Now(), p, l.walltime(), cmp.Or(d.config.Walltime, d.choice.longest().MaxWalltime))
	counts := l.queue.Counts()
	d.status.change(func(c *record.SiteChanged) {
		countUp(c, p)
		c.Queued = counts.Queued
		c.Held = counts.Held
	})
}

// walltime returns the wall time that a pilot of the site probably has. Zero means no limit, or an unknown one.
func (l *queueLoop) walltime() time.Duration {
	d := l.d
	return cmp.Or(time.Duration(d.lastWalltime.Load()), d.config.Walltime, d.choice.chosen.MaxWalltime)
}

// pilotDown tells the queue that a pilot is gone, and why.
func (l *queueLoop) pilotDown(p wire.Peer, reason wire.Reason) {
	d := l.d
	l.checkProgress() // the pilot's last tasks count before its end does

	// After an outage, the news of a pilot's end may arrive before the results that it has left at the hub.
	if !d.login.lastHubLoss().IsZero() {
		l.reportsDueAt = time.Now().Add(wakeSettle)
	}

	why := queue.Lost
	if reason.Code == wire.ReasonNoWork {
		why = queue.Deserted
	}
	if l.wasUnneeded(p, reason) {
		why = queue.Unneeded
		l.revokeToken(p)
	}

	// These reasons take precedence.
	switch reason.Code {
	case wire.ReasonWalltime, wire.ReasonLifetime:
		why = queue.Expired
		l.revokeToken(p)
	case wire.ReasonRequeued:
		why = queue.Restarted
		d.log.Info("the scheduler reran a job", "job", p.Job, "node", p.Name)
	}

	// A pilot that has timed out may still be running. Without this, its job would keep its node, or be rerun beside its
	// replacement. See TestNodeOfClusterDies.
	if timedOut(reason) {
		var keepUntil time.Time
		if d.login.recentlyDisconnected() { // the end of an outage may bring the pilot back too
			keepUntil = time.Now().Add(rejoinTime)
		}
		l.queue.OutdateJobOf(p.ID, keepUntil)
	}
	l.queue.Down(time.Now(), p.ID, why)
	l.session.pilots = slices.DeleteFunc(l.session.pilots, func(other wire.Peer) bool { return other.ID == p.ID })
}

// wasUnneeded reports whether a pilot was expected to leave for lack of work, so that its end is no setback.
func (l *queueLoop) wasUnneeded(p wire.Peer, reason wire.Reason) bool {
	if reason.Code == wire.ReasonNoWork {
		// While the launcher was disconnected, the hub may have released the pilot.
		wasReleased := l.queue.Released(p.ID) || l.d.login.recentlyDisconnected()
		if wasReleased {
			return true
		}
	}
	return l.d.leftIdle(reason)
}

// releaseIdle asks the pilots of a sweep to leave if they have no work, and no task waits for them. A later retry gets a
// new pilot if it must. Spared pilots get no further tasks, and leave in the same way.
func (l *queueLoop) releaseIdle() {
	d := l.d
	if l.sleep.catchingUp || d.owner.work.Err() != nil {
		return
	}

	load := d.deps.Demand.Workload()
	surplus := l.queue.Release(false)
	leaving := l.queue.Release(load.OnlySweep && load.Waiting == 0)
	leaving = append(leaving, l.unneededAdditions()...)
	if len(leaving) > 0 {
		d.deps.Node.Do(func(now mono.Instant, n *core.Node) {
			n.Spare(now, surplus)
			n.Release(now, leaving)
		})
	}
}

// successorLead returns how long before the end of a sweep's pilot its successor is submitted. The two may run at the
// same time for a moment, so the result is zero if the user or an administrator has limited the number of pilots.
func (l *queueLoop) successorLead() time.Duration {
	mayBeLimited := l.d.head.limitsPilots() || l.rules.onlyLarge // a limit of the compute nodes shows only in their refusals
	if !l.adapts() || mayBeLimited {
		return 0
	}
	return l.queue.SuccessorLead(time.Now())
}

// findEnding tells the queue which pilots of a sweep need their successors now.
func (l *queueLoop) findEnding() {
	d := l.d
	if !l.isActive() || !l.workload().OnlySweep {
		return
	}
	lead := l.successorLead()
	if lead == 0 {
		l.queue.Sizes.SetEnding(nil) // a limit on pilots may have shown only now
		return
	}

	d.deps.Node.Do(func(now mono.Instant, n *core.Node) {
		var ending []wire.NodeID
		for _, p := range core.HostsOf(n, d.Name()).EndingBy(now.Add(lead)) {
			ending = append(ending, p.ID)
		}
		d.call(func(l *queueLoop) { l.queue.Sizes.SetEnding(ending) })
	})
}

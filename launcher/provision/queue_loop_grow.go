package provision

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// growth is the launcher's record of the [wire.GrowOrder] at the site's hub. The order instructs the hub
// to replace lost pilots and to cancel surplus ones while the launcher is disconnected.
type growth struct {
	scripts     map[bool]*growScript // the commands with which the hub submits a pilot, by whether that is small
	unsupported bool                 // the backend cannot generate a job script for the hub to submit
	jobs        []gat.JobID          // the jobs that the hub has submitted
	revoked     []gat.JobID          // the jobs that a person has cancelled, according to the hub

	order   wire.GrowOrder // the last instructions that a hub accepted
	hub     wire.NodeID    // the hub that accepted the last order
	ordered wire.NodeID    // the same, but not reset when the connection breaks
	hubLoss time.Time      // when the connection to the hub last broke, as of the previous check

	first     time.Time   // no order is sent before this time
	sending   bool        // an order is being sent to the hub
	to        wire.NodeID // the hub that the last order was sent to
	sentAt    time.Time   // when that was
	notBefore time.Time   // earliest time of the next order to the same hub, after a failure
	hurries   bool        // the hub lacks a change that the user has made

	settled chan struct{} // closed when the hub needs no further order; nil unless [Site.AwaitHubOrder] waits for that
}

// A growScript holds the commands with which a hub submits a pilot. It does not change.
type growScript struct {
	spec  gat.JobSpec
	texts gat.SubmitScripts
	token string // the name of the join token of the pilots that the script starts
	small bool   // those pilots are small
	hub   wire.NodeID
	made  time.Time
}

// usableScript returns the job script with which the hub submits pilots, or nil if those pilots may no
// longer be able to join. That happens when the script's hub has exited and removed the files, or when
// newer join tokens have displaced the script's token.
func (l *queueLoop) usableScript(hub wire.NodeID, small bool) *growScript {
	s := l.growth.scripts[small]
	if s == nil || s.hub != hub {
		return nil
	}

	tokenIsValid := slices.ContainsFunc(l.issued, func(t wire.Token) bool { return t.Name == s.token })
	if time.Since(s.made) > growRenew || !tokenIsValid {
		return nil
	}
	return s
}

// usesToken reports whether one of the hub's job scripts has the named join token.
func (g *growth) usesToken(name string) bool {
	for _, s := range g.scripts {
		if s.token == name {
			return true
		}
	}
	return false
}

// settle ends the waits for the hub's order.
func (g *growth) settle() {
	g.hurries = false
	if g.settled != nil {
		close(g.settled)
		g.settled = nil
	}
}

// checkHubLoss notices that the connection to the hub has broken. The launcher must then contact the hub again, because
// that may have submitted or cancelled jobs.
func (l *queueLoop) checkHubLoss() {
	g := &l.growth
	loss := l.d.login.lastHubLoss()
	if loss.Equal(g.hubLoss) {
		return
	}

	g.hubLoss = loss
	g.hub = wire.NodeID{}
	if g.order.Seq > 0 { // a hub with an order may cancel jobs, and that must not count as a person's cancellation
		l.queue.Ends.Unwatch()
	}
}

// updateOrder sends the hub new instructions for submitting and cancelling pilots (a [wire.GrowOrder]) if
// it needs them. If it is too early for that, it returns when to try again.
func (l *queueLoop) updateOrder(now time.Time) (again time.Time) {
	d := l.d
	g := &l.growth
	if g.unsupported || l.route == routeInside {
		d.hubGetsNoOrder.Store(true)
		g.settle()
		return time.Time{}
	}

	hub := d.head.linkedHub()
	hasWork := l.submissions > 0 && !d.deps.Demand.Over()
	if hub.IsZero() || !hasWork {
		return time.Time{}
	}
	if g.sending || l.sleep.catchingUp {
		return time.Time{}
	}
	if l.submitting {
		// Wait for the submission: otherwise the hub would not know the new jobs, and would submit them
		// again.
		return time.Time{}
	}

	if g.first.IsZero() {
		g.first = now
		if d.cfg.Poll == 0 {
			g.first = now.Add(growFirst)
		}
	}
	if now.Before(g.first) {
		return g.first
	}

	o := l.orderNow()
	d.hubGetsNoOrder.Store(o == nil)
	l.checkHubLoss()
	if o == nil || l.hubHas(hub, o) {
		g.settle()
		return now.Add(growRenew / 4)
	}
	due := g.sentAt.Add(g.orderPause())
	if g.notBefore.After(due) {
		due = g.notBefore
	}
	if g.to == hub && now.Before(due) {
		return due
	}

	o.Seq = g.order.Seq + 1
	g.sentAt = now
	g.notBefore = time.Time{}
	g.sending = true
	g.to = hub
	withSmall := l.queue.Sizes.Terms().Small
	d.owner.spawn(func(ctx context.Context) {
		accepted, err := d.sendOrder(ctx, hub, o, withSmall)
		d.call(func(l *queueLoop) { l.orderSent(o, accepted, err) })
	})
	return time.Time{}
}

// orderNow returns the instructions that the hub should follow if the launcher disconnected now. It
// returns nil if a [wire.GrowOrder] cannot express the current state.
func (l *queueLoop) orderNow() *wire.GrowOrder {
	d := l.d
	o := &wire.GrowOrder{Interval: growEvery, Away: growOfflineAfter, TTL: growTTL}
	if d.cfg.Poll > 0 {
		o.Interval = d.cfg.Poll
		o.Away = growOfflineAfter / 2
	}

	jobs := l.queue.Useful()
	if len(jobs) > wire.MaxGrowJobs {
		return nil
	}
	for _, id := range jobs {
		switch {
		case !wire.IsGrowJob(string(id)):
			return nil
		case l.queue.Sizes.IsSpared(id), l.queue.Sizes.IsUnfit(id):
			o.Sizes.SparedJobs = append(o.Sizes.SparedJobs, string(id))
		case l.queue.Sizes.IsSmall(id), l.queue.Sizes.IsUndersized(id):
			o.Sizes.SmallJobs = append(o.Sizes.SmallJobs, string(id))
		default:
			o.Jobs = append(o.Jobs, string(id))
		}
	}

	terms := l.queue.Sizes.Terms()
	o.Workers = uint32(min(l.queue.Wanted(), wire.MaxCounted))
	o.Sizes.Cores = uint32(terms.Cores)
	o.Sizes.Each = uint32(terms.Each)
	o.Sizes.UsesAllCores = terms.UsesAllCores
	o.Wait = min(l.successorLead(), wire.MaxTime)

	// A hub cannot enforce a limit on core hours, or track jobs with several pilots.
	o.Submits = l.queue.Err() == nil && d.config.MaxCoreHours == 0 && d.config.Shape != gat.Multi
	return o
}

// hubHas reports whether a hub already follows the order o, with job scripts that are up to date.
func (l *queueLoop) hubHas(hub wire.NodeID, o *wire.GrowOrder) bool {
	g := &l.growth
	needsSmall := l.queue.Sizes.Terms().Small
	if submitsSmall := g.order.Sizes.SubmitSmall != ""; submitsSmall != needsSmall {
		return false
	}

	hasSmallScript := !needsSmall || l.d.current(l.usableScript(hub, true))
	hasScripts := hasSmallScript && l.d.current(l.usableScript(hub, false))
	return g.hub == hub && sameOrder(o, &g.order) && hasScripts
}

// sameOrder reports whether two sets of instructions for a hub have the same jobs and pilot counts.
func sameOrder(a, b *wire.GrowOrder) bool {
	sameOthers := slices.Equal(a.Sizes.SmallJobs, b.Sizes.SmallJobs) && slices.Equal(a.Sizes.SparedJobs, b.Sizes.SparedJobs)
	sameJobs := slices.Equal(a.Jobs, b.Jobs) && sameOthers
	sameCounts := a.Workers == b.Workers && a.Sizes.Each == b.Sizes.Each

	// The wait grows all the time while a job is queued, so only a large change is worth a new order.
	similarWait := max(a.Wait, b.Wait) <= max(2*min(a.Wait, b.Wait), growEvery)
	sameRights := a.Submits == b.Submits && (a.Wait == 0) == (b.Wait == 0)
	return sameJobs && sameCounts && similarWait && sameRights
}

// orderSent records the result of sending instructions to the hub with [queueDriver.sendOrder].
func (l *queueLoop) orderSent(o *wire.GrowOrder, accepted bool, err error) {
	d := l.d
	g := &l.growth
	g.sending = false
	g.unsupported = errors.Is(err, gat.ErrCannot)
	g.hub = wire.NodeID{}
	if accepted {
		l.queue.Ends.Watch(time.Now(), g.ordered == g.to) // only the same hub knows which jobs it has cancelled
		g.order = *o
		g.hub = g.to
		g.ordered = g.to
	}
	if err != nil && d.owner.work.Err() == nil {
		g.notBefore = time.Now().Add(growRetry)
		d.log.Info("cannot send the grow order to the hub", "error", err)
	}
}

package budget

import (
	"fmt"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

type state int

const (
	booting   state = iota
	ready           // the launcher has logged in to the instance
	serving         // the instance's pilot has joined
	finishing       // the instance's pilot takes no new work
	relaying        // the instance's pilot has exited, but a hub on it may still be needed
	ending
	gone
)

// An Instance is a cloud instance that has appeared in a listing.
type Instance struct {
	iaas.Resource // the instance's entry in the provider's latest listing
	Order         *Order
	Cost          iaas.Money // upper bound on the cost; equals the reserved amount until the instance is gone

	state             state
	since             time.Time  // when the current state began; in state serving, when the instance last had work
	due               time.Time  // earliest time of the next call to terminate the instance
	lastListed        time.Time  // time of the last provider listing that included the instance
	traffic           iaas.Money // upper bound on the cost of the instance's network traffic
	connectEmitted    bool       // the caller has been asked to log in to the instance (see Effects.Connect)
	joined            time.Time
	worked            bool // the instance was busy for at least a minute, so its workers did not just fail at startup
	pilotFailed       bool // the instance remains only until its hub has delivered its results
	terminateAccepted bool // the provider has accepted a terminate call
	neglected         bool // the launcher has slept while the instance waited for its pilot
	mayHoldResults    bool // the instance is the head, and the site had work when it last reported
}

// A Loss is the end of a head that the launcher had not released.
type Loss struct {
	iaas.Resource      // only the ID is set if the provider no longer lists the instance
	Expired       bool // the instance's lifetime is over
}

// noteWork records whether results may reach the head without the launcher's knowledge.
func (planner *Planner) noteWork(d Demand) {
	if head := planner.head; head != nil {
		hasWork := planner.has(func(in *Instance) bool { return d.Busy[in.ID] })
		head.mayHoldResults = hasWork || (d.Unknown && head.mayHoldResults)
	}
}

// lose is like [Planner.end] for an instance that ends whether or not it has results.
func (planner *Planner) lose(in *Instance, expired bool) {
	if in.mayHoldResults {
		planner.fx.Lost = append(planner.fx.Lost, Loss{in.Resource, expired})
	}
	planner.end(in)
}

// Listed updates the planner with a listing of the site's instances.
func (planner *Planner) Listed(l iaas.Listing) {
	for _, t := range l.Resources {
		if t.Kind == iaas.KindInstance && t.Order >= 1 && t.Order <= len(planner.orders) {
			planner.observe(l.Now, t)
		}
	}
	for _, in := range planner.live {
		if in.state == ending && in.terminateAccepted && l.Now.Sub(in.lastListed) >= iaas.Lag {
			planner.markGone(l.Now, in)
		}
	}
	planner.live = slices.DeleteFunc(planner.live, func(in *Instance) bool { return in.state == gone })
	for _, o := range planner.orders {
		o.listingGap = o.listingGap || l.Now.Sub(planner.listed) > listingRetention
		o.settle(l.Now, planner.cfg.Fleets)
	}
	planner.listed = l.Now
	planner.listingWanted = false
}

// Slept records that the launcher has slept. It must precede the next listing.
func (planner *Planner) Slept() {
	for _, in := range planner.live {
		in.neglected = in.state < serving
	}
}

// Woke restarts the instances' timeouts after the launcher has slept. It could neither log in to an instance
// nor see it work during that time.
func (planner *Planner) Woke(now time.Time) {
	for _, in := range planner.live {
		in.since = now
		in.worked = in.worked || in.state == serving
	}
}

func (planner *Planner) observe(now time.Time, t iaas.Resource) {
	in := planner.byID[t.ID]
	if in == nil {
		o := planner.orders[t.Order-1]
		in = &Instance{Order: o, Cost: o.Each, since: now}
		if planner.takenOver {
			in.traffic = planner.cfg.trafficCost(o.Traffic)
		}
		overLimit := !o.waiting && !planner.takenOver && planner.Count() >= planner.cfg.Instances
		if o.unseen() == 0 || o.closing || overLimit {
			in.state = ending
		}
		planner.byID[t.ID] = in
		planner.live = append(planner.live, in)
		o.instances = append(o.instances, in)
	}
	if in.state == gone {
		return
	}

	in.Resource = t

	if t.State != iaas.Alive && in.state < ending {
		switch {
		case now.Sub(planner.listed) >= LoginTimeout: // the instance's timers terminated it while the launcher was disconnected
		case in.state == serving && now.Sub(planner.listed) > max(planner.cfg.Idle, 2*slowListInterval): // it has finished its work meanwhile
		case in.state < serving && planner.takenOver: // it was already idle at the take-over
		case in.state < serving && in.neglected: // its timers did not wait for the launcher to wake
		case in.state < serving:
			planner.diagnose(in)
		case in.state == serving:
			why := fmt.Sprintf("it crashed, was terminated by someone else, or used up its traffic quota of %d MB", in.Order.Traffic/1e6)
			if t.Ended.Text != "" {
				why += "; the provider says: " + t.Ended.Message()
			}
			planner.fail(in.Order, fmt.Sprintf("instance %s stopped unexpectedly: %s", in.ID, why))
		}
		planner.lose(in, !now.Before(in.Order.Expires))
	}

	hasAddresses := (t.Public.IsValid() || planner.cfg.Private) && t.Private.IsValid()
	switch {
	case t.State == iaas.Gone:
		planner.markGone(now, in)
		return
	case in.state == booting && !in.connectEmitted && hasAddresses:
		in.connectEmitted = true
		planner.fx.Connect = append(planner.fx.Connect, in)
	}
	in.lastListed = now
}

// diagnose asks the caller why an instance has failed before its pilot joined. One instance of each order is
// enough, because the others have the same settings.
func (planner *Planner) diagnose(in *Instance) {
	if !in.Order.diagnosed {
		in.Order.diagnosed = true
		planner.undiagnosed++
		planner.fx.Diagnose = append(planner.fx.Diagnose, in)
	}
}

// Diagnosed records the explanation for an instance in [Effects.Diagnose].
func (planner *Planner) Diagnosed(in *Instance, reason string) {
	planner.undiagnosed--
	if cause := in.Ended.Cause; cause == iaas.Busy || cause == iaas.Capacity { // not caused by the site's settings
		planner.fail(in.Order, reason)
	} else {
		planner.failEarly(in.Order, reason)
	}
}

// hourly returns the price of the instance's type, or the highest price of its order if the type is unknown.
func (in *Instance) hourly() iaas.Money {
	o := in.Order
	if i := slices.IndexFunc(o.Types, func(t Type) bool { return t.Name == in.Type }); i >= 0 {
		return o.Types[i].Hourly
	}
	return o.Hourly()
}

// markGone marks an instance as terminated, and releases the unused part of the money that was reserved
// for it.
func (planner *Planner) markGone(now time.Time, in *Instance) {
	o := in.Order
	hourly := in.hourly()
	in.Cost = o.rent(hourly, now) + in.traffic
	in.state = gone
	if in.lastListed.After(o.Expires.Add(Slack)) {
		in.Cost = hourly.For(now.Sub(o.at)) + in.traffic
		planner.Stop(fmt.Errorf("instance %s ran past its lifetime, so the spending cap cannot be enforced at this provider", in.ID))
	}
	planner.fx.Gone = append(planner.fx.Gone, in)
}

func (planner *Planner) end(in *Instance) {
	in.state = max(in.state, ending)
	planner.blocked = nil
	if planner.head == in {
		planner.head = nil
	}
}

// Ready records that the launcher has logged in to an instance, and reports whether the instance is still
// wanted. The caller may run programs there only if it is, because programs send traffic that costs money.
func (planner *Planner) Ready(now time.Time, id string) bool {
	in := planner.byID[id]
	if in == nil || in.state != booting {
		return false
	}
	in.traffic = planner.cfg.trafficCost(in.Order.Traffic)
	in.state = ready
	in.since = now
	planner.chooseHead()
	return true
}

// Joined records that the pilot of an instance is up.
func (planner *Planner) Joined(now time.Time, id string) {
	if in := planner.byID[id]; in != nil && in.state == ready {
		in.state = serving
		in.since = now
		in.joined = now
		if planner.firstFailure != nil {
			planner.warn("%v", planner.firstFailure)
		}
		planner.proven = true
		planner.firstFailure = nil
	}
}

// Left records that the pilot of an instance has exited cleanly. If reclaimed is set, the provider is
// reclaiming the spot instance. The planner then lets the provider terminate it, because the provider may
// not charge for it in that case.
func (planner *Planner) Left(now time.Time, id string, reclaimed bool) {
	in := planner.byID[id]
	if in == nil || in.state == booting || in.state >= relaying {
		return
	}
	if in.worked {
		planner.failures = 0
	}
	in.state = relaying
	planner.blocked = nil
	if reclaimed {
		planner.noCapacityUntil[market{in.Type, true}] = now.Add(NoCapacityPause)
		in.due = now.Add(spotNotice)
		planner.end(in)
	}
}

// Failed records that an instance is unusable, and schedules its termination.
func (planner *Planner) Failed(id, reason string) { planner.giveUp(id, reason, planner.failEarly) }

// PilotFailed is like [Planner.Failed] for an instance whose hub may still work. The head is terminated only when it
// has no undelivered results.
func (planner *Planner) PilotFailed(id, reason string) {
	switch in := planner.byID[id]; {
	case in == nil || in != planner.head:
		planner.Failed(id, reason)
	case in.state != booting:
		planner.failEarly(in.Order, fmt.Sprintf("gave up on instance %s: %s", id, reason))
		in.state = relaying
		in.pilotFailed = true
		planner.blocked = nil
	}
}

// Interrupted is like [Planner.Failed] for a temporary cause, such as a lost connection. The instance is
// replaced even if no pilot of the site has joined yet.
func (planner *Planner) Interrupted(id, reason string) { planner.giveUp(id, reason, planner.fail) }

func (planner *Planner) giveUp(id, reason string, fail func(*Order, string)) {
	if in := planner.byID[id]; in != nil && in.state < ending {
		fail(in.Order, fmt.Sprintf("gave up on instance %s: %s", id, reason))
		planner.lose(in, false)
	}
}

// Unreachable records that a login to an instance has failed. If the listings have also omitted the instance for long,
// it has ended so long ago that the provider no longer lists it. Without this rule, a launcher that wakes would wait for
// its head until the end of that lifetime. See TestUnlistedAndUnreachableInstanceIsLost.
func (planner *Planner) Unreachable(now time.Time, id string) {
	in := planner.byID[id]
	if in != nil && in.state < ending && planner.listed.Sub(in.lastListed) >= listingRetention {
		planner.lose(in, !now.Before(in.Order.Expires))
	}
}

// Sealed records the final number of bytes that an instance has sent to the internet (out) and to other
// subnets (inner). The instance must be unable to send more.
func (planner *Planner) Sealed(id string, out, inner int64) {
	if in := planner.byID[id]; in != nil && out >= 0 && inner >= 0 {
		quota := in.Order.Traffic
		in.traffic = min(in.traffic, planner.cfg.Fees.Out.Of(min(out, quota))+planner.cfg.Fees.Inner.Of(min(inner, InnerTraffic*quota)))
	}
}

// Terminated records that the provider has accepted a call to terminate the instances, or does not know
// them.
func (planner *Planner) Terminated(list []*Instance) {
	for _, in := range list {
		in.terminateAccepted = true
	}
}

// Head returns the ID of the instance that is to run the site's hub, or "" if there is none yet.
func (planner *Planner) Head() string {
	if planner.head == nil {
		return ""
	}
	return planner.head.ID
}

// betterHead reports whether an instance of order a suits the hub better than one of order b.
func betterHead(a, b *Order) bool {
	if a.Spot != b.Spot {
		return b.Spot
	}
	return a.Expires.After(b.Expires)
}

// chooseHead picks the instance for the hub. It prefers an on-demand instance, and then the longest
// lifetime. It waits for a better instance only while no pilot needs a hub.
func (planner *Planner) chooseHead() {
	if planner.head != nil {
		return
	}

	var best *Instance
	for _, in := range planner.live {
		if in.state < ready || in.state > finishing {
			continue
		}
		if best == nil || betterHead(in.Order, best.Order) {
			best = in
		}
	}

	if best == nil {
		return
	}

	bringsBetter := func(o *Order) bool { return !o.Spot && o.expectsPilots() && betterHead(o, best.Order) }
	hasPilot := func(in *Instance) bool { return in.state == serving || in.state == finishing }
	if !slices.ContainsFunc(planner.orders, bringsBetter) || planner.has(hasPilot) {
		planner.head = best
	}
}

// needed reports whether other sites, or other instances in states up to upTo, depend on the hub of in.
func (planner *Planner) needed(in *Instance, upTo state) bool {
	mayBeHead := in == planner.head || (planner.head == nil && in.state < serving)
	if planner.public && mayBeHead {
		return true
	}

	dependsOnIt := func(other *Instance) bool {
		isItsHub := in == planner.head || betterHead(in.Order, other.Order)
		return other != in && other.state <= upTo && isItsHub
	}
	return mayBeHead && planner.has(dependsOnIt)
}

func (planner *Planner) tickInstance(now time.Time, in *Instance, d Demand) {
	noAddress := !in.connectEmitted && !in.Public.IsValid() && in.lastListed.Sub(in.since) >= addressTimeout
	switch waited := now.Sub(in.since); {
	case in.state == ending:
	case !now.Before(in.Order.Expires):
		planner.lose(in, true)
	case in.state == booting && planner.takenOver:
		planner.tickAdopted(now, in)
	case in.state == booting && (waited >= LoginTimeout || noAddress):
		planner.diagnose(in)
		planner.end(in)
	case in.state == ready && planner.takenOver && in == planner.head: // its hub may hold results
	case in.state == ready && waited >= JoinTimeout && !d.Busy[in.ID]:
		text := fmt.Sprintf("its pilot did not connect within %.0f minutes", JoinTimeout.Minutes())
		planner.Failed(in.ID, hint.Add(text, "if the site's setup takes that long, choose an image that has the software with --set image=ami-ID"))
	case in.state >= serving && (d.Busy[in.ID] || d.Unknown):
		in.worked = now.Sub(in.joined) >= time.Minute || planner.cfg.Linger
		in.since = now
	case in.state == serving && d.Opened > 0 && planner.cfg.Linger:
		// A short job may have come and gone between two ticks. If it did not need the instance, shrink releases it.
		in.since = now
	case in.state == serving && d.Min > 1 && planner.expectsPilots():
		// Not idle: the job cannot start until other instances have booted.
		in.since = now
	case in.state == serving && waited >= planner.cfg.Idle && !planner.needed(in, serving):
		if !in.worked {
			planner.fail(in.Order, fmt.Sprintf("instance %s was rented, but the job did not use it", in.ID))
		}
		planner.finish(now, in)
	case in.state == finishing && waited >= max(planner.cfg.Idle, time.Minute):
		// The pilot was asked to exit, but has not done so in time.
		in.state = relaying
	case d.Retained[in.ID]:
	case in.state == relaying && (in.pilotFailed || !planner.needed(in, finishing)):
		planner.end(in)
	}

	terminating := in.terminateAccepted && in.State == iaas.Ending
	if in.state == ending && !now.Before(in.due) && !terminating {
		in.due = now.Add(retryPause + fastListInterval)
		planner.fx.Terminate = append(planner.fx.Terminate, in)
	}
}

func (planner *Planner) finish(now time.Time, in *Instance) {
	in.state = finishing
	in.since = now
	planner.fx.Finish = append(planner.fx.Finish, in)
}

// peakDemand returns the number of workers for which the site retains instances. If more jobs may come, that
// is the most that were wanted during the last Idle.
func (planner *Planner) peakDemand(now time.Time, d Demand) int {
	if !planner.cfg.Linger {
		return d.Want
	}
	want := max(d.Want, d.Opened)
	planner.wanted = slices.DeleteFunc(planner.wanted, func(w wantedAt) bool { return w.workers <= want || now.Sub(w.time) >= planner.cfg.Idle })
	planner.wanted = append(planner.wanted, wantedAt{now, want})
	return planner.wanted[0].workers
}

// shrink releases instances whose workers fit elsewhere: first those without a pilot, then those without
// work, and last the one that runs the hub. It never interrupts a running worker.
func (planner *Planner) shrink(now time.Time, d Demand) {
	// Surplus capacity in workers, with and without the pilots that have not joined yet.
	want := planner.peakDemand(now, d)
	spare := planner.room(d) - want
	spareNow := d.Others - want
	for _, site := range planner.budget.sites {
		for _, in := range site.live {
			if in.state == serving {
				spareNow += in.Order.Types[0].Workers
			}
		}
	}

	for pass := range 3 {
		for _, in := range slices.Backward(planner.live) {
			workers := in.Order.Types[0].Workers
			mayFinish := pass == 2 || (pass == 1 && !d.Busy[in.ID])
			switch {
			case workers > spare || planner.needed(in, serving):
			case in.state < serving && !planner.takenOver:
				planner.end(in)
				spare -= workers
			case in.state == serving && workers <= spareNow && mayFinish:
				planner.finish(now, in)
				spare = spare - workers
				spareNow = spareNow - workers
			}
		}
	}
}

// Shutdown records that the run has ended and that the caller is removing all resources.
func (planner *Planner) Shutdown() {
	for _, o := range planner.orders {
		o.waiting = false
		o.closing = true
	}
	for _, in := range planner.live {
		planner.end(in)
	}
}

// Removed records that all resources of the site were gone at time now. After that, all costs are final.
func (planner *Planner) Removed(now time.Time) {
	for _, in := range planner.live {
		planner.markGone(now, in)
	}
	planner.live = nil
	for _, o := range planner.orders {
		most := o.rent(o.Hourly(), now)
		if planner.takenOver { // an instance may have worked, and left the listings since
			most += planner.cfg.trafficCost(o.Traffic)
		}
		o.unseenCost = min(o.unseenCost, most)
	}
}

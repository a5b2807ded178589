package budget

import (
	"fmt"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

// A state is a stage in the life of an instance. The states follow in this order, and are compared by it.
type state int

const (
	booting   state = iota // the provider has listed the instance
	ready                  // the launcher has logged in to the instance
	serving                // the instance's pilot has joined
	finishing              // the instance's pilot takes no new work
	relaying               // the instance's pilot has exited, but a hub on it may still be needed
	ending                 // the instance is to be terminated
	gone                   // the instance has ended, and its cost is final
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

// noteWork records whether results may reach the head without the launcher's knowledge. While the site has not reported,
// its last report still counts. Otherwise the loss of a head that was first silent would go unreported.
// See TestLossOfHeadIsReported.
func (planner *Planner) noteWork(d Demand) {
	head := planner.head
	if head == nil {
		return
	}

	hasWork := planner.has(func(in *Instance) bool { return d.Busy[in.ID] })
	mayStillHaveWork := d.Unknown && head.mayHoldResults
	head.mayHoldResults = hasWork || mayStillHaveWork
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
		hasKnownOrder := t.Order >= 1 && t.Order <= len(planner.orders)
		if t.Kind == iaas.KindInstance && hasKnownOrder {
			planner.observe(l.Now, t)
		}
	}

	// A listing may omit an instance that runs. If that alone made it gone, its money would be spent twice.
	// See TestUnlistedInstanceIsGoneOnlyAfterTermination.
	for _, in := range planner.live {
		isTerminated := in.state == ending && in.terminateAccepted
		if isTerminated && l.Now.Sub(in.lastListed) >= iaas.Lag {
			planner.markGone(l.Now, in)
		}
	}
	planner.live = slices.DeleteFunc(planner.live, func(in *Instance) bool { return in.state == gone })

	mayHaveMissedInstances := l.Now.Sub(planner.listed) > listingRetention
	for _, o := range planner.orders {
		o.listingGap = o.listingGap || mayHaveMissedInstances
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

// observe handles the entry of one instance in a listing.
func (planner *Planner) observe(now time.Time, t iaas.Resource) {
	in := planner.byID[t.ID]
	if in == nil {
		in = planner.addInstance(now, t)
	}
	if in.state == gone {
		return
	}
	in.Resource = t
	if t.State != iaas.Alive {
		planner.endedAt[in.Order.Spot] = now
	}

	endsUnasked := t.State != iaas.Alive && in.state < ending
	if endsUnasked {
		planner.countUnaskedEnd(now, in)
		planner.lose(in, in.hasExpired(now))
	}
	if t.State == iaas.Gone {
		planner.markGone(now, in)
		return
	}

	needsLogin := in.state == booting && !in.connectEmitted
	if needsLogin && planner.hasAddresses(t) {
		in.connectEmitted = true
		planner.fx.Connect = append(planner.fx.Connect, in)
	}
	in.lastListed = now
}

// hasExpired reports whether the instance's lifetime is over.
func (in *Instance) hasExpired(now time.Time) bool { return !now.Before(in.Order.Expires) }

// hasAddresses reports whether an instance has the addresses that the launcher needs.
func (planner *Planner) hasAddresses(t iaas.Resource) bool {
	if !t.Private.IsValid() {
		return false
	}
	return t.Public.IsValid() || planner.cfg.Private
}

// addInstance records an instance that is listed for the first time. It ends one that the provider has started beyond
// its order, because no money is reserved for that; see TestInstancesThatMustBeTerminated. It also ends one whose order is
// being closed, and a late one that would exceed the site's limit.
func (planner *Planner) addInstance(now time.Time, t iaas.Resource) *Instance {
	o := planner.orders[t.Order-1]
	in := &Instance{Order: o, Cost: o.Each, since: now}
	if planner.takenOver { // the previous launcher may have run programs there
		in.traffic = planner.cfg.trafficCost(o.Traffic)
	}

	exceedsOrder := o.unseen() == 0
	isLate := !o.waiting && !planner.takenOver
	exceedsLimit := isLate && planner.Count() >= planner.cfg.Instances
	if exceedsOrder || o.closing || exceedsLimit {
		in.state = ending
	}

	planner.byID[t.ID] = in
	planner.live = append(planner.live, in)
	o.instances = append(o.instances, in)
	return in
}

// countUnaskedEnd decides whether it is a failure that an instance has ended without the launcher's request.
//
// An instance ends itself if nobody logs in, or if it has no work. If that counted as a failure while the launcher is
// away, a closed laptop would stop the site. See TestInstanceThatEndsDuringSleepIsReplaced and
// TestInstanceWaitsInVainForSleepingLauncher.
func (planner *Planner) countUnaskedEnd(now time.Time, in *Instance) {
	unobserved := now.Sub(planner.listed)
	if unobserved >= LoginTimeout {
		return
	}

	switch in.state {
	case booting, ready:
		waitedInVain := planner.takenOver || in.neglected
		if !waitedInVain {
			planner.diagnose(in)
		}
	case serving:
		mayHaveFinished := unobserved > max(planner.cfg.Idle, 2*slowListInterval)
		if mayHaveFinished {
			return
		}

		why := fmt.Sprintf("it crashed, was terminated by someone else, or used up its traffic quota of %d MB", in.Order.Traffic/1e6)
		if in.Ended.Text != "" {
			why += "; the provider says: " + in.Ended.Message()
		}
		planner.fail(in.Order, fmt.Sprintf("instance %s stopped unexpectedly: %s", in.ID, why))
	default:
		// The instance's pilot has left, or was asked to leave.
	}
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

	// The cap relies on the provider to end each instance at its expiry. See TestProviderThatIgnoresExpiryGetsNoMoreOrders.
	if in.lastListed.After(o.Expires.Add(Slack)) {
		in.Cost = hourly.For(now.Sub(o.at)) + in.traffic
		planner.Stop(fmt.Errorf("instance %s ran past its lifetime, so the spending cap cannot be enforced at this provider", in.ID))
	}
	planner.fx.Gone = append(planner.fx.Gone, in)
}

// end schedules the termination of an instance.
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
	if in == nil || !in.mayRunPilot() {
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

// mayRunPilot reports whether the launcher has logged in to the instance, and its pilot has not ended.
func (in *Instance) mayRunPilot() bool { return in.state >= ready && in.state <= finishing }

// Failed records that an instance is unusable, and schedules its termination.
func (planner *Planner) Failed(id, reason string) { planner.giveUp(id, reason, planner.failEarly) }

// PilotFailed is like [Planner.Failed] for an instance whose hub may still work. The head is terminated only when it
// has no undelivered results.
func (planner *Planner) PilotFailed(id, reason string) {
	in := planner.byID[id]
	if in == nil || in != planner.head {
		planner.Failed(id, reason)
		return
	}
	if in.state == booting {
		return
	}

	planner.failEarly(in.Order, fmt.Sprintf("gave up on instance %s: %s", id, reason))
	in.state = relaying
	in.pilotFailed = true
	planner.blocked = nil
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
	if in == nil || in.state >= ending {
		return
	}

	unlisted := planner.listed.Sub(in.lastListed)
	if unlisted >= listingRetention {
		planner.lose(in, in.hasExpired(now))
	}
}

// Sealed records the final number of bytes that an instance has sent to the internet (out) and to other
// subnets (inner). The instance must be unable to send more.
func (planner *Planner) Sealed(id string, out, inner int64) {
	in := planner.byID[id]
	areValid := out >= 0 && inner >= 0
	if in == nil || !areValid {
		return
	}

	// The counters come from the instance, so they can only lower the cost. See TestCostOfTraffic.
	quota := in.Order.Traffic
	outCost := planner.cfg.Fees.Out.Of(min(out, quota))
	innerCost := planner.cfg.Fees.Inner.Of(min(inner, InnerTraffic*quota))
	in.traffic = min(in.traffic, outCost+innerCost)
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
// lifetime. It waits for a better instance only while no pilot needs a hub. Without the wait, the hub would run on
// whichever instance boots first, and its results might not last the night. See TestHubWaitsForExtendedInstance.
func (planner *Planner) chooseHead() {
	if planner.head != nil {
		return
	}

	var best *Instance
	for _, in := range planner.live {
		if !in.mayRunPilot() {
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
	awaitsBetter := slices.ContainsFunc(planner.orders, bringsBetter) && !planner.has(hasPilot)
	if !awaitsBetter {
		planner.head = best
	}
}

// needed reports whether other sites, or other instances in states up to upTo, depend on the hub of in. Without this, an
// idle head would end while other instances work through it. See TestIdleAndHead and TestPublicHub.
//
// Before a head is chosen, an instance is needed if it suits the hub better than another one.
// See TestExtendedInstanceIsReleasedLast.
func (planner *Planner) needed(in *Instance, upTo state) bool {
	isHead := in == planner.head
	mayBecomeHead := planner.head == nil && in.state < serving
	if !isHead && !mayBecomeHead {
		return false
	}
	if planner.public {
		return true
	}

	return planner.has(func(other *Instance) bool {
		if other == in || other.state > upTo {
			return false
		}
		return isHead || betterHead(in.Order, other.Order)
	})
}

// tickInstance applies the timeouts of an instance's state. It then requests the termination of an instance that is to
// end, and repeats that until the provider has accepted the call and lists the instance as ending.
func (planner *Planner) tickInstance(now time.Time, in *Instance, d Demand) {
	switch {
	case in.state == ending:
		// Only the termination remains.
	case in.hasExpired(now):
		planner.lose(in, true)
	case in.state == booting:
		planner.tickBooting(now, in)
	case in.state == ready:
		planner.tickReady(now, in, d)
	case d.Busy[in.ID] || d.Unknown:
		// The instance may have the only copy of work, so no timeout runs. See TestInstanceWithWorkRemains.
		in.worked = now.Sub(in.joined) >= time.Minute || planner.cfg.Linger
		in.since = now
	case in.state == serving:
		planner.tickIdle(now, in, d)
	case in.state == finishing:
		ignoresRequest := now.Sub(in.since) >= max(planner.cfg.Idle, time.Minute) // the pilot was asked to exit
		if ignoresRequest {
			in.state = relaying
		}
	case in.state == relaying:
		planner.tickRelaying(in, d)
	}

	if in.state != ending || now.Before(in.due) {
		return
	}
	isTerminating := in.terminateAccepted && in.State == iaas.Ending
	if !isTerminating {
		in.due = now.Add(retryPause + fastListInterval)
		planner.fx.Terminate = append(planner.fx.Terminate, in)
	}
}

// tickBooting gives up an instance that gets no address or accepts no login. See TestFirstInstancesFail.
func (planner *Planner) tickBooting(now time.Time, in *Instance) {
	if planner.takenOver {
		planner.tickAdopted(now, in)
		return
	}

	lacksAddress := !in.connectEmitted && !in.Public.IsValid()
	addressIsLate := lacksAddress && in.lastListed.Sub(in.since) >= addressTimeout
	loginIsLate := now.Sub(in.since) >= LoginTimeout+planner.cfg.SlowBoot
	if addressIsLate || loginIsLate {
		planner.diagnose(in)
		planner.end(in)
	}
}

// tickReady gives up an instance whose pilot does not join. See TestInstancesThatMustBeTerminated.
func (planner *Planner) tickReady(now time.Time, in *Instance, d Demand) {
	isInheritedHead := planner.takenOver && in == planner.head
	if isInheritedHead || d.Busy[in.ID] {
		return // the instance may hold results, even without a pilot
	}

	if now.Sub(in.since) >= JoinTimeout {
		text := fmt.Sprintf("its pilot did not connect within %.0f minutes", JoinTimeout.Minutes())
		planner.Failed(in.ID, hint.Add(text, "if the site's setup takes that long, choose an image that has the software with --set image=ami-ID"))
	}
}

// tickIdle releases a serving instance that has had no work for [Config.Idle].
func (planner *Planner) tickIdle(now time.Time, in *Instance, d Demand) {
	// A short job may have come and gone between two ticks. If it did not need the instance, shrink releases it.
	// See TestSessionRetainsInstances.
	mayHaveWorked := d.Opened > 0 && planner.cfg.Linger

	// A parallel job cannot start until other instances have booted.
	awaitsOthers := d.Min > 1 && planner.expectsPilots()

	if mayHaveWorked || awaitsOthers {
		in.since = now
		return
	}
	if now.Sub(in.since) < planner.cfg.Idle || planner.needed(in, serving) {
		return
	}

	// Without the failure, a job whose workers cannot start would get new instances until the cap is used up.
	// See TestUselessInstances.
	if !in.worked {
		planner.fail(in.Order, fmt.Sprintf("instance %s was rented, but the job did not use it", in.ID))
	}
	planner.finish(now, in)
}

// tickRelaying ends an instance whose pilot has exited, unless it retains results or its hub is needed.
// See TestInstanceWithWorkRemains.
func (planner *Planner) tickRelaying(in *Instance, d Demand) {
	if d.Retained[in.ID] {
		return
	}
	if in.pilotFailed || !planner.needed(in, finishing) {
		planner.end(in)
	}
}

// finish asks the pilot of an instance to take no new work, and to exit when it has none.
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

	// The list has only entries that exceed all later ones, so its first entry is the maximum.
	want := max(d.Want, d.Opened)
	planner.wanted = slices.DeleteFunc(planner.wanted, func(w wantedAt) bool {
		isTooOld := now.Sub(w.time) >= planner.cfg.Idle
		return isTooOld || w.workers <= want
	})
	planner.wanted = append(planner.wanted, wantedAt{now, want})
	peak := planner.wanted[0].workers
	if !planner.cfg.Grows {
		return peak
	}

	// The instances that a sweep has added must not wait for the next job. See TestSweepRentsInstancesInSession in
	// package world.
	_, here := planner.capacity()
	elsewhere := planner.room(d) - here
	return max(d.Want, min(peak, elsewhere+1))
}

// shrink releases the instances that are not needed for want workers: first those without a pilot, then those without
// work, and last the one that runs the hub. It never interrupts a running worker. See TestIdleInstanceIsReleasedFirst.
func (planner *Planner) shrink(now time.Time, d Demand, want int) {
	// Surplus capacity in workers, with and without the pilots that have not joined yet. An instance that works is
	// released only if the pilots that have joined can replace it.
	spare := planner.room(d) - want
	spareNow := d.Others - want
	for _, site := range planner.budget.sites {
		for _, in := range site.live {
			if in.state == serving {
				spareNow += in.Order.Types[0].Workers
			}
		}
	}

	// Each pass may also release what the earlier ones could.
	const (
		withoutPilot = iota
		withoutWork
		withWork
	)
	for pass := withoutPilot; pass <= withWork; pass++ {
		for _, in := range slices.Backward(planner.live) {
			workers := in.Order.Types[0].Workers
			if workers > spare || planner.needed(in, serving) {
				continue
			}

			firstPass := withoutWork
			if d.Busy[in.ID] {
				firstPass = withWork
			}
			mayFinish := pass >= firstPass && workers <= spareNow
			isUnused := in.state < serving && !planner.takenOver // after a takeover, it may have work that is not known yet

			switch {
			case isUnused:
				planner.end(in)
				spare -= workers
			case in.state == serving && mayFinish:
				planner.finish(now, in)
				spare -= workers
				spareNow -= workers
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

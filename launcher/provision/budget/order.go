package budget

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

// An Order is one request for instances. Its exported fields never change.
type Order struct {
	Quote
	Number  int
	Spot    bool
	Expires time.Time

	Extension time.Duration // the part of Lifetime that the order has only because it is for the head

	at          time.Time // when the money for the order was reserved
	sent        time.Time // when the provider could first accept the order; the timeouts for its instances start then
	lastCall    time.Time // when the caller was last asked to send or to close the order
	lastExplain time.Time // when the caller was last asked for the state of the order's fleet
	instances   []*Instance
	unseenCost  iaas.Money // money reserved for each ordered instance that no provider listing has included

	waiting    bool      // the order's instances are still expected
	lagging    bool      // the provider has refused the last call, because it does not know the order's new resources yet
	unanswered bool      // a call that sent the order got no reply, and no later call has succeeded
	listingGap bool      // instances may have started and ended between two listings
	explained  bool      // the provider's reason for the missing instances has been handled
	diagnosed  bool      // the caller has been asked to diagnose one of the order's instances
	failed     bool      // the order has been counted as a failure
	closing    bool      // the order's fleet (the provider's group of its instances) is being removed
	closed     bool      // the order's fleet has been removed, so the provider starts no more instances for it
	closedAt   time.Time // time of the first listing after closed was set
	settled    bool      // unseenCost, the cost of the instances that were never listed, is final
}

func (o *Order) unseen() int   { return max(0, o.Count-len(o.instances)) }
func (o *Order) awaited() bool { return o.waiting && o.unseen() > 0 }

// expectsPilots reports whether an instance of the order may still get a pilot.
func (o *Order) expectsPilots() bool {
	return o.awaited() || slices.ContainsFunc(o.instances, func(in *Instance) bool { return in.state < serving })
}

// Names returns the names of the quote's instance types.
func (q Quote) Names() (names []string) {
	for _, t := range q.Types {
		names = append(names, t.Name)
	}
	return names
}

// Limits are the limits with which an instance was ordered.
type Limits struct {
	Traffic  int64 // bytes
	Lifetime time.Duration
	Longest  bool // no instance of the site has had a longer lifetime, apart from the extension of a head
}

// Limits returns the limits of an instance, also after its end. It reports false for an unknown ID.
func (planner *Planner) Limits(id string) (Limits, bool) {
	in := planner.byID[id]
	if in == nil {
		return Limits{}, false
	}

	longer := func(o *Order) bool { return len(o.instances) > 0 && o.Lifetime-o.Extension > in.Order.Lifetime }
	return Limits{Traffic: in.Order.Traffic, Lifetime: in.Order.Lifetime, Longest: !slices.ContainsFunc(planner.orders, longer)}, true
}

// grow orders instances while the job needs more workers, or while other sites need a public hub and none
// exists.
func (planner *Planner) grow(now time.Time, d Demand) {
	planner.blocked = nil
	forHub := planner.hubNeededAt.Equal(now) && planner.head == nil && planner.Count() == 0
	if d.Want <= d.Others && !forHub {
		planner.shortSince = time.Time{}
		return
	}

	if planner.shortSince.IsZero() {
		planner.shortSince = now
	}
	if len(planner.orders) >= MaxOrders {
		planner.Stop(fmt.Errorf("the run reached the limit of %d requests for instances", MaxOrders))
	}

	room := planner.room(d)
	want := d.Want - room
	least := d.Min - room
	after := planner.cfg.After
	if forHub {
		want = 1
		least = 1
		after = 0
	}
	wouldBeIdle := d.AllPlaced && !forHub // see TestNothingIsRentedForRunningTasks in package world
	if want <= 0 || wouldBeIdle || planner.err != nil {
		return
	}

	if planner.takenOver {
		if !planner.expectsPilots() {
			planner.blocked = ErrTakenOver
		}
		return
	}

	if planner.undiagnosed > 0 || planner.firstFailure != nil { // new instances would probably fail in the same way
		planner.orderable = 0
		return
	}

	cheaper := false
	for _, other := range planner.budget.sites {
		if other != planner && !forHub && !d.Sole {
			least -= other.orderable
			cheaper = cheaper || (other.orderable > 0 && other.cfg.workerPrice() < planner.cfg.workerPrice())
		}
	}

	if planner.Quote(want, 1).Count > 0 {
		planner.orderDue = planner.shortSince.Add(after)
	}

	// If several cloud sites become ready to order instances at about the same time, the cheapest site
	// orders first.
	wait := max(after-now.Sub(planner.shortSince), planner.pausedUntil.Sub(now))
	planner.orderable = 0
	if wait > fastListInterval {
		return
	}

	types := slices.DeleteFunc(slices.Clone(planner.cfg.Types), func(t Type) bool { return now.Before(planner.noCapacityUntil[market{t.Name, false}]) })
	planner.orderable = planner.quote(types, want, 1).workers()
	switch q := planner.quote(types, want, least); {
	case q.Count == 0:
		planner.blocked = planner.explainNoOrder(d, want, least)
	case now.Sub(planner.listed) > 2*slowListInterval: // an order needs the provider's current time, which comes from a listing
		if planner.listingWanted && now.Sub(planner.shortSince) > after+slowListInterval {
			planner.orderable = 0 // the provider does not answer, so more expensive sites need not wait
		}
		planner.listingWanted = true
	case !cheaper && wait <= 0:
		reserve := planner.moneyForShortage(d, d.Want-room-q.workers(), forHub)
		planner.place(now, q, planner.Extension(q, reserve))
	}
}

// explainNoOrder explains why nothing can be ordered; it returns nil if waiting may help.
func (planner *Planner) explainNoOrder(d Demand, want, least int) error {
	if planner.quota.known() && planner.quotaRoom() < max(1, least) {
		return planner.explainQuota(d, least)
	}

	for _, site := range planner.budget.sites {
		unresolved := func(o *Order) bool { return !o.settled && !o.waiting && o.unseen() > 0 }
		if site.has(func(in *Instance) bool { return in.state == ending }) ||
			slices.ContainsFunc(site.orders, func(o *Order) bool { return unresolved(o) && !o.inUse() }) {
			return nil // waiting may help, because some reserved money will be released
		}
	}

	instances, workers := planner.capacity()
	switch some := planner.Quote(want, 1); {
	case planner.Quote(want, least).Count > 0, some.Count > 0 && d.More:
		return nil
	case some.Count > 0:
		err := fmt.Errorf("the job needs %d more workers to start, which exceeds the limit of %d instances or the remaining budget of %v", least, planner.cfg.Instances, planner.free())
		return hint.Errorf(err, "raise the limits with --set pilots=N and --max-cost DOLLARS")
	case instances >= planner.cfg.Instances, planner.cfg.Workers > 0 && workers >= planner.cfg.Workers:
		return ErrFull
	}

	err := fmt.Errorf("%w: the remaining %v is not enough for another instance", ErrCap, max(0, planner.free()))
	if planner.cfg.Cap > 0 {
		return hint.Errorf(err, "raise the caps with --max-cost DOLLARS and --set max_cost=DOLLARS")
	}
	return hint.Errorf(err, "raise the cap with --max-cost DOLLARS")
}

// These errors explain why a site orders no more instances.
var (
	ErrCap  = errors.New("the spending cap is reached")
	ErrFull = errors.New("the site has its maximum number of instances")
)

// place reserves the money for a quote and orders its instances. It ensures that one instance, which can
// run the hub, is an on-demand (not spot) instance and outlives the others. If that must be a new instance, it gets the
// extension. It then needs an order of its own, because the instances of an order expire together.
func (planner *Planner) place(now time.Time, q Quote, extension time.Duration) {
	headLeft := planner.headLeft(now)
	hasHead := headLeft >= max(planner.cfg.MinLifetime, q.Lifetime/2)
	if hasHead {
		q.Lifetime = min(q.Lifetime, headLeft)
	}

	spotTypes := slices.DeleteFunc(slices.Clone(q.Types), func(t Type) bool { return now.Before(planner.noCapacityUntil[market{t.Name, true}]) })
	others := &Order{Quote: q, Spot: planner.cfg.Spot && len(spotTypes) > 0}
	if others.Spot {
		others.Types = spotTypes
	}

	headDiffers := others.Spot || extension > 0
	if !hasHead && headDiffers {
		head := &Order{Quote: q, Extension: extension}
		head.Count = 1
		head.Lifetime += extension
		planner.add(now, head)
		others.Count--
	}
	if others.Count > 0 {
		planner.add(now, others)
	}
	planner.listRequested = time.Time{}
}

// add completes a new order, reserves its money, and asks the caller to send it.
func (planner *Planner) add(now time.Time, o *Order) {
	o.Number = len(planner.orders) + 1
	o.Expires = now.Add(o.Lifetime)
	o.Each = planner.cfg.ceiling(o.Hourly(), o.Quote)
	o.unseenCost = o.Each
	o.at = now
	o.sent = now
	o.lastCall = now
	o.waiting = true

	planner.orders = append(planner.orders, o)
	planner.fx.Launch = append(planner.fx.Launch, o)
}

// headLeft returns the longest remaining lifetime of an on-demand instance.
func (planner *Planner) headLeft(now time.Time) (left time.Duration) {
	for _, o := range planner.orders {
		if !o.Spot && (o.awaited() || o.inUse()) {
			left = max(left, o.Expires.Sub(now))
		}
	}
	return left
}

func (o *Order) inUse() bool {
	return slices.ContainsFunc(o.instances, func(in *Instance) bool { return in.state < ending })
}

// Launched records the provider's answer to an order.
func (planner *Planner) Launched(now time.Time, o *Order, r iaas.Refusal) {
	switch {
	case r.Cause == "":
		o.unanswered = false
	case o.unanswered: // ignore a refusal after a call without a reply, because that call may have succeeded
	case r.Cause == iaas.Lagging && now.Sub(o.at) < iaas.Lag:
		// Another order would have another new template, and meet the same refusal. See TestLaggingOrderIsRepeated.
		o.lagging = true
	case r.Cause == iaas.Lagging:
		o.drop()
		planner.Stop(errors.New(r.Message()))
	default:
		o.drop()
		planner.refused(now, o, r)
	}
}

// drop releases the money of an order that the provider has certainly not executed.
func (o *Order) drop() {
	o.waiting = false
	o.lagging = false
	o.settled = true
	o.unseenCost = 0
}

// repeatLagging sends an order again, with growing delays, until the provider knows its new resources.
func (planner *Planner) repeatLagging(now time.Time, o *Order) {
	if planner.err != nil || !o.waiting {
		o.drop()
		return
	}
	hasSlept := now.Sub(o.lastCall) >= iaas.Lag
	if hasSlept || !now.Before(o.Expires) { // the instances would cost money, but have too little of their lifetime left
		o.drop()
		planner.fail(o, "a request for instances became too old while the provider did not know its new resources")
		return
	}

	pause := min(max(o.lastCall.Sub(o.at)/2, lagPause), retryPause)
	if now.Sub(o.lastCall) >= pause {
		o.lagging = false
		o.lastCall = now
		o.sent = now
		planner.fx.Launch = append(planner.fx.Launch, o)
	}
}

// Unanswered records that the provider may or may not have accepted an order.
func (planner *Planner) Unanswered(o *Order) { o.unanswered = true }

// Explained handles the state of an order's fleet. Until the order has timed out, it acts only if the fleet
// has failed, the provider has given a reason, and all instances that did start are listed.
func (planner *Planner) Explained(now time.Time, o *Order, p iaas.Progress) {
	refused := p.Failed && p.Refusal.Cause != "" && len(o.instances) >= p.Started
	keepsWaiting := o.waiting && !refused
	if o.unseen() == 0 || o.explained || keepsWaiting {
		return
	}
	// The remaining instances may still start, so their money remains reserved.
	o.waiting = false
	o.explained = true
	planner.refused(now, o, p.Refusal)
}

// refused handles the provider's reason why the instances of an order do not start.
func (planner *Planner) refused(now time.Time, o *Order, r iaas.Refusal) {
	switch {
	case r.Cause == "" && !o.Spot:
		planner.fail(o, "the provider did not start all instances, and gave no reason")
	case r.Cause == iaas.Busy:
		planner.pausedUntil = now.Add(retryPause)
	case r.Cause == iaas.Lagging: // a fleet that has failed cannot be repeated, but the next one uses the same firewall
		planner.pausedUntil = now.Add(retryPause)
		if now.Sub(planner.orders[0].at) >= iaas.Lag {
			planner.fail(o, r.Message())
		}
	case r.Cause == iaas.Quota && o.Spot && planner.releasesCores(now, o):
		planner.pausedUntil = now.Add(releasePause)
	case r.Cause == iaas.Capacity, r.Cause == "":
		for _, t := range o.Types {
			planner.noCapacityUntil[market{t.Name, o.Spot}] = now.Add(NoCapacityPause)
		}
		market := "on-demand"
		if o.Spot {
			market = "spot"
		}
		planner.warn("the provider has too few %s instances of %s, so they are not requested again for %.0f minutes: %s", market, strings.Join(o.Names(), ", "), NoCapacityPause.Minutes(), cmp.Or(r.Text, "it gave no reason"))
	case o.Spot:
		planner.cfg.Spot = false
		planner.warn("spot instances are unavailable, so on-demand instances are used instead: %s", r.Message())
	case r.Cause == iaas.Quota:
		planner.lowerQuota(now, o, r)
	default:
		planner.Stop(errors.New(r.Message()))
	}
}

// Closed records that an order's fleet (the provider's group of its instances) has been removed.
func (planner *Planner) Closed(o *Order) {
	o.closed = true
	planner.listingWanted = planner.listingWanted || (o.unseen() > 0 && !o.settled) // the next listing releases most of the money
}

func (planner *Planner) tickOrder(now time.Time, o *Order) {
	due := now.Sub(o.lastCall) >= retryPause
	switch {
	case o.closed: // a closed order makes no further calls
	case o.lagging:
		planner.repeatLagging(now, o)
	case o.awaited() && planner.listed.Sub(o.sent) >= fillTimeout, o.awaited() && now.Sub(o.sent) > iaas.Lag:
		// The remaining instances may still start, so their money remains reserved.
		planner.pausedUntil = now.Add(time.Second)
		o.waiting = false
		if o.unanswered {
			planner.fail(o, "the provider did not answer a request for instances")
		} else {
			planner.fx.Explain = append(planner.fx.Explain, o)
		}
	case o.awaited():
		mayRepeat := o.unanswered && planner.cfg.Fleets && due
		if mayRepeat && len(o.instances) == 0 && now.Sub(o.sent) < fillTimeout {
			o.lastCall = now
			planner.fx.Launch = append(planner.fx.Launch, o)
		}
		explainDue := planner.listed.Sub(o.sent) >= fastListInterval && now.Sub(o.lastExplain) >= explainInterval
		if !o.unanswered && planner.cfg.Fleets && explainDue {
			o.lastExplain = now
			planner.fx.Explain = append(planner.fx.Explain, o)
		}
	case o.unanswered && planner.listed.Sub(o.sent) < fillTimeout+iaas.Lag+time.Minute:
		// Do not close the order yet: the provider may have accepted it without listing it so far.
	case due && !slices.ContainsFunc(o.instances, func(in *Instance) bool { return in.state != gone }):
		// Close the order only when all its instances are gone. Removing its fleet (the provider's group
		// of instances) earlier would either terminate the instances or cancel their expiry time.
		o.lastCall = now
		o.closing = true
		planner.fx.Close = append(planner.fx.Close, o)
	}
}

// settle releases the money reserved for instances that never started, once enough time has passed that
// the provider would have listed them.
func (o *Order) settle(listed time.Time, fleets bool) {
	switch {
	case o.settled || !o.closed: // nothing is reserved any more, or the order may still start instances
	case o.closedAt.IsZero():
		o.closedAt = listed
		if fleets && !o.unanswered { // removing the fleet has terminated any instance that is not listed yet
			o.unseenCost = min(o.unseenCost, o.rent(o.Hourly(), listed.Add(Slack)))
		}
	case listed.Sub(o.closedAt) >= iaas.Lag:
		o.settled = true
		if !o.listingGap {
			o.unseenCost = 0
		}
	}
}

// failEarly records that an instance has failed before its pilot joined. If no pilot of the site has ever
// joined, the cause is probably a setting. The site then orders nothing more, and stops unless one of its
// other instances works.
func (planner *Planner) failEarly(o *Order, reason string) {
	if planner.proven {
		planner.fail(o, reason)
	} else if planner.firstFailure == nil {
		planner.firstFailure = errors.New(reason)
	}
}

// fail counts an order as failed. Failures cost money, so maxFailures in a row stop the site.
func (planner *Planner) fail(o *Order, reason string) {
	planner.warn("%s", reason)
	if o.failed {
		return
	}
	o.failed = true
	planner.failures++
	if planner.failures >= maxFailures {
		planner.Stop(fmt.Errorf("%d requests for instances failed in a row; the last failure: %s", maxFailures, reason))
	}
}

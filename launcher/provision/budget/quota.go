package budget

import (
	"fmt"
	"math"
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
)

// A quota is the planner's estimate of the number of cores that the account lets the site use at a time. It is
// learned from refusals. The zero value means no limit.
type quota struct {
	cores   int
	until   time.Time // when the estimate is dropped, because other users of the account may have released cores
	refusal iaas.Refusal
	warned  bool
	brief   bool // instances that have just ended may explain the refusal
}

func (q *quota) known() bool { return !q.until.IsZero() }

func (q *quota) expire(now time.Time) {
	if now.After(q.until) {
		q.until = time.Time{}
	}
}

// usedCores returns the cores of the on-demand instances that run or are expected. Spot instances have a
// quota of their own.
func (planner *Planner) usedCores() (cores int) {
	for _, o := range planner.orders {
		if o.awaited() && !o.Spot {
			cores += o.unseen() * o.Types[0].Cores
		}
	}
	for _, in := range planner.live {
		if in.State == iaas.Alive && !in.Order.Spot {
			cores += in.Order.Types[0].Cores
		}
	}
	return cores
}

// quotaAllows returns the number of instances of a type that the next order may have. Spot instances are not
// limited, provided that an on-demand instance can run their hub.
func (planner *Planner) quotaAllows(t Type) int {
	if !planner.quota.known() {
		return math.MaxInt
	}

	onDemand := max(0, planner.quota.cores-planner.usedCores()) / t.Cores
	hasSpot := planner.cfg.Spot && !planner.listed.Before(planner.noCapacityUntil[market{t.Name, true}])
	hasHead := planner.headLeft(planner.listed) >= max(planner.cfg.MinLifetime, planner.cfg.Lifetime/2)
	if hasSpot && (hasHead || onDemand > 0) {
		return math.MaxInt
	}
	return onDemand
}

// releasesCores reports whether instances that have ended may still count against the quota for an order. Amazon counts
// them "for a while"; see "Eventual consistency in the Amazon EC2 API".
func (planner *Planner) releasesCores(now time.Time, o *Order) bool {
	return now.Sub(planner.endedAt[o.Spot]) < iaas.Lag
}

// lowerQuota updates the estimate after the provider has refused the remaining instances of an order.
//
// The limit that the provider states is for the whole account. If it does not explain the refusal, others
// use a part of it, and the planner finds the free part by halving its request. If those may be the site's own ended
// instances, the estimate lasts only briefly. See TestQuotaAfterTermination.
func (planner *Planner) lowerQuota(now time.Time, o *Order, r iaas.Refusal) {
	used := planner.usedCores()
	refused := o.unseen() * o.Types[0].Cores
	if len(o.instances) > 0 { // the provider has started as many as it could
		refused = o.Types[0].Cores
	}
	cores := used + refused/2
	exceedsLimit := r.Limit != nil && *r.Limit < used+refused
	if exceedsLimit {
		cores = *r.Limit
	}

	planner.quota.brief = !exceedsLimit && planner.releasesCores(now, o)
	planner.quota.until = now.Add(NoCapacityPause)
	if planner.quota.brief {
		planner.quota.until = now.Add(releasePause)
	}
	planner.quota.cores = cores
	planner.quota.refusal = r

	hasSome := used > 0 || planner.quotaRoom() > 0 // otherwise the site's error says it all
	isNews := !planner.quota.warned && !planner.quota.brief
	if hasSome && isNews {
		planner.quota.warned = true
		planner.warn("the account's quota is too small for all instances, so fewer or smaller ones are requested: %s", r.Message())
	}
	if !o.settled && len(o.instances) == 0 { // wait until the empty fleet is removed, which frees its money for the next order
		planner.pausedUntil = o.lastCall.Add(retryPause + 2*fastListInterval)
	}
}

// quotaRoom returns the largest number of workers for which the quota allows another order.
func (planner *Planner) quotaRoom() (workers int) {
	for _, t := range planner.cfg.Types {
		workers = max(workers, min(planner.cfg.Instances, planner.quotaAllows(t))*t.Workers)
	}
	return workers
}

// explainQuota returns the reason why the quota allows no order for least workers. It returns nil if waiting
// may help.
func (planner *Planner) explainQuota(d Demand, least int) error {
	room := planner.quotaRoom()
	switch {
	case planner.quota.brief, room > 0 && d.More, planner.has(func(in *Instance) bool { return in.state == ending }):
		return nil
	case least <= 0 && planner.Count() > 0:
		return ErrFull // the user has seen the warning about the quota
	}
	return fmt.Errorf("the account's quota leaves room for %d more workers, but the job needs %d: %s", room, max(1, least), planner.quota.refusal.Message())
}

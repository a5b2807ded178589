package budgetsim

import (
	"fmt"
	"math"
	"net/netip"
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/launcher/provision/budget"
)

// A provider simulates one cloud, together with the launcher's planner for that cloud.
type provider struct {
	*world
	cfg       budget.Config
	site      *budget.Planner
	instances []*instance
	byID      map[string]*instance
	fleets    map[*budget.Order]bool
	refusals  map[*budget.Order]iaas.Refusal // why a fleet lacks instances
	quota     int                            // cores of on-demand instances that the account may use at a time
	downUntil time.Time
}

// An instance is the true state of a simulated machine.
type instance struct {
	iaas.Resource
	order *budget.Order
	kind  budget.Type

	start, end time.Time // start and end of the period for which the instance is billed
	shown      time.Time // when the instance first appears in the provider's listings
	boots      time.Time
	cut        time.Time // when the instance loses its network connection
	leaves     time.Time // when the instance's pilot exits
	hasTimers  bool      // the instance runs its boot script (user-data), which starts its shutdown timers
	sent       int64

	connecting, ready, joined bool
}

func (in *instance) endBy(t time.Time) {
	if t.Before(in.end) {
		in.end = t
	}
}

func newProvider(w *world, ledger *budget.Budget) *provider {
	cfg := budget.Config{
		Fees: iaas.Fees{Out: 9 * iaas.Cent, Inner: 2 * iaas.Cent}, Instances: 1 + w.rand.IntN(12),
		Lifetime: 20*time.Minute + w.upTo(4*time.Hour), MinLifetime: 15 * time.Minute, After: w.upTo(3 * time.Minute), Idle: 3 * time.Minute,
		Spot: w.rand.IntN(2) == 0, Fleets: w.rand.IntN(5) > 0, PublicHub: w.rand.IntN(5) == 0, Linger: w.rand.IntN(4) == 0,
	}
	if w.rand.IntN(2) == 0 {
		cfg.HeadLifetime = w.upTo(16 * time.Hour)
	}
	if w.rand.IntN(3) == 0 {
		cfg.Cap = ledger.Cap / 2
	}
	for i := range 1 + w.rand.IntN(4) {
		workers := 2 << w.rand.IntN(2)
		cfg.Types = append(cfg.Types, budget.Type{Name: fmt.Sprint("t", i), Cores: workers, Workers: workers, Hourly: iaas.Money(workers * (30_000 + w.rand.IntN(30_000)))})
	}

	p := &provider{
		world:    w,
		cfg:      cfg,
		site:     ledger.Add(cfg),
		byID:     make(map[string]*instance),
		fleets:   make(map[*budget.Order]bool),
		refusals: make(map[*budget.Order]iaas.Refusal),
		quota:    math.MaxInt,
	}
	if w.fault(2) {
		p.quota = w.rand.IntN(16)
	}
	return p
}

// refusal returns a random refusal. Most are temporary, so that most runs continue.
func (p *provider) refusal() iaas.Refusal {
	causes := []iaas.Cause{iaas.Busy, iaas.Busy, iaas.Lagging, iaas.Capacity, iaas.Capacity, iaas.Quota}
	if p.rand.IntN(6) == 0 {
		causes = []iaas.Cause{iaas.Permission, iaas.ServiceRole, iaas.FreePlan, iaas.Verification, iaas.Encryption, iaas.Policy, iaas.Unknown}
	}
	return iaas.Refusal{Cause: causes[p.rand.IntN(len(causes))]}
}

// overQuota reports whether the account's quota has no room for another instance of an order.
func (p *provider) overQuota(o *budget.Order) bool {
	used := o.Types[0].Cores
	for _, in := range p.instances {
		if !in.order.Spot && p.now.Before(in.end) {
			used += in.kind.Cores
		}
	}
	return !o.Spot && used > p.quota
}

// explain returns the state of an order's fleet. A fleet that has reported a failure may still start instances.
func (p *provider) explain(o *budget.Order) (progress iaas.Progress) {
	for _, in := range p.instances {
		if in.order == o && !p.now.Before(in.start) {
			progress.Started++
		}
	}
	progress.Refusal = p.refusals[o]
	progress.Failed = progress.Refusal.Cause != ""
	return progress
}

// launch accepts a request for instances. If the provider has no fleets (groups of instances that it
// manages), launch is not idempotent: each call starts new instances.
func (p *provider) launch(o *budget.Order) iaas.Refusal {
	if p.fault(0.5) {
		return p.refusal()
	}
	if p.fleets[o] {
		return iaas.Refusal{}
	}

	p.fleets[o] = p.cfg.Fleets
	if p.cfg.Fleets && p.fault(0.5) { // only the fleet's history reports this refusal
		p.refusals[o] = p.refusal()
		return iaas.Refusal{}
	}

	for i := range o.Count {
		if p.overQuota(o) {
			r := iaas.Refusal{Cause: iaas.Quota}
			if p.rand.IntN(2) == 0 {
				r.Limit = &p.quota
			}
			if i == 0 && !p.cfg.Fleets {
				return r
			}
			p.refusals[o] = r
			break
		}

		start := p.now.Add(p.upTo(10 * time.Second))
		if p.cfg.Fleets && p.fault(1) { // capacity comes late, or never
			start = start.Add(p.upTo(2 * o.Lifetime))
			p.refusals[o] = p.refusal()
		}
		if start.Before(o.Expires) {
			p.start(o, start)
		}
	}
	return iaas.Refusal{}
}

// start creates an instance and decides what happens to it if nobody terminates it.
func (p *provider) start(o *budget.Order, at time.Time) {
	never := at.Add(1000 * time.Hour)
	address := netip.IPv6Loopback()
	in := &instance{
		order: o, kind: o.Types[p.rand.IntN(len(o.Types))], start: at, shown: at, end: never, cut: never,
		boots: at.Add(p.upTo(90 * time.Second)), leaves: o.Expires.Add(-2 * time.Minute), hasTimers: !p.cfg.Fleets || !p.fault(0.5),
	}
	in.Resource = iaas.Resource{Tags: iaas.Tags{Order: o.Number}, Kind: iaas.KindInstance, ID: fmt.Sprintf("i-%x", p.rand.Uint64()), Type: in.kind.Name, Public: address, Private: address}

	if p.fault(1) {
		in.shown = at.Add(p.upTo(iaas.Lag))
	}

	if p.cfg.Fleets && !p.NoExpiry {
		in.endBy(o.Expires.Add(p.upTo(budget.Slack)))
	}
	if in.hasTimers {
		in.endBy(in.boots.Add(o.Lifetime + p.upTo(time.Minute)))
		if !p.fault(0.5) { // simulated fault: the instance's clock is wrong, so it misses its expiry time
			in.endBy(o.Expires.Add(p.upTo(time.Minute)))
		}
	}

	switch then := at.Add(p.upTo(o.Lifetime)); {
	case p.fault(0.3):
		in.endBy(then)
	case p.fault(0.3):
		in.cut = then
	case p.fault(0.2): // the instance dies at its launch
		in.Ended = p.refusal()
		in.endBy(at.Add(time.Second))
	case p.fault(0.1): // the instance is never reachable
		in.cut = at
	case o.Spot && p.fault(2):
		in.leaves = then
		in.endBy(then.Add(2 * time.Minute))
	}

	p.instances = append(p.instances, in)
	p.byID[in.ID] = in
}

func (p *provider) terminate(in *instance) {
	if p.now.Before(in.cut) && p.now.Before(in.end) {
		p.site.Sealed(in.ID, in.sent, budget.InnerTraffic*in.sent)
	}
	in.endBy(p.now.Add(p.upTo(2 * time.Minute)))
}

// close removes the fleet (the provider's group of instances) that an order created.
func (p *provider) close(o *budget.Order) {
	for _, in := range p.instances {
		if in.order == o && p.cfg.Fleets {
			in.endBy(p.now)
		}
	}
}

func (p *provider) list() iaas.Listing {
	l := iaas.Listing{Now: p.now.Truncate(time.Second)}
	for _, in := range p.instances {
		stale := p.now.Sub(in.start) < iaas.Lag && p.fault(0.5)
		visible := in.start.Before(in.end) && !p.now.Before(in.shown) && p.now.Sub(in.end) < time.Hour
		if t := in.Resource; visible && !stale {
			if !p.now.Before(in.end) {
				t.State = iaas.Gone
			}
			l.Resources = append(l.Resources, t)
		}
	}
	return l
}

// bill returns the total charges at time until, and how many instances exceeded their lifetime.
func (p *provider) bill(until time.Time) (sum iaas.Money, leaked int) {
	for _, in := range p.instances {
		in.endBy(until)
		if !in.start.Before(in.end) {
			continue
		}
		hours := max(time.Minute, in.end.Sub(in.start)).Hours()
		gigabytes := float64(in.sent) / 1e9
		sum += iaas.Money(hours*float64(in.kind.Hourly) + gigabytes*float64(p.cfg.Fees.Out+budget.InnerTraffic*p.cfg.Fees.Inner))
		if in.end.After(in.order.Expires.Add(budget.Slack)) {
			leaked++
		}
	}
	return sum, leaked
}

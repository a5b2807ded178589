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
	guests    []*guest
	byID      map[string]*guest
	fleets    map[*budget.Order]bool
	refusals  map[*budget.Order]iaas.Refusal // why a fleet lacks instances
	quota     int                            // cores of on-demand instances that the account may use at a time
	downUntil time.Time
}

// A guest is the true state of a simulated instance.
type guest struct {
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

func (g *guest) endBy(t time.Time) {
	if t.Before(g.end) {
		g.end = t
	}
}

func newProvider(w *world, ledger *budget.Budget) *provider {
	cfg := budget.Config{
		Fees: iaas.Fees{Out: 9 * iaas.Cent, Inner: 2 * iaas.Cent}, Instances: 1 + w.rand.IntN(12),
		Lifetime: 20*time.Minute + w.upTo(4*time.Hour), MinLifetime: 15 * time.Minute, After: w.upTo(3 * time.Minute), Idle: 3 * time.Minute,
		Spot: w.rand.IntN(2) == 0, Fleets: w.rand.IntN(5) > 0, PublicHub: w.rand.IntN(5) == 0, Linger: w.rand.IntN(4) == 0,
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
		byID:     make(map[string]*guest),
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
	causes := []iaas.Cause{iaas.Busy, iaas.Busy, iaas.Capacity, iaas.Capacity, iaas.Quota}
	if p.rand.IntN(6) == 0 {
		causes = []iaas.Cause{iaas.Permission, iaas.ServiceRole, iaas.FreePlan, iaas.Verification, iaas.Encryption, iaas.Policy, iaas.Unknown}
	}
	return iaas.Refusal{Cause: causes[p.rand.IntN(len(causes))]}
}

// overQuota reports whether the account's quota has no room for another instance of an order.
func (p *provider) overQuota(o *budget.Order) bool {
	used := o.Types[0].Cores
	for _, g := range p.guests {
		if !g.order.Spot && p.now.Before(g.end) {
			used += g.kind.Cores
		}
	}
	return !o.Spot && used > p.quota
}

// explain returns the state of an order's fleet. A fleet that has reported a failure may still start instances.
func (p *provider) explain(o *budget.Order) (progress iaas.Progress) {
	for _, g := range p.guests {
		if g.order == o && !p.now.Before(g.start) {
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
			start, p.refusals[o] = start.Add(p.upTo(2*o.Lifetime)), p.refusal()
		}
		if start.Before(o.Expires) {
			p.start(o, start)
		}
	}
	return iaas.Refusal{}
}

// start creates an instance and decides what happens to it if nobody terminates it.
func (p *provider) start(o *budget.Order, at time.Time) {
	never, address := at.Add(1000*time.Hour), netip.IPv6Loopback()
	g := &guest{
		order: o, kind: o.Types[p.rand.IntN(len(o.Types))], start: at, shown: at, end: never, cut: never,
		boots: at.Add(p.upTo(90 * time.Second)), leaves: o.Expires.Add(-2 * time.Minute), hasTimers: !p.cfg.Fleets || !p.fault(0.5),
	}
	g.Resource = iaas.Resource{Tags: iaas.Tags{Order: o.Number}, Kind: iaas.KindInstance, ID: fmt.Sprintf("i-%x", p.rand.Uint64()), Type: g.kind.Name, Public: address, Private: address}
	if p.fault(1) {
		g.shown = at.Add(p.upTo(iaas.Lag))
	}
	if p.cfg.Fleets && !p.NoExpiry {
		g.endBy(o.Expires.Add(p.upTo(budget.Slack)))
	}
	if g.hasTimers {
		g.endBy(g.boots.Add(o.Lifetime + p.upTo(time.Minute)))
		if !p.fault(0.5) { // simulated fault: the instance's clock is wrong, so it misses its expiry time
			g.endBy(o.Expires.Add(p.upTo(time.Minute)))
		}
	}
	switch then := at.Add(p.upTo(o.Lifetime)); {
	case p.fault(0.3):
		g.endBy(then)
	case p.fault(0.3):
		g.cut = then
	case p.fault(0.2): // the instance dies at its launch
		g.Ended = p.refusal()
		g.endBy(at.Add(time.Second))
	case p.fault(0.1): // the instance is never reachable
		g.cut = at
	case o.Spot && p.fault(2):
		g.leaves = then
		g.endBy(then.Add(2 * time.Minute))
	}
	p.guests, p.byID[g.ID] = append(p.guests, g), g
}

func (p *provider) terminate(g *guest) {
	if p.now.Before(g.cut) && p.now.Before(g.end) {
		p.site.Sealed(g.ID, g.sent, budget.InnerTraffic*g.sent)
	}
	g.endBy(p.now.Add(p.upTo(2 * time.Minute)))
}

// close removes the fleet (the provider's group of instances) that an order created.
func (p *provider) close(o *budget.Order) {
	for _, g := range p.guests {
		if g.order == o && p.cfg.Fleets {
			g.endBy(p.now)
		}
	}
}

func (p *provider) list() iaas.Listing {
	l := iaas.Listing{Now: p.now.Truncate(time.Second)}
	for _, g := range p.guests {
		stale := p.now.Sub(g.start) < iaas.Lag && p.fault(0.5)
		if t := g.Resource; g.start.Before(g.end) && !p.now.Before(g.shown) && p.now.Sub(g.end) < time.Hour && !stale {
			if !p.now.Before(g.end) {
				t.State = iaas.Gone
			}
			l.Resources = append(l.Resources, t)
		}
	}
	return l
}

// bill returns the total charges at time until, and how many instances exceeded their lifetime.
func (p *provider) bill(until time.Time) (sum iaas.Money, leaked int) {
	for _, g := range p.guests {
		g.endBy(until)
		if !g.start.Before(g.end) {
			continue
		}
		hours, gigabytes := max(time.Minute, g.end.Sub(g.start)).Hours(), float64(g.sent)/1e9
		sum += iaas.Money(hours*float64(g.kind.Hourly) + gigabytes*float64(p.cfg.Fees.Out+budget.InnerTraffic*p.cfg.Fees.Inner))
		if g.end.After(g.order.Expires.Add(budget.Slack)) {
			leaked++
		}
	}
	return sum, leaked
}

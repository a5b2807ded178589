package budget

import (
	"cmp"
	"math"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
)

const (
	// Slack is reserved beyond each lifetime: an instance takes time to end.
	Slack = 5 * time.Minute

	// InnerTraffic is how many times its traffic quota an instance may send to other subnets.
	InnerTraffic = 4

	leastBilled  = time.Minute
	goodLifetime = time.Hour // fewer instances are better than a shorter lifetime
	maxTypes     = 10        // of one order

	// Unless the user names a quota, one part in trafficFraction of the money is for traffic.
	trafficFraction = 5
	leastTraffic    = 10e6
	mostTraffic     = 100e9
)

// A Budget is the money of one run, which its cloud sites share.
type Budget struct {
	Cap   iaas.Money // of all sites together; 0: only their own caps count
	sites []*Planner
}

// free returns what a site may still reserve. Without any cap that is nothing.
func (s *Planner) free() iaas.Money {
	free := cmp.Or(s.cfg.Cap, s.budget.Cap) - s.Committed()
	if all := s.budget.Cap; all > 0 {
		for _, other := range s.budget.sites {
			all -= other.Committed()
		}
		free = min(free, all)
	}
	return free
}

// Committed returns the most that the site will have cost if it orders nothing more.
func (s *Planner) Committed() (sum iaas.Money) {
	for _, o := range s.orders {
		sum += o.Cost()
	}
	return sum
}

// Cost returns the most that the order's instances will have cost.
func (o *Order) Cost() iaas.Money {
	sum := iaas.Money(o.unseen()) * o.unseenCost
	for _, in := range o.instances {
		sum += in.Cost
	}
	return sum
}

// trafficCost is what an instance pays for using up a quota.
func (c *Config) trafficCost(quota int64) iaas.Money {
	return c.Fees.Out.Of(quota) + c.Fees.Inner.Of(InnerTraffic*quota)
}

// rent is the most that an instance of an order has cost by a time, without traffic.
func (o *Order) rent(hourly iaas.Money, until time.Time) iaas.Money {
	return hourly.For(max(leastBilled, min(until.Sub(o.at)+time.Second, o.Lifetime+Slack)))
}

// A Quote is what the money buys for some workers.
type Quote struct {
	Types    []Type // with the same processor and number of workers, cheapest first
	Count    int
	Lifetime time.Duration
	Traffic  int64      // bytes that each instance may send to the internet
	Each     iaas.Money // to reserve for each
}

// Hourly is the price of the dearest type. It is also the ceiling for spot instances.
func (q Quote) Hourly() iaas.Money { return q.Types[len(q.Types)-1].Hourly }

// workers returns the number of workers that fit on all instances.
func (q Quote) workers() int {
	if q.Count == 0 {
		return 0
	}
	return q.Count * q.Types[0].Workers
}

// Quote returns the best that the free money buys for want workers, and for no fewer than
// least. Its Count is 0 if there is nothing.
func (s *Planner) Quote(want, least int) Quote { return s.quote(s.cfg.Types, want, least) }

// quote prefers a good lifetime, then more workers, then the lower price.
func (s *Planner) quote(types []Type, want, least int) (best Quote) {
	instances, workers := s.capacity()
	if s.cfg.Workers > 0 {
		want = min(want, s.cfg.Workers-workers)
	}
	free, good := s.free(), min(s.cfg.Lifetime, max(goodLifetime, s.cfg.Least))
	// One large instance is a little cheaper than several small ones. But it cannot be given back
	// in part, and as the head it is never spot. So half an instance counts as wasted.
	waste := 0
	if least < want || s.cfg.Spot {
		waste = 1
	}
	price := func(q Quote) iaas.Money { return q.Hourly() * iaas.Money(2*q.Count+waste) }
	for i, t := range types {
		var q Quote
		fewest := max(1, (least+t.Workers-1)/t.Workers)
		for n := min(s.cfg.Instances-instances, (want+t.Workers-1)/t.Workers); n >= fewest && q.Lifetime < good; n-- {
			q = Quote{Types: types[i : i+1 : i+1], Count: n}
			q.Lifetime, q.Traffic = s.cfg.buys(free/iaas.Money(n), t.Hourly)
		}
		if q.Count == 0 || q.Lifetime < s.cfg.Least {
			continue
		}
		if best.Count == 0 || cmp.Or(
			cmp.Compare(min(q.Lifetime, good), min(best.Lifetime, good)),
			cmp.Compare(min(q.workers(), want), min(best.workers(), want)),
			cmp.Compare(price(best), price(q))) > 0 {
			best = q
		}
	}
	if best.Count == 0 {
		return best
	}
	// Similar types make it likelier that the provider has some.
	first := best.Types[0]
	for _, t := range types[slices.Index(types, first)+1:] {
		if s.cfg.Fleets && len(best.Types) < maxTypes && t.Arch == first.Arch && t.Workers == first.Workers && t.Hourly <= first.Hourly*4/3 &&
			s.cfg.ceiling(t.Hourly, best)*iaas.Money(best.Count) <= free {
			best.Types = append(best.Types, t)
		}
	}
	best.Each = s.cfg.ceiling(best.Hourly(), best)
	return best
}

// buys returns the lifetime and the traffic that money buys for one instance.
func (c *Config) buys(money, hourly iaas.Money) (time.Duration, int64) {
	traffic := c.Traffic
	if traffic == 0 {
		megabytes := int64(money / trafficFraction * 1000 / max(1, c.trafficCost(1e9)))
		traffic = min(max(megabytes, leastTraffic/1e6), mostTraffic/1e6) * 1e6
	}
	minutes := min(max(0, money-c.trafficCost(traffic))*60/hourly, math.MaxInt32/60)
	return min(c.Lifetime, time.Duration(minutes)*time.Minute-Slack), traffic
}

// ceiling is the most that one instance of a quote can cost.
func (c *Config) ceiling(hourly iaas.Money, q Quote) iaas.Money {
	return hourly.For(q.Lifetime+Slack) + c.trafficCost(q.Traffic)
}

// workerPrice is the least that a worker costs here for an hour.
func (c *Config) workerPrice() iaas.Money {
	least := iaas.MaxMoney
	for _, t := range c.Types {
		least = min(least, t.Hourly/iaas.Money(t.Workers))
	}
	return least
}

package budget

import (
	"errors"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
)

// ErrTakenOver explains why a launcher that has taken over a run orders no instances.
var ErrTakenOver = hint.Errorf(errors.New("no more instances are rented, because the spending cap applied only to the previous launcher"),
	"if work remains when the run has ended, use zorilla run or zorilla rerun with --max-cost DOLLARS")

// SavedPlanner is the state of a [Planner] that the next launcher needs. It can be encoded as JSON.
type SavedPlanner struct {
	Config Config
	Orders []SavedOrder
}

// A SavedOrder is an order together with the costs that were known when it was saved.
type SavedOrder struct {
	Order      Order
	At         time.Time
	UnseenCost iaas.Money
	Gone       map[string]iaas.Money // the final cost of each terminated instance, by ID
}

// Save returns the state for [Budget.TakeOver]. The caller must store it before it sends an order.
func (planner *Planner) Save() SavedPlanner {
	saved := SavedPlanner{Config: planner.cfg}
	// The next launcher orders nothing, and accepts no jobs.
	saved.Config.Types = nil
	saved.Config.Linger = false

	for _, o := range planner.orders {
		s := SavedOrder{
			Order:      Order{Quote: o.Quote, Number: o.Number, Spot: o.Spot, Expires: o.Expires, Extension: o.Extension},
			At:         o.at,
			UnseenCost: o.unseenCost,
			Gone:       make(map[string]iaas.Money),
		}
		for _, in := range o.instances {
			if in.state == gone {
				s.Gone[in.ID] = in.Cost
			}
		}
		saved.Orders = append(saved.Orders, s)
	}
	return saved
}

// An Exposure is an upper bound on what a site's orders rent and cost without a launcher.
type Exposure struct {
	Instances int
	Hourly    iaas.Money // the price of all these instances
	Until     time.Time  // when the last of them expires
	Total     iaas.Money // the cost of the whole run, including the instances that are gone
}

// Exposure returns the exposure of the saved orders from now on.
func (saved SavedPlanner) Exposure(now time.Time) (e Exposure) {
	for _, s := range saved.Orders {
		o := s.Order
		remaining := max(0, o.Count-len(s.Gone))
		e.Total += iaas.Money(remaining) * s.UnseenCost
		for _, cost := range s.Gone {
			e.Total += cost
		}

		isOpen := s.UnseenCost == o.Each && o.Expires.After(now) // a refusal or a removed fleet lowers the cost
		if !isOpen || remaining == 0 {
			continue
		}
		e.Instances += remaining
		e.Hourly += iaas.Money(remaining) * o.Hourly()
		if o.Expires.After(e.Until) {
			e.Until = o.Expires
		}
	}
	return e
}

// TakeOver adds a site whose instances an earlier launcher has ordered, and returns its planner and its orders. The
// planner uses and releases the instances in the listing, but orders no others. The instance with the ID head has the hub.
func (b *Budget) TakeOver(saved SavedPlanner, l iaas.Listing, head string) (*Planner, []*Order) {
	planner := b.Add(saved.Config)
	planner.takenOver = true
	planner.proven = true

	for _, s := range saved.Orders {
		o := &s.Order
		o.at = s.At
		o.sent = s.At
		o.unseenCost = s.UnseenCost
		o.settled = true // an instance that is no longer listed may have used all its money
		o.waiting = l.Now.Sub(o.at) < fillTimeout && o.unseenCost > 0

		for id, cost := range s.Gone {
			planner.byID[id] = &Instance{Order: o, Cost: cost, state: gone}
			o.instances = append(o.instances, planner.byID[id])
		}
		planner.orders = append(planner.orders, o)
	}

	planner.Listed(l)
	if in := planner.byID[head]; in != nil && in.state < ending {
		planner.head = in
		in.mayHoldResults = true
	} else if head != "" {
		planner.fx.Lost = append(planner.fx.Lost, planner.lossOf(head))
	}
	return planner, planner.orders
}

// lossOf describes an earlier launcher's head that has ended. Providers list an ended instance only for a short time,
// so its order may be unknown. It then counts as expired if all orders have.
func (planner *Planner) lossOf(id string) Loss {
	var loss Loss
	orders := planner.orders
	if in := planner.byID[id]; in != nil {
		loss.Resource = in.Resource
		orders = []*Order{in.Order}
	}

	loss.ID = id
	loss.Expired = !slices.ContainsFunc(orders, func(o *Order) bool { return o.Expires.After(planner.listed) })
	return loss
}

// tickAdopted gives up an earlier launcher's instance that accepts no login. The instance may hold results, so its
// timeout runs only while other instances prove that this machine can reach the site.
func (planner *Planner) tickAdopted(now time.Time, in *Instance) {
	if !planner.has(func(other *Instance) bool { return other.state > booting && other.state < ending }) {
		in.since = now
	}
	if now.Sub(in.since) >= JoinTimeout {
		planner.Failed(in.ID, "it accepts no login, although other instances do")
	}
}

// HasEnded reports whether the instance with the given ID counts as ended.
//
// An earlier launcher's instance may have left the listings already. It counts as ended once no other instance remains,
// because no hub can then connect it to the run.
func (planner *Planner) HasEnded(id string) bool {
	if in := planner.byID[id]; in != nil {
		return in.state == gone
	}
	return planner.takenOver && len(planner.live) == 0
}

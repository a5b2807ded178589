package budget_test

import (
	"errors"
	"math"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/launcher/provision/budget"
)

// order makes the planner place one order, which the provider does not execute.
func (b *bench) order(t *testing.T) *budget.Order {
	t.Helper()
	b.Listed(iaas.Listing{Now: b.now})
	orders := b.Tick(b.now, b.demand).Launch
	if len(orders) != 1 {
		t.Fatalf("got %d orders, want 1", len(orders))
	}
	return orders[0]
}

// jump advances the clock without calling Tick, and then lists the given resources.
func (b *bench) jump(d time.Duration, resources ...iaas.Resource) {
	b.now = b.now.Add(d)
	b.Listed(iaas.Listing{Now: b.now, Resources: resources})
}

func (b *bench) wantCommitted(t *testing.T, least, most iaas.Money) {
	t.Helper()
	if got := b.Committed(); got < least || got > most {
		t.Errorf("Committed = %v, want %v to %v", got, least, most)
	}
}

func TestReservationCoversTheWorstCase(t *testing.T) {
	cfg := config()
	cfg.Types[0].Hourly = 12 * iaas.Cent // similar enough to be in the same order
	cfg.Lifetime = time.Hour - budget.Slack
	cfg.Traffic = 1e9
	traffic := cfg.Fees.Out + budget.InnerTraffic*cfg.Fees.Inner

	for limit, want := range map[iaas.Money]iaas.Money{
		iaas.Dollar:            12*iaas.Cent + traffic,
		11*iaas.Cent + traffic: 10*iaas.Cent + traffic,
	} {
		b := newBench(&budget.Budget{Cap: limit}, cfg, 2)
		b.order(t)
		b.wantCommitted(t, want, want)
	}
}

// The provider may choose the most expensive type of an order for all its instances.
func TestAlternativeTypeMustBeAffordableForAllInstances(t *testing.T) {
	const instances = 3
	cfg := config()
	cfg.Types[0].Hourly = 12 * iaas.Cent // similar enough to be in the same order
	cfg.Lifetime = time.Hour - budget.Slack
	cfg.Fees = iaas.Fees{}

	for limit, want := range map[iaas.Money]iaas.Money{
		instances * 12 * iaas.Cent: instances * 12 * iaas.Cent,
		instances * 11 * iaas.Cent: instances * 10 * iaas.Cent,
	} {
		b := newBench(&budget.Budget{Cap: limit}, cfg, instances*cfg.Types[0].Workers)
		b.order(t)
		b.wantCommitted(t, want, want)
	}
}

func TestLimitsOfASite(t *testing.T) {
	for name, limit := range map[string]func(*budget.Config){
		"instances": func(cfg *budget.Config) { cfg.Instances = 2 },
		"workers":   func(cfg *budget.Config) { cfg.Workers = 4 },
		"cap":       func(cfg *budget.Config) { cfg.Cap = 30 * iaas.Cent },
	} {
		t.Run(name, func(t *testing.T) {
			cfg := config()
			limit(&cfg)
			b := newBench(five(), cfg, 100)
			b.pass(time.Minute)
			b.want(t, "2 cheap", 2)
		})
	}
}

func TestNumberOfOrdersIsLimited(t *testing.T) {
	b := newBench(five(), config(), 2)
	for range budget.MaxOrders {
		o := b.order(t)
		b.Launched(b.now, o, iaas.Refusal{Cause: iaas.Busy})
		b.Closed(o)
		b.jump(time.Minute)
	}

	b.pass(time.Minute)
	b.want(t, "", 0)
}

// The first call may have succeeded, so the refusal of its repetition proves nothing.
func TestRefusalAfterLostReplyReleasesNoMoney(t *testing.T) {
	b := newBench(five(), config(), 2)
	o := b.order(t)
	b.Unanswered(o)
	b.Launched(b.now, o, iaas.Refusal{Cause: iaas.Quota})
	b.wantCommitted(t, o.Each, o.Each)
}

func TestUnansweredOrderStaysOpenUntilItWouldBeListed(t *testing.T) {
	b := newBench(five(), config(), 2)
	b.Unanswered(b.order(t))
	for range iaas.Lag / time.Minute {
		b.jump(time.Minute)
		b.Stop(errors.New("enough"))
		if fx := b.Tick(b.now, b.demand); len(fx.Close) > 0 {
			t.Fatal("the order was closed before a listing could include its fleet")
		}
	}
}

func TestMoneyOfInstancesThatWereNeverListed(t *testing.T) {
	for pause, released := range map[time.Duration]bool{
		iaas.Lag - time.Second: false,
		iaas.Lag:               true,
		time.Hour:              false, // an instance may have come and gone between the listings
	} {
		b := newBench(five(), config(), 2)
		b.Closed(b.order(t))
		b.jump(time.Minute)
		b.jump(pause)

		if got := b.Committed(); (got == 0) != released {
			t.Errorf("after %v: Committed = %v, want it released: %t", pause, got, released)
		}
	}
}

func TestUnlistedInstanceIsGoneOnlyAfterTermination(t *testing.T) {
	b := newBench(five(), config(), 2)
	b.pass(time.Minute)
	reserved := b.Committed()
	b.demand.Want = 0
	b.Failed("0", "disconnected")

	b.jump(2 * iaas.Lag)
	fx := b.Tick(b.now, b.demand)
	if len(fx.Terminate) != 1 {
		t.Fatalf("got %+v, want one instance to terminate", fx)
	}

	b.jump(0, b.resources...)
	b.Terminated(fx.Terminate)
	b.jump(iaas.Lag - time.Second)
	b.wantCommitted(t, reserved, reserved)

	b.jump(time.Second)
	if fx := b.Flush(); len(fx.Gone) != 1 {
		t.Errorf("got %+v, want one instance that is gone", fx)
	}
}

func TestInstancesThatMustBeTerminated(t *testing.T) {
	t.Run("more than were ordered", func(t *testing.T) {
		b := newBench(five(), config(), 2)
		b.pass(time.Minute)
		b.Stop(errors.New("enough"))
		b.demand.Want = 4 // the job could use the instance, but no money is reserved for it

		extra := b.resources[0]
		extra.ID = "extra"
		b.resources = append(b.resources, extra)
		b.pass(2 * time.Minute)
		b.want(t, "1 cheap", 1)
	})
	t.Run("stopped by someone else", func(t *testing.T) {
		b := newBench(five(), config(), 2)
		b.pass(time.Minute)
		b.resources[0].State = iaas.Stopped
		b.pass(2 * time.Minute)
		b.want(t, "1 cheap, 1 cheap", 1)
	})
	t.Run("pilot never joins", func(t *testing.T) {
		b := newBench(five(), config(), 2)
		b.noBoot = true
		b.pass(time.Minute)
		b.Ready(b.now, "0")
		b.pass(budget.JoinTimeout + time.Minute)
		b.want(t, "1 cheap", 0)
	})
	t.Run("no longer needed while booting", func(t *testing.T) {
		b := newBench(five(), config(), 2)
		b.noBoot = true
		b.pass(time.Minute)
		b.demand.Others = 2
		b.pass(time.Second)
		b.want(t, "1 cheap", 0)
		if b.Ready(b.now, "0") {
			t.Error("Ready = true for a terminated instance")
		}
	})
	t.Run("site abandoned", func(t *testing.T) {
		b := newBench(five(), config(), 2)
		b.pass(time.Minute)
		b.noBoot = true
		b.demand.Want = 4
		b.pass(time.Minute)
		b.Abandon(errors.New("no such program"))
		b.pass(time.Minute)
		b.want(t, "1 cheap, 1 cheap", 1)
	})
}

func TestProviderThatIgnoresExpiryGetsNoMoreOrders(t *testing.T) {
	b := newBench(five(), config(), 2)
	b.pass(time.Minute)
	b.jump(10*time.Hour, b.resources...)
	b.resources[0].State = iaas.Gone
	b.jump(0, b.resources...)

	b.pass(time.Minute)
	b.want(t, "1 cheap", 0)
	b.wantCommitted(t, iaas.Dollar, five().Cap)
}

// The counters come from the instance, so they may be missing or wrong.
func TestCostOfTraffic(t *testing.T) {
	const rent, quota = 10 * iaas.Cent, 34 * iaas.Cent
	for name, c := range map[string]struct {
		seal func(*bench)
		want iaas.Money
	}{
		"not reported": {func(*bench) {}, quota},
		"reported":     {func(b *bench) { b.Sealed("0", 1e9, 3e9) }, 15 * iaas.Cent},
		"negative":     {func(b *bench) { b.Sealed("0", -1e12, 0) }, quota},
		"too large":    {func(b *bench) { b.Sealed("0", math.MaxInt64, math.MaxInt64) }, quota},
	} {
		t.Run(name, func(t *testing.T) {
			cfg := config()
			cfg.Traffic = 2e9
			b := newBench(five(), cfg, 2)
			b.pass(time.Hour)

			c.seal(b)
			b.Shutdown()
			b.Removed(b.now)
			b.wantCommitted(t, rent+c.want, rent+c.want+iaas.Cent/10)
		})
	}
}

func TestShortInstanceCostsAMinute(t *testing.T) {
	b := newBench(five(), config(), 2)
	o := b.order(t)
	b.Shutdown()
	b.Removed(b.now)
	b.wantCommitted(t, o.Hourly().For(time.Minute), iaas.Cent)
}

// Closing such an order may have missed its fleet, so its instances may still run until they expire.
func TestClosedOrderWithoutReplyRemainsReserved(t *testing.T) {
	b := newBench(five(), config(), 2)
	o := b.order(t)
	b.Unanswered(o)
	b.Closed(o)
	b.jump(time.Minute)
	b.wantCommitted(t, o.Each, o.Each)
}

// Removing the fleet would terminate its instances.
func TestOrderIsNotClosedWhileAnInstanceRuns(t *testing.T) {
	b := newBench(five(), config(), 4)
	b.pass(5 * time.Second)
	b.resources[1].State = iaas.Gone
	b.jump(time.Minute, b.resources...)
	if fx := b.Tick(b.now, b.demand); len(fx.Close) > 0 {
		t.Errorf("got %+v, want no order to close", fx)
	}
}

// An expiry time must be on the provider's clock.
func TestNoOrderWithoutRecentListing(t *testing.T) {
	b := newBench(five(), config(), 2)
	b.jump(0)
	if fx := b.Tick(b.now.Add(time.Hour), b.demand); len(fx.Launch) > 0 || !fx.List {
		t.Errorf("got %+v, want only a request for a listing", fx)
	}
}

func TestShortLacksOfCapacityDoNotAddUp(t *testing.T) {
	cfg := config()
	cfg.After = 2 * time.Minute
	b := newBench(five(), cfg, 2)
	for _, others := range []int{0, 2, 0} {
		b.demand.Others = others
		b.pass(90 * time.Second)
	}
	b.want(t, "", 0)
}

func TestIdleInstanceIsReleasedFirst(t *testing.T) {
	b := newBench(five(), config(), 6)
	b.pass(time.Minute)
	b.demand.Want = 4
	b.demand.Busy["1"] = false
	b.pass(time.Second)
	if len(b.finished) != 1 || b.finished[0] != "1" {
		t.Errorf("finishing instances = %q, want 1", b.finished)
	}
}

// Amazon may not know a new launch template for five minutes; see "Eventual consistency in the Amazon EC2 API".
func TestLaggingOrderIsRepeated(t *testing.T) {
	for _, lag := range []time.Duration{2 * time.Second, 4 * time.Minute, time.Hour} {
		b := newBench(five(), config(), 2)
		known := b.now.Add(lag)
		b.refuse = func(*budget.Order) iaas.Cause { return map[bool]iaas.Cause{true: iaas.Lagging}[b.now.Before(known)] }
		b.hidden = true // the instances take a while, too
		b.pass(min(lag, iaas.Lag) + time.Minute)
		if last := b.orders[len(b.orders)-1]; last.Number != 1 || len(b.orders) > 50 {
			t.Errorf("lag of %v: got %d calls for %d orders, want a few for one", lag, len(b.orders), last.Number)
		}

		if lag < iaas.Lag {
			if len(b.resources) != 1 || b.Count() != 1 {
				t.Errorf("lag of %v: %d instances have started and %d are expected, want 1", lag, len(b.resources), b.Count())
			}
		} else if b.MayGrow() || b.Committed() != 0 {
			t.Errorf("MayGrow = %v, Committed = %v; want false and 0", b.MayGrow(), b.Committed())
		}
	}
}

// The order will be sent again, so no other may use its money.
func TestLaggingOrderKeepsItsMoney(t *testing.T) {
	b := newBench(five(), config(), 2)
	b.refuse = func(*budget.Order) iaas.Cause { return iaas.Lagging }
	b.pass(time.Minute)
	if got, want := b.Committed(), b.orders[0].Total(); got != want {
		t.Errorf("Committed = %v, want %v", got, want)
	}
}

func TestOldOrderIsNotRepeated(t *testing.T) {
	for lifetime, gap := range map[time.Duration]time.Duration{time.Hour: 55 * time.Minute, 2 * time.Minute: 2 * time.Minute} {
		cfg := config()
		cfg.Lifetime = lifetime
		cfg.MinLifetime = lifetime
		b := newBench(five(), cfg, 2)
		old := b.order(t)
		b.Launched(b.now, old, iaas.Refusal{Cause: iaas.Lagging})

		b.now = b.now.Add(gap)
		b.pass(30 * time.Second)
		if slices.Contains(b.orders, old) || b.Count() != 1 {
			t.Errorf("after %v of %v: got %d instances, from the old order: %v; want one from a new order", gap, lifetime, b.Count(), slices.Contains(b.orders, old))
		}
	}
}

func TestStoppedSiteRepeatsNoOrder(t *testing.T) {
	b := newBench(five(), config(), 2)
	b.Launched(b.now, b.order(t), iaas.Refusal{Cause: iaas.Lagging})
	b.Stop(errors.New("enough"))
	b.pass(time.Minute)
	b.want(t, "", 0)
	b.wantCommitted(t, 0, 0)
}

// The history of a fleet may report that its firewall does not exist.
func TestFleetWithUnknownFirewall(t *testing.T) {
	b := newBench(&budget.Budget{Cap: 500 * iaas.Dollar}, config(), 2)
	b.hidden = true
	start := b.now
	for b.MayGrow() && b.now.Sub(start) < time.Hour {
		b.pass(5 * time.Second)
		if len(b.resources) == 0 {
			continue
		}
		b.resources = nil
		b.Explained(b.now, b.orders[len(b.orders)-1], iaas.Progress{Failed: true, Refusal: iaas.Refusal{Cause: iaas.Lagging}})
	}

	if took := b.now.Sub(start); took < iaas.Lag || took > 2*iaas.Lag {
		t.Errorf("the site has tried for %v, want a little more than %v", took, iaas.Lag)
	}
}

// Amazon counts terminated instances against the quota for a while; see "Eventual consistency in the Amazon EC2 API".
func TestQuotaAfterTermination(t *testing.T) {
	for _, spot := range []bool{false, true} {
		cfg := config()
		cfg.Spot = spot
		b := newBench(five(), cfg, 4)
		b.limit = new(4)
		b.pass(time.Minute)

		b.resources[1].State = iaas.Gone
		b.RequestListing()
		released := b.now.Add(45 * time.Second)
		b.refuse = func(*budget.Order) iaas.Cause { return map[bool]iaas.Cause{true: iaas.Quota}[b.now.Before(released)] }
		for range 90 {
			b.pass(time.Second)
			if err := b.Err(); err != nil {
				t.Fatalf("spot %v: the site has given up: %v", spot, err)
			}
		}

		if last := b.orders[len(b.orders)-1]; b.Count() != 2 || last.Spot != spot || len(b.orders) > 5 {
			t.Errorf("spot %v: got %d instances after %d orders, the last with spot %v; want a replacement", spot, b.Count(), len(b.orders), last.Spot)
		}
	}
}

package budget_test

import (
	"errors"
	"slices"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/launcher/provision/budget"
)

// nightConfig returns a site whose head may live for 16 hours. Its instances cost 10 cents an hour and nothing else,
// and each reserves 40 cents without an extension.
func nightConfig() budget.Config {
	cfg := config()
	cfg.Fees = iaas.Fees{}
	cfg.Lifetime = 4*time.Hour - budget.Slack
	cfg.HeadLifetime = 16 * time.Hour
	return cfg
}

func (b *bench) lifetimes() (list []time.Duration) {
	for _, o := range b.orders {
		for range o.Count {
			list = append(list, o.Lifetime)
		}
	}
	return list
}

func TestSpareMoneyExtendsTheHead(t *testing.T) {
	usual := nightConfig().Lifetime
	for _, c := range []struct {
		cents        iaas.Money
		head, others time.Duration
		orders       string
	}{
		{500, 16 * time.Hour, usual, "1 cheap, 2 cheap"},
		{150, usual + 3*time.Hour, usual, "1 cheap, 2 cheap"},
		{122, usual, usual, "3 cheap"}, // twelve minutes are not worth a second order
		{60, usual - 2*time.Hour, usual - 2*time.Hour, "3 cheap"},
	} {
		spending := &budget.Budget{Cap: c.cents * iaas.Cent}
		b := newBench(spending, nightConfig(), 6)
		b.pass(time.Minute)

		b.want(t, c.orders, 3)
		if got, want := b.lifetimes(), []time.Duration{c.head, c.others, c.others}; !slices.Equal(got, want) {
			t.Errorf("cap %v: lifetimes %v, want %v", spending.Cap, got, want)
		}
		rent := (10 * iaas.Cent).For(c.head + 2*c.others + 3*budget.Slack)
		b.wantCommitted(t, rent, spending.Cap)
	}
}

func TestOnlyOneInstanceIsExtended(t *testing.T) {
	b := newBench(five(), nightConfig(), 2)
	b.pass(time.Minute)
	b.demand.Want = 4
	b.pass(time.Minute)

	if got, want := b.lifetimes(), []time.Duration{16 * time.Hour, nightConfig().Lifetime}; !slices.Equal(got, want) {
		t.Errorf("lifetimes %v, want %v", got, want)
	}

	// A worker that outlasts the second instance would outlast its replacement too.
	if limits, _ := b.Limits("1"); !limits.Longest {
		t.Errorf("limits of the second instance: %+v, want the longest lifetime", limits)
	}
}

func TestExtensionLeavesMoneyForLaterOrders(t *testing.T) {
	usual := nightConfig().Lifetime
	t.Run("another site", func(t *testing.T) {
		spending := &budget.Budget{Cap: 150 * iaas.Cent}
		small := nightConfig()
		other := nightConfig()
		small.Instances = 1
		other.Types = other.Types[:1]
		expensive := newBench(spending, other, 4)
		cheap := newBench(spending, small, 4)
		for range 20 {
			expensive.pass(time.Second)
			cheap.pass(time.Second)
		}

		got := append(cheap.lifetimes(), expensive.lifetimes()...)
		if want := []time.Duration{usual + 3*time.Hour, usual}; !slices.Equal(got, want) {
			t.Errorf("lifetimes %v, want %v", got, want)
		}
	})

	t.Run("after a public hub", func(t *testing.T) {
		cfg := nightConfig()
		cfg.PublicHub = true
		cfg.After = 2 * time.Minute
		b := newBench(&budget.Budget{Cap: 150 * iaas.Cent}, cfg, 6)
		b.demand.More = true
		b.pass(3 * time.Minute)

		if got, want := b.lifetimes(), []time.Duration{usual + 3*time.Hour, usual, usual}; !slices.Equal(got, want) {
			t.Errorf("lifetimes %v, want %v", got, want)
		}
	})
}

func TestHubWaitsForExtendedInstance(t *testing.T) {
	b := newBench(five(), nightConfig(), 4)
	b.noBoot = true
	b.pass(10 * time.Second)

	b.Ready(b.now, "1")
	b.pass(time.Second)
	b.Ready(b.now, "0")
	if b.Head() != "0" {
		t.Errorf("head = %q, want 0", b.Head())
	}
}

func TestExtendedInstanceIsReleasedLast(t *testing.T) {
	b := newBench(five(), nightConfig(), 4)
	b.noBoot = true
	b.hidden = true
	b.pass(2 * time.Second)
	slices.Reverse(b.resources)
	b.hidden = false
	b.pass(10 * time.Second)

	b.demand.Others = 2
	b.pass(10 * time.Second)
	b.want(t, "1 cheap, 1 cheap", 1)
	if !b.Ready(b.now, "0") {
		t.Error("the instance with the longer lifetime was released")
	}

	b.demand.Others = 4
	b.pass(10 * time.Second)
	b.want(t, "1 cheap, 1 cheap", 0)
}

func TestLossOfHeadIsReported(t *testing.T) {
	ends := func(after time.Duration, ids ...int) func(*bench) {
		return func(b *bench) {
			for _, id := range ids {
				b.resources[id].State = iaas.Gone
			}
			b.jump(after, b.resources...)
		}
	}
	becomesIdle := func(b *bench) { clear(b.demand.Busy) }
	fallsSilent := func(b *bench) { clear(b.demand.Busy); b.demand.Unknown = true }
	works := func(*bench) {}

	for name, c := range map[string]struct {
		before, then  func(*bench)
		lost, expired bool
	}{
		"it has crashed":            {works, ends(time.Hour, 0), true, false},
		"it has expired":            {works, ends(17*time.Hour, 0, 1), true, true},
		"it is no longer listed":    {works, func(b *bench) { b.jump(20 * time.Hour) }, true, true},
		"it is unreachable":         {works, func(b *bench) { b.Failed("0", "silent") }, true, false},
		"it was silent before":      {fallsSilent, ends(time.Hour, 0), true, false},
		"the site had no work":      {becomesIdle, ends(time.Hour, 0), false, false},
		"another instance has gone": {works, ends(time.Hour, 1), false, false},
	} {
		b := newBench(five(), nightConfig(), 4)
		b.pass(time.Minute)
		c.before(b)
		b.pass(time.Second)
		c.then(b)

		lost := b.Tick(b.now, b.demand).Lost
		if (len(lost) > 0) != c.lost {
			t.Errorf("%s: got %+v, want a loss: %t", name, lost, c.lost)
		}
		for _, loss := range lost {
			if loss.ID != "0" || loss.Expired != c.expired {
				t.Errorf("%s: got %+v, want the head, expired: %t", name, loss, c.expired)
			}
		}
	}
}

func TestTakeOverReportsLostHead(t *testing.T) {
	b := newBench(five(), nightConfig(), 4)
	b.pass(time.Minute)

	for after, expired := range map[time.Duration]bool{5 * time.Hour: false, 17 * time.Hour: true} {
		next, _ := new(budget.Budget).TakeOver(b.Save(), iaas.Listing{Now: b.now.Add(after)}, "0")
		if lost := next.Flush().Lost; len(lost) != 1 || lost[0].ID != "0" || lost[0].Expired != expired {
			t.Errorf("after %v: got %+v, want the loss of 0, expired: %t", after, lost, expired)
		}
	}

	next, _ := new(budget.Budget).TakeOver(b.Save(), iaas.Listing{Now: b.now, Resources: b.resources}, "0")
	if lost := next.Flush().Lost; len(lost) > 0 {
		t.Errorf("with a running head: got %+v, want no loss", lost)
	}
}

// A listing may omit an instance that runs, so an unlisted instance has ended only if no other remains.
func TestHasEndedAfterTakeOver(t *testing.T) {
	b := newBench(five(), nightConfig(), 4)
	b.pass(time.Minute)

	isSecond := func(r iaas.Resource) bool { return r.ID == "1" }
	withState := func(state iaas.State) []iaas.Resource {
		listed := slices.Clone(b.resources)
		listed[slices.IndexFunc(listed, isSecond)].State = state
		return listed
	}

	tests := []struct {
		name   string
		listed []iaas.Resource
		want   bool
	}{
		{"running", b.resources, false},
		{"shutting down", withState(iaas.Ending), false},
		{"terminated", withState(iaas.Gone), true},
		{"unlisted, while the head runs", slices.DeleteFunc(slices.Clone(b.resources), isSecond), false},
		{"unlisted, like all others", nil, true},
	}
	for _, tt := range tests {
		next, _ := new(budget.Budget).TakeOver(b.Save(), iaas.Listing{Now: b.now, Resources: tt.listed}, "0")
		if got := next.HasEnded("1"); got != tt.want {
			t.Errorf("%s: HasEnded = %t, want %t", tt.name, got, tt.want)
		}
	}
}

func TestExposure(t *testing.T) {
	b := newBench(five(), nightConfig(), 6)
	b.refuse = func(o *budget.Order) iaas.Cause { return map[bool]iaas.Cause{true: iaas.Busy}[o.Number == 2] }
	b.pass(time.Minute)
	b.Stop(errors.New("enough"))
	b.leave("2")
	b.pass(time.Minute)
	b.want(t, "1 cheap, 2 cheap, 2 cheap", 2)

	for after, instances := range map[time.Duration]int{0: 2, 5 * time.Hour: 1} {
		want := budget.Exposure{Instances: instances, Hourly: iaas.Money(instances) * 10 * iaas.Cent, Until: b.orders[0].Expires, Total: b.Committed()}
		if got := b.Save().Exposure(b.now.Add(after)); got != want {
			t.Errorf("after %v: got %+v, want %+v", after, got, want)
		}
	}
}

func TestRentingUntil(t *testing.T) {
	cfg := config()
	cfg.After = 2 * time.Minute
	b := newBench(five(), cfg, 4)
	b.noBoot = true
	began := b.now
	check := func(step string, want bool) {
		t.Helper()
		until, renting := b.RentingUntil()
		if renting != want || (renting && until.Sub(began) != 4*time.Minute) {
			t.Errorf("%s: renting is %t until %v after the start, want %t", step, renting, until.Sub(began), want)
		}
	}

	b.pass(time.Minute)
	check("the site waits", true)
	b.pass(90 * time.Second)
	check("the instances boot", true)
	for _, id := range []string{"0", "1"} {
		b.Ready(b.now, id)
		b.Joined(b.now, id)
	}
	b.pass(time.Second)
	check("the pilots have joined", false)

	b = newBench(five(), cfg, 4)
	b.pass(time.Minute)
	b.demand.Others = 4
	b.pass(time.Second)
	check("a cluster has supplied the workers", false)

	b = newBench(&budget.Budget{Cap: iaas.Cent}, cfg, 4)
	b.pass(time.Minute)
	check("the cap is too low", false)
}

package budget_test

import (
	"errors"
	"fmt"
	"net/netip"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/launcher/provision/budget"
)

func config() budget.Config {
	return budget.Config{
		Types: []budget.Type{{Name: "dear", Cores: 2, Workers: 2, Hourly: 20 * iaas.Cent}, {Name: "cheap", Cores: 2, Workers: 2, Hourly: 10 * iaas.Cent}, {Name: "unpriced", Cores: 2, Workers: 2}},
		Fees:  iaas.Fees{Out: 9 * iaas.Cent, Inner: 2 * iaas.Cent}, Instances: 100, Lifetime: 4 * time.Hour, MinLifetime: 15 * time.Minute, Idle: 3 * time.Minute, Fleets: true,
	}
}

// A bench is a planner with a fake provider. The provider accepts every order unless the test sets refuse.
type bench struct {
	*budget.Planner
	now       time.Time
	demand    budget.Demand
	refuse    func(*budget.Order) iaas.Cause
	limit     *int // the quota that refusals state
	hidden    bool // listings are empty
	noBoot    bool
	resources []iaas.Resource
	orders    []*budget.Order
	finished  []string
}

func newBench(spending *budget.Budget, cfg budget.Config, want int) *bench {
	return &bench{Planner: spending.Add(cfg), now: time.Unix(1e9, 0), demand: budget.Demand{Want: want, Min: 1, Busy: map[string]bool{}},
		refuse: func(*budget.Order) iaas.Cause { return "" }}
}

func five() *budget.Budget { return &budget.Budget{Cap: 5 * iaas.Dollar} }

func (b *bench) pass(d time.Duration) {
	for end := b.now.Add(d); b.now.Before(end); b.now = b.now.Add(time.Second) {
		fx := b.Tick(b.now, b.demand)
		for _, in := range fx.Connect {
			if !b.noBoot && b.Ready(b.now, in.ID) {
				b.Joined(b.now, in.ID)
				b.demand.Busy[in.ID] = true
			}
		}
		for _, in := range fx.Finish {
			b.finished = append(b.finished, in.ID)
		}
		for _, in := range fx.Diagnose {
			b.Diagnosed(in, "diagnosis")
		}
		for _, in := range fx.Terminate {
			b.Sealed(in.ID, 0, 0)
			b.resources[slices.IndexFunc(b.resources, func(t iaas.Resource) bool { return t.ID == in.ID })].State = iaas.Gone
		}
		b.Terminated(fx.Terminate)
		for _, o := range fx.Close {
			b.Closed(o)
		}
		for _, o := range fx.Launch {
			cause := b.refuse(o)
			b.orders = append(b.orders, o)
			b.Launched(b.now, o, iaas.Refusal{Cause: cause, Text: string(cause), Limit: b.limit})
			for i := 0; i < o.Count && cause == ""; i++ {
				at := netip.IPv6Loopback()
				b.resources = append(b.resources, iaas.Resource{Tags: iaas.Tags{Order: o.Number}, Kind: iaas.KindInstance, ID: fmt.Sprint(len(b.resources)), Type: o.Types[0].Name, Public: at, Private: at})
			}
		}
		if l := (iaas.Listing{Now: b.now}); fx.List {
			if !b.hidden {
				l.Resources = b.resources
			}
			b.Listed(l)
		}
	}
}

func (b *bench) leave(ids ...string) {
	for _, id := range ids {
		b.demand.Busy[id] = false
		b.Left(b.now, id, false)
	}
}

// want checks all orders so far, and the number of instances that are not terminated.
func (b *bench) want(t *testing.T, orders string, alive int) {
	t.Helper()
	var got []string
	for _, o := range b.orders {
		got = append(got, fmt.Sprint(o.Count, " ", o.Types[0].Name, map[bool]string{true: " spot"}[o.Spot]))
	}
	n := len(slices.DeleteFunc(slices.Clone(b.resources), func(t iaas.Resource) bool { return t.State == iaas.Gone }))
	if strings.Join(got, ", ") != orders || n != alive {
		t.Fatalf("orders %q and %d instances, want %q and %d (%v)", got, n, orders, alive, b.Err())
	}
}

func TestQuoteFitsCap(t *testing.T) {
	for _, c := range []struct {
		cents, least, count int
		life                time.Duration
	}{
		{500, 1, 4, 4 * time.Hour},
		{100, 1, 4, 115 * time.Minute},
		{30, 1, 2, 67 * time.Minute},
		{30, 8, 4, 31 * time.Minute}, // a parallel job that needs all its workers at once
		{8, 1, 1, 33 * time.Minute},  // less than the price of one instance for one hour
		{3, 1, 0, 0},
		{0, 1, 0, 0}, // no cap
	} {
		spending := &budget.Budget{Cap: iaas.Money(c.cents) * iaas.Cent}
		q := spending.Add(config()).Quote(8, c.least)
		if q.Count != c.count || q.Lifetime != c.life || q.Each*iaas.Money(q.Count) > spending.Cap {
			t.Errorf("%+v: got %+v", c, q)
		}
	}
}

func TestRentsOnlyWhatClustersWereAskedFor(t *testing.T) {
	b := newBench(five(), config(), 80)
	b.demand.Asked = 64
	b.demand.Others = 64
	b.pass(time.Minute)
	b.want(t, "", 0)

	b.demand.Others = 60
	b.pass(time.Minute)
	b.want(t, "2 cheap", 2)
}

func TestOnDemandQuotaDoesNotLimitSpot(t *testing.T) {
	cfg := config()
	cfg.Spot = true
	cfg.Types = []budget.Type{{Name: "large", Cores: 8, Workers: 8, Hourly: iaas.Cent}, {Name: "small", Cores: 2, Workers: 2, Hourly: iaas.Cent}}
	b := newBench(five(), cfg, 8)
	b.limit = new(2)
	b.refuse = func(o *budget.Order) iaas.Cause {
		if !o.Spot && o.Count*o.Types[0].Cores > *b.limit {
			return iaas.Quota
		}
		return ""
	}
	b.pass(time.Minute)
	b.want(t, "1 large, 1 small, 3 small spot", 4)
}

func TestBurstAndRelease(t *testing.T) {
	cfg := config()
	cfg.After = 2 * time.Minute
	b := newBench(five(), cfg, 8)
	b.pass(2 * time.Minute)
	b.want(t, "", 0)
	b.pass(3 * time.Second)
	b.want(t, "4 cheap", 4)
	reserved := b.Committed()

	b.demand.Others = 4
	b.pass(30 * time.Minute)
	b.want(t, "4 cheap", 4) // the instances continue to run their tasks
	if len(b.finished) != 2 || slices.Contains(b.finished, b.Head()) {
		t.Fatalf("finishing instances = %q, want two that are not the head %q", b.finished, b.Head())
	}
	b.leave(b.finished...)
	b.pass(20 * time.Second)
	b.want(t, "4 cheap", 2)
	if used := b.Committed() - reserved/2; used < 10*iaas.Cent || used > 11*iaas.Cent {
		t.Errorf("two half hours at 10 cents an hour cost %v, want 10 to 11 cents", used)
	}
	if spent := b.Spent(b.now); spent < 20*iaas.Cent || spent > 21*iaas.Cent {
		t.Errorf("with the two running instances, the cost so far is %v, want 20 to 21 cents", spent)
	}
}

func TestIdleAndHead(t *testing.T) {
	b := newBench(five(), config(), 4)
	b.pass(time.Minute)
	b.Stop(errors.New("enough"))
	b.demand.Busy[b.Head()] = false
	if b.pass(10 * time.Minute); len(b.finished) > 0 {
		t.Fatalf("finishing instances = %q, want none while a busy instance depends on the head", b.finished)
	}
	b.Failed(b.Head(), "disconnected")
	if b.pass(time.Second); b.Head() != "1" {
		t.Fatalf("head = %q, want 1", b.Head())
	}
	clear(b.demand.Busy)
	if b.pass(config().Idle + time.Second); len(b.finished) != 1 {
		t.Fatalf("finishing instances = %q, want one", b.finished)
	}
	b.pass(config().Idle + time.Minute) // the pilot ignores the request to leave
	b.want(t, "2 cheap", 0)
}

// An instance that the jobs no longer need is terminated, unless it may have the only copy of work.
func TestInstanceWithWorkRemains(t *testing.T) {
	for name, tt := range map[string]struct {
		change func(*bench)
		alive  int
	}{
		"idle":                      {func(b *bench) { clear(b.demand.Busy) }, 0},
		"its pilot has left":        {func(b *bench) { b.leave("0") }, 0},
		"busy":                      {func(*bench) {}, 1},
		"its site has not reported": {func(b *bench) { clear(b.demand.Busy); b.demand.Unknown = true }, 1},
		"it retains results":        {func(b *bench) { b.leave("0"); b.demand.Retained = map[string]bool{"0": true} }, 1},
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(five(), config(), 2)
			b.pass(2 * time.Minute)
			b.Stop(errors.New("enough"))
			tt.change(b)
			b.pass(2*config().Idle + time.Minute)
			b.want(t, "1 cheap", tt.alive)
		})
	}
}

func TestTypesWithoutCapacity(t *testing.T) {
	cfg := config()
	cfg.Spot = true
	b := newBench(&budget.Budget{Cap: 50 * iaas.Dollar}, cfg, 6)
	b.refuse = func(o *budget.Order) iaas.Cause {
		return map[bool]iaas.Cause{true: iaas.Capacity}[o.Number == 2 || o.Number == 3]
	}
	b.pass(9 * time.Minute)
	const first = "1 cheap, 2 cheap spot, 2 cheap, 2 dear spot"
	b.want(t, first, 3)
	b.pass(2 * time.Minute)
	b.Left(b.now, "2", true)
	b.pass(2 * time.Minute)
	b.want(t, first+", 1 cheap spot", 4) // the planner lets the provider terminate the reclaimed instance
	b.pass(2 * time.Minute)
	b.want(t, first+", 1 cheap spot", 3)
	if b.orders[4].Expires.After(b.orders[0].Expires) {
		t.Error("an instance outlives the head")
	}
}

func TestPermanentRefusalStopsTheSite(t *testing.T) {
	for _, cause := range []iaas.Cause{iaas.Permission, iaas.ServiceRole, iaas.FreePlan, iaas.Verification, iaas.Encryption, iaas.Policy, iaas.Unknown} {
		b := newBench(five(), config(), 2)
		b.refuse = func(o *budget.Order) iaas.Cause { return []iaas.Cause{iaas.Busy, cause}[o.Number-1] }
		b.pass(time.Hour)
		b.want(t, "1 cheap, 1 cheap", 0)
		if b.MayGrow() || b.Err().Error() != string(cause) || b.Committed() != 0 {
			t.Errorf("MayGrow = %v, Err = %v, Committed = %v; want false, %s, 0", b.MayGrow(), b.Err(), b.Committed(), cause)
		}
	}
}

func TestSmallQuota(t *testing.T) {
	for _, c := range []struct {
		limit  *int
		orders string
	}{
		{new(5), "4 large, 2 small"},
		{nil, "4 large, 2 large, 4 small, 2 small"},
		{new(64), "4 large, 2 large, 4 small, 2 small"}, // colleagues use most of the quota
	} {
		cfg := config()
		cfg.Types = []budget.Type{{Name: "small", Cores: 2, Workers: 2, Hourly: 13 * iaas.Cent}, {Name: "large", Cores: 8, Workers: 8, Hourly: 40 * iaas.Cent}}
		b := newBench(&budget.Budget{Cap: 50 * iaas.Dollar}, cfg, 32)
		b.limit = c.limit
		b.refuse = func(o *budget.Order) iaas.Cause {
			return map[bool]iaas.Cause{true: iaas.Quota}[o.Count*o.Types[0].Cores > 5]
		}
		b.pass(time.Minute)
		b.want(t, c.orders, 2)
		b.resources[1].State = iaas.Gone
		b.pass(2 * time.Minute)
		b.want(t, c.orders+", 1 small", 2)
	}
}

func TestQuotaTooSmallForJob(t *testing.T) {
	b := newBench(five(), config(), 8)
	b.demand.Min = 8
	b.limit = new(5)
	b.refuse = func(*budget.Order) iaas.Cause { return iaas.Quota }
	b.pass(time.Minute)
	if b.want(t, "4 cheap", 0); b.MayGrow() || !strings.HasSuffix(b.Err().Error(), string(iaas.Quota)) {
		t.Errorf("MayGrow = %v, Err = %v; want false and the provider's text", b.MayGrow(), b.Err())
	}
}

// A fleet that has failed is handled at once, and most of its money is available again within seconds.
func TestFailedFleet(t *testing.T) {
	b := newBench(&budget.Budget{Cap: 2 * iaas.Dollar}, config(), 16)
	b.hidden = true
	b.pass(5 * time.Second)
	b.resources = nil
	b.Explained(b.now, b.orders[0], iaas.Progress{Refusal: iaas.Refusal{Cause: iaas.Capacity}})
	b.Explained(b.now, b.orders[0], iaas.Progress{Failed: true})
	b.Explained(b.now, b.orders[0], iaas.Progress{Failed: true, Started: 1, Refusal: iaas.Refusal{Cause: iaas.Unknown}})
	if b.Count() != 8 {
		t.Fatal("the planner has given up on a fleet whose state is not final")
	}
	b.Explained(b.now, b.orders[0], iaas.Progress{Failed: true, Refusal: iaas.Refusal{Cause: iaas.Quota, Limit: new(4)}})
	b.hidden = false
	b.pass(20 * time.Second)
	b.want(t, "8 cheap, 2 cheap", 2)
}

func TestFirstInstancesFail(t *testing.T) {
	for name, fail := range map[string]func(*bench){
		"never boot": func(*bench) {},
		"one dies":   func(b *bench) { b.resources[0].State = iaas.Gone },
	} {
		b := newBench(five(), config(), 4)
		b.noBoot = true
		b.pass(2 * time.Second)
		fail(b)
		b.pass(time.Hour)
		if b.want(t, "2 cheap", 0); b.MayGrow() || b.Err().Error() != "diagnosis" {
			t.Errorf("%s: MayGrow = %v, Err = %v; want false and the diagnosis", name, b.MayGrow(), b.Err())
		}
	}
}

func TestEarlyDeathIsReplacedIfAnotherInstanceWorks(t *testing.T) {
	b := newBench(five(), config(), 4)
	b.pass(2 * time.Second)
	b.resources[1].State = iaas.Gone
	b.pass(2 * time.Minute)
	b.want(t, "2 cheap, 1 cheap", 2)
}

func TestSessionRetainsInstances(t *testing.T) {
	cfg := config()
	cfg.Linger = true
	cfg.Idle = 10 * time.Minute
	b := newBench(five(), cfg, 4)
	b.pass(10 * time.Second)
	b.demand.Want = 0
	b.demand.Min = 0
	clear(b.demand.Busy)
	if b.pass(9 * time.Minute); len(b.finished) > 0 {
		t.Fatalf("instances %q were released before the idle time", b.finished)
	}
	b.demand.Opened = 1 // a short job that needs one instance
	b.pass(time.Second)
	b.demand.Opened = 0
	if b.pass(9 * time.Minute); len(b.finished) != 1 {
		t.Fatalf("instances %q were released, want one", b.finished)
	}
	b.leave(b.finished...)
	if b.pass(2 * time.Minute); len(b.finished) != 2 || b.Err() != nil {
		t.Fatalf("instances %q were released, error %v; want two", b.finished, b.Err())
	}
}

// A short job restarts the idle time even if it comes while the site's work is unknown.
func TestShortJobWhileWorkIsUnknown(t *testing.T) {
	cfg := config()
	cfg.Linger = true
	cfg.Idle = 10 * time.Minute
	b := newBench(five(), cfg, 1)
	b.pass(10 * time.Second)
	b.demand.Want = 0
	b.demand.Min = 0
	clear(b.demand.Busy)
	b.pass(5 * time.Minute)

	b.demand.Unknown = true
	b.demand.Opened = 1
	b.pass(time.Second)
	b.demand.Unknown = false
	b.demand.Opened = 0

	b.pass(9 * time.Minute)
	if len(b.finished) > 0 {
		t.Errorf("instances %q were released before the idle time", b.finished)
	}
}

func TestUnlistedIsNotGone(t *testing.T) {
	withoutFleets := config() // removing a fleet would terminate the instance
	withoutFleets.Fleets = false
	b := newBench(&budget.Budget{Cap: 10 * iaas.Cent}, withoutFleets, 2)
	b.hidden = true
	b.pass(iaas.Lag)
	b.want(t, "1 cheap", 1) // the unlisted instance's money is not spent again

	b = newBench(&budget.Budget{Cap: 10 * iaas.Cent}, config(), 2)
	b.pass(time.Minute)
	b.hidden = true
	b.pass(20 * time.Minute)
	b.want(t, "1 cheap", 1) // the instance continues to work
	b.hidden = false
	b.pass(time.Hour)
	if b.want(t, "1 cheap", 0); b.MayGrow() || !errors.Is(b.Err(), budget.ErrCap) {
		t.Errorf("MayGrow = %v, Err = %v; want false and ErrCap", b.MayGrow(), b.Err())
	}
}

func TestNoOrderForPartOfParallelJob(t *testing.T) {
	cfg := config()
	cfg.Instances = 2
	b := newBench(five(), cfg, 8)
	b.demand.Min = 8
	b.demand.More = true
	b.pass(time.Minute)
	if b.want(t, "", 0); !b.MayGrow() {
		t.Fatal(b.Err())
	}
	b.demand.Others = 4
	b.pass(time.Minute)
	b.want(t, "2 cheap", 2)
}

func TestCheapestSiteFirst(t *testing.T) {
	spending := five()
	small := config()
	other := config()
	small.Instances = 3
	other.Types = other.Types[:1]
	expensive := newBench(spending, other, 8)
	cheap := newBench(spending, small, 8)
	for range 20 {
		expensive.pass(time.Second)
		cheap.pass(time.Second)
	}
	cheap.want(t, "3 cheap", 3)
	expensive.want(t, "1 dear", 1)
}

// A failure that occurs on every instance must not use up the cap.
func TestUselessInstances(t *testing.T) {
	for name, injectFault := range map[string]func(*bench){
		"workers do not start":     func(b *bench) { clear(b.demand.Busy) },
		"instance dies after boot": func(b *bench) { b.resources[len(b.resources)-1].State = iaas.Gone },
	} {
		t.Run(name, func(t *testing.T) {
			b := newBench(five(), config(), 2)
			for range 200 {
				b.pass(20 * time.Second)
				injectFault(b)
			}
			b.want(t, "1 cheap, 1 cheap, 1 cheap", 0)
		})
	}
}

func TestPublicHub(t *testing.T) {
	cfg := config()
	cfg.PublicHub = true
	cfg.Spot = true
	cfg.After = 2 * time.Minute
	b := newBench(five(), cfg, 8)
	b.demand.Min = 8
	b.demand.More = true
	b.pass(10 * time.Second)
	b.want(t, "1 cheap", 1) // one on-demand instance starts immediately, for the hub only

	b.demand.Min = 1
	b.demand.Others = 8
	b.leave("0")
	b.pass(time.Hour)
	b.want(t, "1 cheap", 1) // the hub's instance continues to run without work
	b.pass(3*time.Hour + time.Minute)
	b.want(t, "1 cheap, 1 cheap", 1) // it has the ordinary lifetime, and is then replaced

	b.demand.Want = 0 // results are still being transferred
	b.leave("1")
	b.pass(time.Hour)
	b.want(t, "1 cheap, 1 cheap", 1)
	b.demand.Min = 0
	b.pass(cfg.Idle + time.Minute)
	b.want(t, "1 cheap, 1 cheap", 0)
}

func TestSizeOfInstances(t *testing.T) {
	cfg := config()
	cfg.Types = []budget.Type{{Name: "small", Cores: 2, Workers: 2, Hourly: 11 * iaas.Cent}, {Name: "large", Cores: 8, Workers: 8, Hourly: 41 * iaas.Cent}}
	for _, c := range []struct {
		least int
		spot  bool
		count int
	}{{8, false, 1}, {1, false, 4}, {8, true, 4}} {
		cfg.Spot = c.spot
		if q := five().Add(cfg).Quote(8, c.least); q.Count != c.count {
			t.Errorf("%+v: got %+v", c, q)
		}
	}
}

// A job that is restricted to one site cannot use the instances of a cheaper site.
func TestRestrictedToExpensiveSite(t *testing.T) {
	spending := five()
	other := config()
	other.Types = other.Types[:1]
	expensive := newBench(spending, other, 2)
	cheap := newBench(spending, config(), 2)
	expensive.demand.Sole = true
	for range 20 {
		cheap.pass(time.Second)
		expensive.pass(time.Second)
	}
	expensive.want(t, "1 dear", 1)
}

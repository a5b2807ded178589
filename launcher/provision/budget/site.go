package budget

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
)

// Timeouts, intervals and limits.
const (
	LoginTimeout    = 5 * time.Minute  // maximum time from when the provider first lists an instance until the launcher has logged in; see [Config.SlowBoot]
	JoinTimeout     = 10 * time.Minute // maximum time from the login to an instance until its pilot joins
	NoCapacityPause = 10 * time.Minute // pause before an instance type for which the provider had no capacity is ordered again

	addressTimeout   = 90 * time.Second // time for a listed instance to get its address
	explainInterval  = 5 * time.Second  // interval between queries for the state of a fleet that lacks instances
	fillTimeout      = 90 * time.Second // time for the instances of an order to appear in a listing
	retryPause       = 10 * time.Second // delay between retries of a call
	lagPause         = 2 * time.Second  // minimum delay before an order is repeated whose new resources the provider does not know yet
	releasePause     = 30 * time.Second // delay before cores are requested again that ended instances may still have occupied
	spotNotice       = 3 * time.Minute  // time for the provider to reclaim a spot instance
	usualStartTime   = 2 * time.Minute  // estimate of the time from an order until its pilots join
	listingRetention = 30 * time.Minute // minimum time that a terminated instance remains listed

	fastListInterval = 3 * time.Second // interval between requests for the list of instances while some are starting
	slowListInterval = time.Minute

	maxFailures = 3    // consecutive orders with failed instances that stop the site
	MaxOrders   = 1000 // maximum number of orders of a site in one run
)

// A Type is a kind of instance that suits the job.
type Type struct {
	Name, Arch string
	Cores      int        // cores that one instance takes from the account's quota
	Workers    int        // number of workers that fit on one instance
	Hourly     iaas.Money // price per hour, including disk and address
}

// Config describes the instances that a site may rent.
type Config struct {
	Types       []Type
	Fees        iaas.Fees
	Cap         iaas.Money    // spending limit of this site; 0 means only the run's limit applies
	Instances   int           // maximum number of instances at a time
	Workers     int           // maximum number of workers at a time; 0 means no limit
	Lifetime    time.Duration // lifetime of an instance, if the money suffices
	MinLifetime time.Duration // shortest useful lifetime
	Traffic     int64         // bytes that an instance may send to the internet; 0 means derive the quota from the available money
	After       time.Duration // how long the unpaid sites must lack capacity before this site orders instances
	Idle        time.Duration // how long an instance may have no worker
	Linger      bool          // more jobs may come: retain instances for Idle after they were last needed
	Grows       bool          // sweeps may enlarge the site, so Linger retains only one instance; see [Demand].Enlarged
	Private     bool          // instances have no public address
	Spot        bool
	Fleets      bool // the provider supports fleets, which are groups of instances that it terminates at an expiry time; see [iaas.Catalogue]
	PublicHub   bool // pilots of other sites use this site's hub: start its instance at once, and retain it while they have a job

	// HeadLifetime is the lifetime of the instance for the hub, as far as the other instances leave money for it. It has
	// no effect unless it is longer than Lifetime.
	HeadLifetime time.Duration

	// SlowBoot is how much longer than others the site's instances may take until they accept a login. It is not saved,
	// because a launcher that takes over has another timeout; see tickAdopted.
	SlowBoot time.Duration `json:"-"`
}

// A Size has the limits of a site. Its fields are those of [Config].
type Size struct{ Instances, Workers int }

// Demand describes the jobs' need for workers at one moment.
type Demand struct {
	Want   int  // workers wanted, including running ones
	Min    int  // minimum workers needed to start; 0 only if no job is active
	Opened int  // workers of the largest job that was submitted since the last Demand; it may have ended already
	Others int  // workers that fit on pilots that cost nothing
	More   bool // more pilots may still start at sites that cost nothing

	// Asked is the number of workers that the sites which cost nothing have or were asked for, if a default limit
	// keeps the run from asking for more. Otherwise it is 0. Workers beyond that number are not a shortage.
	Asked int

	// AllPlaced is set if all jobs are sweeps, and each of their remaining tasks has a worker. Want may then exceed the
	// room, which omits the instances that finish their last tasks.
	AllPlaced bool

	// Enlarged replaces the site's own limits, unless it is zero. The spending caps stay the same.
	Enlarged Size

	Elsewhere bool // a job that may not run at this site has pilots that cost nothing, which may need a public hub
	Sole      bool // no other cloud site may run the jobs that may run at this site

	Busy map[string]bool // IDs of the instances that have workers or undelivered results

	// Retained has the IDs of the instances that store results for a later download. They run until their lifetime ends.
	Retained map[string]bool

	// Unknown is set while the site may have work or results that it has not reported, because it has continued without
	// the launcher, or while its hub has the only copy of a checkpoint. All instances then count as busy, and none is
	// ordered.
	Unknown bool
}

// Effects are the actions that the caller of [Planner.Tick] must perform, in the order of the fields. The
// planner requests failed calls again.
type Effects struct {
	Warnings  []string
	Lost      []Loss      // heads that have ended, and may have had results; report them to the user
	Diagnose  []*Instance // instances that died or are unreachable; find out why, and call Planner.Diagnosed
	Gone      []*Instance // instances whose cost is now final
	Connect   []*Instance // instances to log in to; report the result with Planner.Ready or Planner.Failed
	Finish    []*Instance // instances whose pilots must leave once their workers have ended
	Terminate []*Instance // instances to terminate; report success with Planner.Terminated
	Explain   []*Order    // orders that lack instances; ask the provider why, and call Planner.Explained
	Close     []*Order    // orders whose fleet and launch template must be removed; report success with Planner.Closed
	Launch    []*Order    // orders to send to the provider; report the result with Planner.Launched or Planner.Unanswered
	List      bool        // whether to list the site's instances and pass the result to Planner.Listed
}

// A Planner holds the orders and instances of a run at one cloud. All its times are on the provider's
// clock. The caller's estimate of that clock may lag behind, but must not run ahead. A Planner is not safe
// for concurrent use.
type Planner struct {
	cfg    Config
	own    Size // the limits in cfg while no sweep enlarges the site
	budget *Budget
	fx     Effects

	orders []*Order // by number, from 1
	live   []*Instance
	byID   map[string]*Instance
	head   *Instance

	takenOver bool // an earlier launcher has placed the orders; see [Budget.TakeOver]

	listed, listRequested time.Time // times of the last listing and of the last request for one
	listingWanted         bool      // the provider's list of instances should be fetched soon
	shortSince            time.Time
	orderDue              time.Time // when the shortage leads to an order; zero if no order is expected
	hubNeededAt           time.Time // when other sites last needed the public hub
	public                bool      // other sites need this site's public hub, so an instance must run for it
	pausedUntil           time.Time
	noCapacityUntil       map[market]time.Time // when each instance type (spot or on-demand) that had no capacity may be ordered again
	quota                 quota
	endedAt               map[bool]time.Time // when a spot (true) or on-demand instance was last listed as ending
	wanted                []wantedAt         // the recent peaks of the demand: each is later and lower than the one before
	failures              int
	proven                bool  // a pilot has joined, so the site's settings work
	firstFailure          error // why an instance failed while the site was not proven
	undiagnosed           int   // number of instances for which the call of Diagnosed is pending
	err                   error // why nothing more is ordered
	blocked               error // why nothing can be ordered now
	orderable             int   // number of workers for which the site could order instances now
}

// wantedAt is the number of workers that the jobs wanted at some time.
type wantedAt struct {
	time    time.Time
	workers int
}

type market struct {
	name string
	spot bool
}

// Add adds a site to a budget and returns its planner. Types that have no price, no cores or no room
// for a worker are never used.
func (b *Budget) Add(cfg Config) *Planner {
	cfg.Types = slices.DeleteFunc(slices.Clone(cfg.Types), func(t Type) bool { return t.Hourly <= 0 || t.Workers <= 0 || t.Cores <= 0 })
	slices.SortStableFunc(cfg.Types, func(a, b Type) int { return cmp.Compare(a.Hourly, b.Hourly) })
	cfg.MinLifetime = max(cfg.MinLifetime, time.Second)
	s := &Planner{cfg: cfg, budget: b, byID: make(map[string]*Instance), noCapacityUntil: make(map[market]time.Time), endedAt: make(map[bool]time.Time)}
	s.own = Size{Instances: cfg.Instances, Workers: cfg.Workers}
	s.orderable = s.Quote(1, 1).workers() // set now, so that more expensive sites wait for this site even before its first Tick
	b.sites = append(b.sites, s)
	return s
}

// Tick returns the actions to perform now. Call it about once a second, and after reporting the result of
// an action.
func (planner *Planner) Tick(now time.Time, d Demand) Effects {
	size := cmp.Or(d.Enlarged, planner.own)
	planner.cfg.Instances = size.Instances
	planner.cfg.Workers = size.Workers
	if d.Asked > 0 {
		d.Want = min(d.Want, d.Asked)
	}

	hasOthers := d.More || d.Others > 0 || d.Elsewhere
	if planner.cfg.PublicHub && d.Min > 0 && hasOthers {
		planner.hubNeededAt = now
	}
	planner.public = now.Sub(planner.hubNeededAt) < planner.cfg.Idle

	planner.chooseHead()
	planner.noteWork(d)
	peak := planner.peakDemand(now, d) // in every tick, because a short job appears in only one
	if !d.Unknown {
		planner.shrink(now, d, peak)
	}

	for _, in := range planner.live {
		planner.tickInstance(now, in, d)
	}
	for _, o := range planner.orders {
		planner.tickOrder(now, o)
	}

	if planner.firstFailure != nil && !planner.expectsPilots() {
		planner.Stop(planner.firstFailure)
	}

	planner.quota.expire(now)
	planner.orderDue = time.Time{}
	delivers := planner.head != nil && planner.head.state == relaying && d.Busy[planner.head.ID]
	if d.Unknown || delivers { // the missing workers may have done their work already
		planner.blocked = nil
		planner.orderable = 0
	} else {
		planner.grow(now, d)
	}

	if every := planner.listEvery(); every > 0 && now.Sub(planner.listRequested) >= every {
		planner.listRequested = now
		planner.fx.List = true
	}
	return planner.Flush()
}

// Flush returns the actions that are pending since the last call to Tick. Unlike Tick, it makes no new
// decisions.
func (planner *Planner) Flush() Effects {
	fx := planner.fx
	planner.fx = Effects{}
	return fx
}

// listEvery returns how often the provider's list of instances must be fetched; 0 means never.
func (planner *Planner) listEvery() time.Duration {
	switch {
	case planner.listingWanted, slices.ContainsFunc(planner.orders, (*Order).awaited), planner.has(func(in *Instance) bool { return in.state == booting && !in.connectEmitted }):
		return fastListInterval
	case planner.has(func(in *Instance) bool { return in.state == ending }):
		return retryPause
	case slices.ContainsFunc(planner.orders, func(o *Order) bool { return !o.settled }), len(planner.live) > 0:
		return slowListInterval
	}
	return 0
}

// RequestListing makes Tick ask for the provider's list of instances soon. Call it when an instance does
// not respond.
func (planner *Planner) RequestListing() { planner.listingWanted = true }

// Stop prevents further orders, with err as the reason. Existing instances continue to run.
func (planner *Planner) Stop(err error) {
	if planner.err == nil {
		planner.err = err
		planner.orderable = 0
	}
}

// Abandon is like Stop, but also terminates the instances that have no pilot yet.
func (planner *Planner) Abandon(err error) {
	planner.Stop(err)
	for _, in := range planner.live {
		if in.state < serving {
			planner.end(in)
		}
	}
}

// Err returns the reason why the site provides no more instances, or nil.
func (planner *Planner) Err() error { return cmp.Or(planner.err, planner.blocked) }

// MayGrow reports whether more pilots may still come up.
func (planner *Planner) MayGrow() bool { return planner.expectsPilots() || planner.Err() == nil }

// RentingUntil reports whether instances are about to be ordered, or have no pilot yet. Both need the launcher. It also
// returns an estimate of when the pilots will have joined, which may be in the past.
func (planner *Planner) RentingUntil() (until time.Time, renting bool) {
	if planner.takenOver {
		return time.Time{}, false
	}

	var last time.Time
	if planner.Err() == nil {
		last = planner.orderDue
	}
	for _, o := range planner.orders {
		if o.expectsPilots() && o.at.After(last) {
			last = o.at
		}
	}
	return last.Add(usualStartTime + planner.cfg.SlowBoot), !last.IsZero()
}

// Count returns how many instances are ordered or in use.
func (planner *Planner) Count() int {
	n, _ := planner.capacity()
	return n
}

func (planner *Planner) has(is func(*Instance) bool) bool {
	return slices.ContainsFunc(planner.live, is)
}

func (planner *Planner) expectsPilots() bool {
	return slices.ContainsFunc(planner.orders, (*Order).expectsPilots)
}

// capacity counts the instances that are ordered or have a pilot, and the workers that fit on
// those that take new work.
func (planner *Planner) capacity() (instances, workers int) {
	for _, o := range planner.orders {
		if o.awaited() {
			instances += o.unseen()
			workers += o.unseen() * o.Types[0].Workers
		}
	}
	for _, in := range planner.live {
		if in.state <= finishing {
			instances++
		}
		if in.state <= serving {
			workers += in.Order.Types[0].Workers
		}
	}
	return instances, workers
}

// room returns the number of workers that fit on all pilots and instances that the run has or has ordered.
func (planner *Planner) room(d Demand) int {
	for _, site := range planner.budget.sites {
		if site == planner || !d.Sole {
			_, workers := site.capacity()
			d.Others += workers
		}
	}
	return d.Others
}

func (planner *Planner) warn(format string, args ...any) {
	planner.fx.Warnings = append(planner.fx.Warnings, fmt.Sprintf(format, args...))
}

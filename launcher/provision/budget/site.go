package budget

import (
	"cmp"
	"fmt"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat/iaas"
)

// Bounds on waiting.
const (
	LoginTimeout = 5 * time.Minute  // from an instance's first listing to our login
	JoinTimeout  = 10 * time.Minute // from then to its pilot's joining
	EmptyPause   = 10 * time.Minute // a pool without capacity is left alone

	fillTimeout = 90 * time.Second // for the instances of an order to be listed
	retryPause  = 10 * time.Second // between tries of one call
	spotNotice  = 3 * time.Minute  // for the provider to take an instance back
	remembered  = 30 * time.Minute // a terminated instance is surely listed for so long

	listSoon   = 3 * time.Second // while instances come
	listSeldom = time.Minute

	maxFailures = 3    // orders in a row with instances that failed
	MaxOrders   = 1000 // of a site in one run
)

// A Type is a kind of instance that suits the job.
type Type struct {
	Name, Arch string
	Workers    int        // that fit on it
	Hourly     iaas.Money // with disk and address
}

// Config is what a site may rent.
type Config struct {
	Types     []Type
	Fees      iaas.Fees
	Cap       iaas.Money    // of this site; 0: the budget's
	Instances int           // at a time
	Workers   int           // at a time; 0: as many as are wanted
	Lifetime  time.Duration // of an instance, if the money suffices
	Least     time.Duration // a shorter lifetime is of no use
	Traffic   int64         // quota of an instance in bytes; 0: a share of the money
	After     time.Duration // for which other sites must have had too little room
	Idle      time.Duration // for which an instance may have no worker
	Spot      bool
	Fleets    bool // see [iaas.Catalogue]
	PublicHub bool // other sites depend on the head: it comes at once, and stays while they have a job
}

// Demand is what the jobs want at one time.
type Demand struct {
	Want   int  // workers, those that run included
	Least  int  // workers without which nothing starts; 0 only when no job is under way
	Others int  // workers that fit on pilots that cost nothing
	More   bool // more such pilots may come

	Busy map[string]bool // instances with workers, or with results that are not home
}

// Effects are what the caller of [Planner.Tick] is to do, in this order. Calls that fail are asked
// for again.
type Effects struct {
	Warnings  []string
	Gone      []*Instance // their cost is final
	Connect   []*Instance // answer with Ready or Failed
	Finish    []*Instance // their pilots are to leave when their workers have ended
	Terminate []*Instance // answer with Terminated
	Explain   []*Order    // answer with Explained
	Close     []*Order    // remove its fleet and template; answer with Closed
	Launch    []*Order    // answer with Launched or Unanswered
	List      bool        // answer with Listed
}

// A Planner holds the orders and instances of a run at one cloud. Its times are the provider's; the
// caller's estimate of that clock may be late, but not early.
type Planner struct {
	cfg    Config
	budget *Budget
	fx     Effects

	orders []*Order // by number, from 1
	live   []*Instance
	byID   map[string]*Instance
	head   *Instance

	listed, asked time.Time // of the last listing, and the last request for one
	doubt         bool      // a listing is wanted soon
	shortSince    time.Time
	calledAt      time.Time // when other sites last had use for the public hub
	public        bool      // so there must be a head
	pausedTo      time.Time
	empty         map[market]time.Time // until when
	failures      int
	err           error // why nothing more is ordered
	lacks         error // why nothing can be ordered now
	could         int   // workers that it could order now
}

type market struct {
	name string
	spot bool
}

// Add adds a site to a budget. Types without a price, or without room, are never used.
func (b *Budget) Add(cfg Config) *Planner {
	cfg.Types = slices.DeleteFunc(slices.Clone(cfg.Types), func(t Type) bool { return t.Hourly <= 0 || t.Workers <= 0 })
	slices.SortStableFunc(cfg.Types, func(a, b Type) int { return cmp.Compare(a.Hourly, b.Hourly) })
	cfg.Least = max(cfg.Least, time.Second)
	s := &Planner{cfg: cfg, budget: b, byID: make(map[string]*Instance), empty: make(map[market]time.Time)}
	s.could = s.Quote(1, 1).workers() // dearer sites wait for its first Tick
	b.sites = append(b.sites, s)
	return s
}

// Tick decides what is to be done now. It is wanted every second or so, and after each answer.
func (s *Planner) Tick(now time.Time, d Demand) Effects {
	if s.cfg.PublicHub && d.Least > 0 && (d.More || d.Others > 0) {
		s.calledAt = now
	}
	s.public = now.Sub(s.calledAt) < s.cfg.Idle
	s.chooseHead()
	s.shrink(now, d)
	for _, in := range s.live {
		s.tickInstance(now, in, d)
	}
	for _, o := range s.orders {
		s.tickOrder(now, o)
	}
	s.grow(now, d)
	if every := s.listEvery(); every > 0 && now.Sub(s.asked) >= every {
		s.asked, s.fx.List = now, true
	}
	return s.Flush()
}

// Flush returns the effects of answers, and decides nothing new.
func (s *Planner) Flush() Effects {
	fx := s.fx
	s.fx = Effects{}
	return fx
}

// listEvery returns how often a listing is needed; 0 means never.
func (s *Planner) listEvery() time.Duration {
	switch {
	case s.doubt, slices.ContainsFunc(s.orders, (*Order).awaited), s.has(func(in *Instance) bool { return in.state == booting && !in.called }):
		return listSoon
	case s.has(func(in *Instance) bool { return in.state == ending }):
		return retryPause
	case slices.ContainsFunc(s.orders, func(o *Order) bool { return !o.settled }), len(s.live) > 0:
		return listSeldom
	}
	return 0
}

// Doubt asks for a listing soon: an instance does not answer.
func (s *Planner) Doubt() { s.doubt = true }

// Stop orders nothing more. Instances that work go on.
func (s *Planner) Stop(err error) {
	if s.err == nil {
		s.err, s.could = err, 0
	}
}

// Abandon is Stop, and ends the instances that have no pilot yet.
func (s *Planner) Abandon(err error) {
	s.Stop(err)
	for _, in := range s.live {
		if in.state < serving {
			s.end(in)
		}
	}
}

// Err returns why the site gives no more instances, if that is so.
func (s *Planner) Err() error { return cmp.Or(s.err, s.lacks) }

// MayGrow reports whether more pilots may still come up.
func (s *Planner) MayGrow() bool { return s.coming() || s.Err() == nil }

// Count returns how many instances are ordered or in use.
func (s *Planner) Count() int {
	n, _ := s.capacity()
	return n
}

func (s *Planner) has(is func(*Instance) bool) bool { return slices.ContainsFunc(s.live, is) }

func (s *Planner) coming() bool {
	return slices.ContainsFunc(s.orders, (*Order).awaited) || s.has(func(in *Instance) bool { return in.state < serving })
}

// capacity counts the instances that are ordered or have a pilot, and the workers that fit on
// those that take new work.
func (s *Planner) capacity() (instances, workers int) {
	for _, o := range s.orders {
		if o.awaited() {
			instances += o.unseen()
			workers += o.unseen() * o.Types[0].Workers
		}
	}
	for _, in := range s.live {
		if in.state <= finishing {
			instances++
		}
		if in.state <= serving {
			workers += in.Order.Types[0].Workers
		}
	}
	return instances, workers
}

// room is how many workers fit on everything that the run has or has ordered.
func (s *Planner) room(d Demand) int {
	for _, site := range s.budget.sites {
		_, workers := site.capacity()
		d.Others += workers
	}
	return d.Others
}

func (s *Planner) warn(format string, args ...any) {
	s.fx.Warnings = append(s.fx.Warnings, fmt.Sprintf(format, args...))
}

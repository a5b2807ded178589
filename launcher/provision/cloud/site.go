package cloud

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/iaas"
	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision/budget"
	"github.com/zorilla-grid/zorilla/launcher/provision/internal/bootstrap"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/host/clock"
)

// An Account holds the budget and other state that the cloud sites of a run share.
type Account struct {
	Cap iaas.Money // spending limit for all sites together, approved by the user; 0 means ask the user to approve each site's own limit
	Job sites.Needs

	// Idle is how long a session retains an instance for its next job, unless the site sets its own time.
	// It is 0 for a run with a single job.
	Idle time.Duration

	Trial *Trial // nil for an ordinary run

	// mu guards the budget and the fields of each [Renter] that several goroutines use. It is never held
	// while blocking.
	mu        sync.Mutex
	budget    budget.Budget
	sites     []*Renter
	hubMissed time.Time // when sites began to wait for a public hub
}

// Renting reports whether the run currently pays for instances.
func (a *Account) Renting() bool {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.ContainsFunc(a.sites, func(s *Renter) bool { return s.plan != nil && s.plan.Count() > 0 })
}

// Hosts is the part of the session that a [Renter] uses. Its methods may block.
type Hosts interface {
	Demand(ctx context.Context) (budget.Demand, error)
	Report(instances int, err error) // Report receives the number of instances ordered or in use, and the reason why no more start.

	// Build makes the pilot binary for a platform available, so that no instance has to wait for a build.
	Build(ctx context.Context, platform string) error

	// Equip uploads the pilot to an instance. The returned Host is valid until ctx ends.
	Equip(ctx context.Context, id string, login *gat.Site) (Host, error)
}

// Host starts the hub and the pilot of an instance.
type Host interface {
	StartHub(address string) (listening string, err error)
	StartPilot(hub string, life time.Duration) error
	Spare()  // Spare stops giving tasks to the instance's pilot.
	Forget() // Forget records that the instance has ended, together with its hub and pilot.
}

// Options configure a [Renter].
type Options struct {
	Request *sites.PilotRequest
	Gat     gat.SiteConfig
	Run     *record.Dir
	Events  *record.Emitter
	Hosts   Hosts
}

// A Renter rents and releases the instances of one cloud site.
type Renter struct {
	Options
	config  *sites.Site
	account *Account
	uptime  func() time.Duration // [clock.Now]; tests replace it, because it ignores the fake time of synctest
	wake    chan struct{}
	running sync.Mutex // serializes Start, Loop and Finish
	grows   atomic.Bool
	wg      sync.WaitGroup

	// The mutex running guards the following fields.
	client          *Client
	jump            *gat.Site // the jump host; nil if there is none
	offer           offer
	user            bootstrap.Key
	firewall        iaas.Firewall
	firewallChecked time.Time // when the firewall was last compared with this machine's address
	unansweredAt    time.Time // when a request for instances last got no reply
	orders          map[*budget.Order]*order
	entries         map[string]int // ledger entry numbers by resource ID
	instances       map[string]*instance
	lastError       string // the last provider error that was logged
	reported        string // the last reported reason why no more instances start
	warnedOfLogin   bool   // the user has been warned that an instance is still unreachable
	finished        bool

	// Account.mu guards the following fields.
	started     bool // Start has returned
	plan        *budget.Planner
	limit       iaas.Money // the spending cap that the user has approved for the site
	costIsFinal bool       // Finish has tried to remove all instances
	epoch       time.Time  // the provider's time at which uptime was 0
	hub         hub
	loginFailed bool      // a login to an instance has failed
	reached     time.Time // when an instance that does not run the hub last responded
}

// NewRenter adds a site to the account. It may be called while other sites run.
func (a *Account) NewRenter(o Options) *Renter {
	s := &Renter{
		Options:   o,
		config:    o.Request.Site,
		account:   a,
		uptime:    clock.Now,
		wake:      make(chan struct{}, 1),
		orders:    make(map[*budget.Order]*order),
		entries:   make(map[string]int),
		instances: make(map[string]*instance),
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.sites, a.budget.Cap = append(a.sites, s), a.Cap
	return s
}

// locked runs f under the account's lock, with the provider's time.
func (s *Renter) locked(f func(now time.Time)) {
	s.account.mu.Lock()
	defer s.account.mu.Unlock()
	f(s.epoch.Add(s.uptime()))
	s.grows.Store(s.plan != nil && s.plan.MayGrow())
}

// update is like locked, and then wakes the loop to act on the change.
func (s *Renter) update(f func(now time.Time)) {
	s.locked(f)
	signal(s.wake)
}

func (s *Renter) note(format string, args ...any) {
	s.Events.Emit(record.Noted{Site: s.config.Name, Text: fmt.Sprintf(format, args...)})
}

func (s *Renter) warn(text string) { s.Events.Emit(record.Warned{Site: s.config.Name, Text: text}) }

// Start queries the provider's catalogue and obtains the user's consent to spend money. It creates no
// cloud resources.
func (s *Renter) Start(ctx context.Context) (err error) {
	s.running.Lock()
	defer s.running.Unlock()
	defer s.locked(func(time.Time) { s.started = true })

	a := s.account
	limit := limitOf(s.config, a.Cap)
	if limit == 0 && a.Trial == nil {
		return errNoCap
	}

	if s.client, err = Open(ctx, s.Gat, s.config.Name, s.config.URLs[0], s.warn); err != nil {
		return err
	}
	cat, err := callWithRetry(ctx, s.client, iaas.Cloud.Describe, queryOf(s.config, a.Job))
	if err != nil {
		return err
	}
	if s.offer, err = a.offerOf(s.Request, cat); err != nil {
		return err
	}

	q, err := s.offer.quote(cmp.Or(limit, iaas.MaxMoney), a.Job)
	if err != nil {
		return err
	}

	if a.Trial != nil && !cat.Fleets {
		return notEnforced("the provider does not support fleets")
	}
	if a.Trial != nil { // allow for one instance, in whole cents
		limit = min(cmp.Or(limit, iaas.MaxMoney), (q.Each/iaas.Cent+1)*iaas.Cent)
		s.offer.config.Cap = limit
	}

	if s.jump, err = logInToJump(ctx, s.Gat, s.config); err != nil {
		return err
	}

	// Check the permission to list resources now, because the cleanup depends on it.
	l, err := callWithRetry(ctx, s.client, iaas.Cloud.List, iaas.Filter{Run: s.Run.Name, Site: s.config.Name, All: true})
	if err != nil {
		return err
	}
	s.client.account = l.Account
	epoch := l.Now.Add(-s.uptime())

	for _, text := range warningsOf(cat) {
		s.warn(text)
	}
	if a.Cap == 0 {
		if err := s.consent(ctx, limit, q); err != nil {
			return err
		}
	}

	if err := s.Hosts.Build(ctx, "linux/"+q.Types[0].Arch); err != nil {
		return err
	}
	if s.user, err = bootstrap.NewKey(); err != nil {
		return err
	}

	s.locked(func(time.Time) {
		s.plan, s.epoch = a.budget.Add(s.offer.config), epoch
		s.plan.Listed(l)
		s.limit = limit
	})
	return nil
}

// callWithRetry is like call, but retries up to three times after transient errors.
func callWithRetry[With, Result any](ctx context.Context, c *Client, method func(iaas.Cloud, context.Context, With) (Result, error), arg With) (Result, error) {
	const retries = 3
	retry := backoff.Policy{First: time.Second, Max: 4 * time.Second}
	for n := 0; ; n++ {
		r, err := call(ctx, c, method, arg)
		if gat.ClassOf(err) != gat.Transient || n == retries || !backoff.Sleep(ctx, retry.Delay(n)) {
			return r, err
		}
	}
}

// consent asks the user for approval to spend up to limit at this site.
func (s *Renter) consent(ctx context.Context, limit iaas.Money, q budget.Quote) error {
	ctx, cancel := context.WithTimeout(ctx, gat.DefaultAskTimeout)
	defer cancel()
	answer, err := "", errors.New("no terminal")
	if s.Gat.Ask != nil {
		answer, err = s.Gat.Ask(ctx, s.config.Name, fmt.Sprintf("the run may rent %s. Spend up to %v at this site? (yes/no)", s.offer.text(q), limit), false)
	}
	answer = strings.ToLower(strings.TrimSpace(answer))
	if err != nil || answer != "yes" && answer != "y" {
		err := fmt.Errorf("no instances were started, because spending up to %v was not approved", limit)
		return hint.Errorf(err, "add --max-cost %v to approve it", limit.Dollars())
	}
	return nil
}

// Cost returns the site's cost so far (see [budget.Planner.Spent]) and its spending cap. After
// [Renter.Finish], it returns the upper bound on the total cost. Both are zero unless Start has succeeded.
func (s *Renter) Cost() (spent, limit iaas.Money) {
	s.locked(func(now time.Time) {
		limit = s.limit
		if s.costIsFinal {
			spent = s.plan.Committed()
		} else if s.plan != nil {
			spent = s.plan.Spent(now)
		}
	})
	return spent, limit
}

// MayGrow reports whether more pilots may still come up. It takes no lock.
func (s *Renter) MayGrow() bool { return s.grows.Load() }

// Stop prevents further requests for instances, with err as the reason.
func (s *Renter) Stop(err error) { s.update(func(time.Time) { s.plan.Stop(err) }) }

// Abandon is like Stop, but also terminates the instances without a pilot. Use it for an error that would
// affect every new instance.
func (s *Renter) Abandon(err error) { s.update(func(time.Time) { s.plan.Abandon(err) }) }

// PilotUp records that the pilot of an instance has joined.
func (s *Renter) PilotUp(id string) { s.update(func(now time.Time) { s.plan.Joined(now, id) }) }

// PilotDown records that the pilot of an instance has ended.
func (s *Renter) PilotDown(id string, reason wire.Reason) {
	text := format.Reason(reason)
	switch reason.Code {
	case wire.ReasonSpotReclaimed:
		s.note("%s: %s", id, text)
	case wire.ReasonTrafficUsed:
		s.warn(hint.Add(id+": "+text, "raise the quota with --set "+s.config.Name+".traffic=SIZE"))
	case wire.ReasonNotNeeded, wire.ReasonWalltime, wire.ReasonNoWork, wire.ReasonLeaseOver:
	default:
		s.update(func(time.Time) { s.plan.Failed(id, "its pilot ended: "+text) })
		return
	}
	s.update(func(now time.Time) { s.plan.Left(now, id, reason.Code == wire.ReasonSpotReclaimed) })
}

// Finish terminates all instances, removes all other resources, and verifies that they are gone. It
// reports whether any resource had been created. The context of [Renter.Loop] must have ended.
func (s *Renter) Finish(ctx context.Context, cleaning func()) (made bool, err error) {
	s.running.Lock()
	defer s.running.Unlock()
	s.finished = true

	if s.client != nil {
		defer s.client.Close()
	}
	if s.jump != nil {
		defer s.jump.Close()
	}

	if s.firewall.Run == "" {
		return false, nil
	}

	cleaning()
	s.concludeTrial(ctx)
	s.locked(func(time.Time) { s.plan.Shutdown() })
	s.release(slices.Collect(maps.Keys(s.instances)))
	s.wg.Wait()

	err = s.client.clean(context.WithoutCancel(ctx), s.Run, func(l iaas.Listing) []iaas.Resource {
		s.listed(l)
		return l.Resources
	})
	if err == nil && s.firewall.ID == "" && time.Since(s.unansweredAt) < iaas.Lag {
		// Only the removal of the run's own firewall proves that no unlisted instance exists.
		err = errors.New("the provider did not answer a recent request, whose instances may not be listed yet")
	}

	var fx budget.Effects
	var spent iaas.Money
	s.locked(func(now time.Time) {
		if err == nil {
			s.plan.Removed(now)
		}
		fx, spent = s.plan.Flush(), s.plan.Committed()
		s.costIsFinal = true
	})

	s.recordGone(fx.Gone)
	if err != nil {
		text := fmt.Sprintf("the provider has not confirmed that all resources are removed; the instances' timers will terminate them, for a total cost of at most %v", spent)
		s.warn(hint.Add(text, "run zorilla gc "+s.Run.Name+" to try again"))
		return true, err
	}

	for o, state := range s.orders {
		err = errors.Join(err, s.Run.Ledger.Confirm(state.entry, func(w *record.Details) { w.Cost = o.Cost().Dollars() }))
	}
	s.note("all instances are terminated; the run cost at most %v at this site", spent)
	return true, errors.Join(err, s.markRemoved(func(record.Resource) bool { return true }))
}

// markRemoved marks as removed the site's ledger entries for which the function which returns true.
func (s *Renter) markRemoved(which func(record.Resource) bool) (err error) {
	for _, m := range s.Run.Ledger.Open() {
		if m.Site == s.config.Name && m.Leftover() && which(m) {
			if m.Kind == record.KindResults {
				s.warn(fmt.Sprintf("the results in %s were not downloaded, and are lost with their instance", m.Details.Path))
			}
			err = errors.Join(err, s.Run.Ledger.Remove(m.Seq, "the provider confirmed the removal"))
		}
	}
	return err
}

// failed reports whether err is not nil. It logs err as a warning, unless err is a cancellation or repeats
// the previous error.
func (s *Renter) failed(err error) bool {
	if err == nil {
		return false
	}
	text := format.OneLine(gat.WithoutSite(s.config.Name, err))
	if !errors.Is(err, context.Canceled) && text != s.lastError {
		s.lastError = text
		s.warn(text)
	}
	return true
}

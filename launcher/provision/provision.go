package provision

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/internal/sleep"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// Timeouts of [Provisioner.Stop].
const (
	rediscoverTimeout = 30 * time.Second // maximum time to find the hosts that a previous launcher of the session used
	stopTimeout       = 4 * time.Second  // maximum wait for the goroutines that start pilots to return after they are cancelled
)

// Errors of [Provisioner.Add].
var (
	ErrStopped   = errors.New("cannot add sites to a session that is ending")
	ErrDuplicate = errors.New("the session already has a site with this name")
)

// A Provisioner starts pilots at a set of sites, which can grow while it runs. To shut it down, call
// [Provisioner.Stop], then [Provisioner.Clean], then cancel the context passed to [New], and finally call
// [Provisioner.Close]. Its methods are safe for concurrent use.
type Provisioner struct {
	cfg    Config
	deps   Deps
	survey *host.Survey
	sleeps *sleep.Detector

	life context.Context // when this context ends, the connections to hubs and pilots are closed
	work context.Context // when this context ends, all operations that create remote resources are cancelled
	halt context.CancelFunc

	resized     atomic.Pointer[sites.Needs] // the argument of the last call of Resize, or nil
	nextWorkers atomic.Int64                // see [Provisioner.ExpectWorkers]

	renting     context.Context // when this context ends, no further instances are rented
	stopRenting context.CancelCauseFunc

	hurried chan struct{} // closed by Hurry
	hurry   sync.Once

	deploys sync.WaitGroup // goroutines that create remote resources
	expects atomic.Bool    // see [Provisioner.ExpectResults]

	counts     sync.Map    // the last argument of [Provisioner.SetPilots], by site
	dropped    sync.Map    // the names of the dropped sites, as keys
	unsendable sync.Map    // has a [resultsPlace] as each key; see [Provisioner.MayDownload]
	discards   atomic.Bool // see [Provisioner.Discard]

	rediscoveries sync.WaitGroup // goroutines that set up the sites that a previous launcher of the session has used

	mu       sync.Mutex
	stopping bool
	requests []sites.PilotRequest // pilots requested at each added site, in order, including sites that are still being checked for a scheduler
	logins   map[string]*gat.Site // the login to each added site, by name
	sites    []*Site              // the sites that are not, or no longer, being checked for a scheduler
}

// New returns a provisioner without sites. Its connections to hubs and pilots last until ctx ends, so ctx
// must outlive the cleanup.
func New(ctx context.Context, cfg Config, deps Deps) *Provisioner {
	p := &Provisioner{cfg: cfg, deps: deps, survey: host.NewSurvey(cfg.Paths, nil), life: ctx, hurried: make(chan struct{})}
	p.renting, p.stopRenting = context.WithCancelCause(context.WithoutCancel(ctx))
	p.sleeps = sleep.NewDetector(ctx, deps.Uptime)
	p.logins = make(map[string]*gat.Site)
	p.work, p.halt = context.WithCancel(ctx)
	return p
}

// Add adds sites and starts pilots there in the background. It adds either all sites or none. A site can
// depend on the public hub of another site in the same call. Add returns [ErrStopped] after the
// provisioner was stopped, and an error that wraps [ErrDuplicate] if a name is in use.
func (p *Provisioner) Add(list ...*sites.Site) error {
	added, err := p.register(list)
	if err != nil {
		return err
	}

	// Announce all sites before starting any, so that the observer knows of all sites before the first one
	// can fail.
	starts := make([]func(), len(added))
	for i, site := range added {
		starts[i] = p.announce(site)
	}

	for i, site := range added {
		go func() { // register has added this goroutine to the wait groups
			defer p.deploys.Done()
			if site.rediscover {
				defer p.rediscoveries.Done()
			}
			starts[i]()
		}()
	}
	return nil
}

// A pendingSite is a site that was added and has no driver yet.
type pendingSite struct {
	request    sites.PilotRequest
	number     int
	login      *login
	ledger     siteLedger
	survey     *host.Survey // nil if paths are not checked on the site's hosts
	rediscover bool         // a previous launcher has created resources at the site
}

// register validates the new sites, numbers them, and adds their goroutines to the wait groups.
func (p *Provisioner) register(list []*sites.Site) ([]*pendingSite, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.stopping {
		return nil, ErrStopped
	}

	var all []*sites.Site
	for _, r := range p.requests {
		all = append(all, r.Site)
	}
	for _, site := range list {
		all = append(all, p.withCount(site))
	}
	requests := Requests(all, p.needsOfNewSite())

	var added []*pendingSite
	for number := len(p.requests); number < len(all); number++ {
		name := all[number].Name
		if slices.Contains(sites.Names(all[:number]), name) {
			return nil, gat.AtSite(name, ErrDuplicate)
		}
		site, err := p.newPendingSite(requests[number], number)
		if err != nil {
			return nil, err
		}
		added = append(added, site)
	}

	surveyed := len(host.SurveyedPaths(p.cfg.Paths, all)) > 0
	for _, site := range added {
		if surveyed && !site.request.HubOnly {
			site.survey = p.survey
			p.survey.Expect(site.request.Site)
		}
		p.deploys.Add(1)
		if site.rediscover {
			p.rediscoveries.Add(1)
		}
		p.logins[site.request.Site.Name] = site.login.Site
		p.requests = append(slices.Clip(p.requests), site.request)
	}
	return added, nil
}

// newPendingSite checks a site's URLs. It does not log in.
func (p *Provisioner) newPendingSite(request sites.PilotRequest, number int) (*pendingSite, error) {
	site := request.Site
	traits := TraitsOf(site)

	cfg := site.LoginConfig(p.deps.Login)
	cfg.PollEvery, cfg.Grace = traits.polling(p.cfg.Poll)
	cfg.Shells = p.deps.Run.Ledger.Shells(site.Name)
	conn, err := p.deps.Early.take(cfg)
	if err != nil {
		return nil, err
	}

	status := newReporter(site.Name, p.deps.Events, request.Wanted())
	if p.deps.Earlier != nil {
		status.resume(p.deps.Run)
	}

	hasWorked := p.deps.Earlier[site.Name] != nil
	othersContinue := len(p.deps.Earlier) > 1 && !p.deps.OnlyCollects
	return &pendingSite{
		request: request,
		number:  number,
		login: &login{
			Site:      conn,
			config:    cfg,
			session:   p.cfg.Session,
			lease:     p.cfg.leaseAt(site),
			maxOutage: p.cfg.maxOutageAt(site),
			status:    status,
			sleeps:    p.sleeps,
			retries:   hasWorked && othersContinue,
			redialed:  make(chan struct{}),
		},
		ledger:     siteLedger{Ledger: p.deps.Run.Ledger, site: site.Name, local: !traits.Remote},
		rediscover: hasWorked,
	}, nil
}

// announce reports a site to the observer, and returns the function that deploys it.
func (p *Provisioner) announce(pending *pendingSite) (start func()) {
	if traits := TraitsOf(pending.request.Site); traits.Remote && !traits.Deferred {
		// A program from a clone has to compile the pilot. Let that overlap with the login.
		p.deps.Binaries.Prefetch(host.UsualPlatform)
	}

	var detect func(context.Context, sites.Needs) error
	switch site := pending.request.Site; {
	case p.isUnused(site.Name): // the site must not be contacted
	case site.MayHaveScheduler:
		detect = pending.detect
	case site.MayRefuseShell() && site.After == 0: // a deferred site must not be contacted yet
		detect = pending.tryShell
	}
	if detect == nil {
		s := p.publish(pending)
		return func() { s.run(s.work, nil) }
	}

	added := p.deps.Observer.Expect()
	return func() {
		err := detect(p.work, p.needsOfNewSite())
		s := p.publish(pending)
		added()
		s.run(s.work, err)
	}
}

// isUnused reports whether a site has no resources of a previous launcher, and this one has no use for it.
func (p *Provisioner) isUnused(name string) bool {
	if p.deps.Earlier[name] != nil {
		return false
	}

	// The results at other sites can be delivered only through the hub of OutSite. See TestAttachDeliversToCleanSite.
	hasNoWork := p.deps.OnlyCollects && name != p.deps.OutSite
	return hasNoWork || p.IsDropped(name)
}

// connect records the site's login in the ledger, and logs in.
func (s *pendingSite) connect(ctx context.Context) error {
	s.login.status.set(record.SiteConnecting)
	if err := s.ledger.addLogin(s.request.Site); err != nil {
		return err
	}
	return s.login.begin(ctx)
}

// tryShell logs in to find out whether the site allows commands on its head node. If not, the site's pilots
// use a public hub.
func (s *pendingSite) tryShell(ctx context.Context, _ sites.Needs) error {
	if err := s.connect(ctx); err != nil {
		return err
	}
	site, refusal, err := s.request.Site.TryShell(ctx, s.login.Site)
	if refusal != nil {
		s.request.Site = site
		s.login.status.warn(RefusedShellText(site, refusal))
	}
	return err
}

// RefusedShellText returns the warning for a site that has refused commands on its head node.
func RefusedShellText(site *sites.Site, refusal error) string {
	return hint.Add(fmt.Sprintf("no hub can run on the login node, so pilots need a public hub: %v", refusal),
		fmt.Sprintf("to skip this attempt, add --set %s.hub=public", site.Name))
}

// detect logs in to find out whether the site's host has a scheduler, and sizes the request again.
func (s *pendingSite) detect(ctx context.Context, needs sites.Needs) error {
	status := s.login.status
	if err := s.connect(ctx); err != nil {
		return err
	}

	done := s.login.expect(ctx, "checking for a scheduler")
	rules := backendRules(func() []gat.Backend { return s.login.config.Backends })
	site, err := s.request.Site.WithRules(rules).DetectScheduler(ctx, s.login.Site)
	done()
	if err != nil {
		return err
	}

	if scheduler := TraitsOf(site).Scheduler; scheduler != "" && !s.request.HubOnly {
		text := fmt.Sprintf("the host has %s, so pilots are submitted to its queue", scheduler)
		status.note(hint.Add(text, "to run on the host itself, use --site ssh://HOST"))
	}
	for _, text := range site.Skipped {
		status.warn(text)
	}

	s.request = Requests([]*sites.Site{site}, needs)[0]
	status.setWanted(s.request.Wanted())
	return nil
}

// publish creates a [Site] once it is known whether it has a scheduler, adds it to the provisioner, and
// notifies the observer.
func (p *Provisioner) publish(pending *pendingSite) *Site {
	s := newSite(p, pending)
	p.mu.Lock()
	p.sites = append(p.sites, s)
	p.mu.Unlock()
	p.deps.Observer.SiteAdded(s)
	if s.isDropped() {
		s.beginDrop()
	}
	return s
}

// spawn runs work that may create remote resources in the background. [Provisioner.Stop] cancels
// its context and waits for it.
func (p *Provisioner) spawn(work func(context.Context)) {
	p.deploys.Go(func() { work(p.work) })
}

// Sites returns the added sites, except those that are still being checked for a scheduler.
func (p *Provisioner) Sites() []*Site {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.sites)
}

// Site returns the site with the given name. It returns nil if there is none, or if the site is still
// being checked for a scheduler.
func (p *Provisioner) Site(name string) *Site {
	for _, s := range p.Sites() {
		if s.Name() == name {
			return s
		}
	}
	return nil
}

// Requests returns the pilots that were requested for each added site, in order. The requests do not
// reflect schedulers that a login found later. The caller must not change the result.
func (p *Provisioner) Requests() []sites.PilotRequest {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.requests
}

// Redial logs in again to all sites and hosts whose login was lost.
func (p *Provisioner) Redial(ctx context.Context) error {
	all := p.Sites()
	errs := make([]error, len(all))
	var wg sync.WaitGroup
	for i, s := range all {
		wg.Go(func() { errs[i] = s.login.redial(ctx, s.allHosts()) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

// Halt cancels all operations that start hubs or pilots, without waiting for them. Running pilots are not
// affected.
func (p *Provisioner) Halt() {
	p.refuseSites()
	p.halt()
}

// Stop cancels all operations that start hubs or pilots, and waits briefly for them, so that the run's
// ledger lists all created resources. After taking over a session, it first waits until the hosts of the
// previous launcher are found.
func (p *Provisioner) Stop() {
	p.refuseSites()
	waitAtMost(p.life, &p.rediscoveries, rediscoverTimeout)
	p.halt()
	waitAtMost(p.life, &p.deploys, stopTimeout)
}

func (p *Provisioner) refuseSites() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stopping = true
}

// waitAtMost waits for wg or for the timeout, whichever comes first.
func waitAtMost(ctx context.Context, wg *sync.WaitGroup, timeout time.Duration) {
	done := make(chan struct{})
	go func() {
		wg.Wait()
		close(done)
	}()
	select {
	case <-done:
	case <-timing.After(ctx, timeout):
	}
}

// Discard lets [Provisioner.Clean] remove the results that hubs still hold, because the launcher has all that it needs.
func (p *Provisioner) Discard() { p.discards.Store(true) }

// Clean ends the hubs and pilots and removes the session's resources at all sites in parallel. It refuses directories
// and instances that have undelivered results, and adds those to the ledger.
// [Site.UncleanReason] reports what else may be left. If failed is set, a verbose session first fetches the
// logs of all sites, and not only of those that have failed.
func (p *Provisioner) Clean(ctx context.Context, failed bool) {
	offline := p.IsOffline(ctx)

	var wg sync.WaitGroup
	for _, s := range p.Sites() {
		needsLogin := s.traits.Remote && s.traits.Shell
		isOffline := offline && needsLogin && !s.Paid() // instances cost money, so they get the full time
		wg.Go(func() { s.finishLast(ctx, failed, isOffline) })
	}
	wg.Wait()
}

// Hurry makes [Provisioner.Clean] stop waiting for slow schedulers and hosts. Their resources remain in the ledger.
func (p *Provisioner) Hurry() { p.hurry.Do(func() { close(p.hurried) }) }

// Close closes all logins and waits for the sites' goroutines. The context passed to [New] must have
// ended. Without a call to Clean, hubs and pilots keep running until their lease expires.
func (p *Provisioner) Close() {
	p.Halt()
	for _, s := range p.Sites() {
		s.close()
	}
}

package provision

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// Timeouts of [Provisioner.Stop].
const (
	rediscoverTimeout = 30 * time.Second // for finding the hosts of a previous launcher
	stopTimeout       = 4 * time.Second  // for deployments to notice that they are canceled
)

// Errors of [Provisioner.Add].
var (
	ErrStopped   = errors.New("the session takes no more sites")
	ErrDuplicate = errors.New("the session already has a site of this name")
)

// A Provisioner gets pilots to a set of sites, which can grow while it runs. To end it, call
// [Provisioner.Stop], then [Provisioner.Clean], then cancel the context passed to [New], and
// finally call [Provisioner.Close]. Its methods are safe for concurrent use.
type Provisioner struct {
	cfg    Config
	deps   Deps
	survey *host.Survey

	life context.Context // bounds the connections to agents
	work context.Context // bounds everything that creates remote resources
	halt context.CancelFunc

	deploys       sync.WaitGroup // goroutines that create remote resources
	rediscoveries sync.WaitGroup // deployments at sites that a previous launcher has used

	mu       sync.Mutex
	stopping bool
	requests []sites.PilotRequest // for all added sites in order, including those that are being detected
	sites    []*Site              // the sites whose kind is known
}

// New returns a provisioner without sites. Its connections to agents last until ctx ends, so
// ctx must outlive the clean-up.
func New(ctx context.Context, cfg Config, deps Deps) *Provisioner {
	p := &Provisioner{cfg: cfg, deps: deps, survey: host.NewSurvey(cfg.Paths, nil), life: ctx}
	p.work, p.halt = context.WithCancel(ctx)
	return p
}

// Add adds sites and starts pilots there in the background. It adds either all sites or none.
// Sites that are added together know each other from the start, so one of them can depend on
// the public hub of another.
func (p *Provisioner) Add(list ...*sites.Site) error {
	added, err := p.register(list)
	if err != nil {
		return err
	}
	// The observer must know of all sites before the first one can fail.
	starts := make([]func(), len(added))
	for i, s := range added {
		starts[i] = p.announce(s)
	}
	for i, s := range added {
		go func() { // register has added it to the wait groups
			defer p.deploys.Done()
			if s.earlier != nil {
				defer p.rediscoveries.Done()
			}
			starts[i]()
		}()
	}
	return nil
}

// register checks the new sites, numbers them and counts their deployments.
func (p *Provisioner) register(list []*sites.Site) ([]*Site, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.stopping {
		return nil, ErrStopped
	}
	var all []*sites.Site
	for _, r := range p.requests {
		all = append(all, r.Site)
	}
	var logins []*gat.Site
	for _, site := range list {
		if slices.Contains(sites.Names(all), site.Name) {
			return nil, gat.AtSite(site.Name, ErrDuplicate)
		}
		cfg := p.deps.Login
		cfg.Name, cfg.URLs = site.Name, site.URLs
		cfg.PollEvery, cfg.Grace = TraitsOf(site).polling(p.cfg.Poll)
		login, err := gat.NewSite(cfg)
		if err != nil {
			return nil, err
		}
		all = append(all, site)
		logins = append(logins, login)
	}
	requests := Requests(all, p.cfg.Needs)[len(p.requests):]
	var added []*Site
	for i, site := range list {
		var survey *host.Survey
		if len(host.SurveyedPaths(p.cfg.Paths, all)) > 0 {
			survey = p.survey
			survey.Expect(site)
		}
		s := newSite(p, requests[i], len(p.requests)+i, logins[i], survey)
		p.deploys.Add(1)
		if s.earlier != nil {
			p.rediscoveries.Add(1)
		}
		added = append(added, s)
	}
	p.requests = slices.Concat(p.requests, requests)
	return added, nil
}

// announce reports a site to the observer, and returns the function that deploys it.
func (p *Provisioner) announce(s *Site) (start func()) {
	if !s.site.Look {
		p.publish(s)
		return func() { s.run(p.work) }
	}
	added := p.deps.Observer.Expect()
	return func() {
		s.look(p.work, func(site *sites.Site) sites.PilotRequest {
			if scheduler := TraitsOf(site).Scheduler; scheduler != "" {
				p.deps.Events.Emit(record.Noted{Site: site.Name, Text: fmt.Sprintf("it has %s, so pilots go through its queue; --site ssh://... means the host itself", scheduler)})
			}
			request := Requests([]*sites.Site{site}, p.cfg.Needs)[0]
			if request.Note != "" {
				p.deps.Events.Emit(record.Noted{Site: site.Name, Text: request.Note})
			}
			return request
		})
		p.publish(s)
		added()
		s.run(p.work)
	}
}

// publish makes a site visible once its kind is known.
func (p *Provisioner) publish(s *Site) {
	p.mu.Lock()
	p.sites = append(p.sites, s)
	p.mu.Unlock()
	p.deps.Observer.SiteAdded(s)
}

// Sites returns the sites whose kind is known.
func (p *Provisioner) Sites() []*Site {
	p.mu.Lock()
	defer p.mu.Unlock()
	return slices.Clone(p.sites)
}

// Site returns the site with the given name. It returns nil if there is none, or if its kind
// is not known yet.
func (p *Provisioner) Site(name string) *Site {
	for _, s := range p.Sites() {
		if s.Name() == name {
			return s
		}
	}
	return nil
}

// Requests returns the pilots that were requested for each added site, in order, before the kind of
// any site was detected. The caller must not change the result.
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
		wg.Go(func() { errs[i] = s.redial(ctx) })
	}
	wg.Wait()
	return errors.Join(errs...)
}

// Halt cancels all deployments without waiting for them. Running pilots are not affected.
func (p *Provisioner) Halt() {
	p.refuseSites()
	p.halt()
}

// Stop cancels all deployments and waits briefly for them, so that the ledger lists all
// resources. After a take-over it first waits until the hosts of the previous launcher are found.
func (p *Provisioner) Stop() {
	p.refuseSites()
	waitAtMost(&p.rediscoveries, rediscoverTimeout)
	p.halt()
	waitAtMost(&p.deploys, stopTimeout)
}

func (p *Provisioner) refuseSites() {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stopping = true
}

// waitAtMost waits for wg or for the timeout, whichever comes first.
func waitAtMost(wg *sync.WaitGroup, timeout time.Duration) {
	done := make(chan struct{})
	go func() {
		wg.Wait()
		close(done)
	}()
	select {
	case <-done:
	case <-time.After(timeout):
	}
}

// Clean ends the agents and removes the session's resources at all sites in parallel.
// [Site.UncleanReason] reports what may be left. If failed is set, a verbose session first
// fetches the logs of all sites, and not only of those that have failed.
func (p *Provisioner) Clean(ctx context.Context, failed bool) {
	var wg sync.WaitGroup
	for _, s := range p.Sites() {
		wg.Go(func() { s.finish(ctx, failed) })
	}
	wg.Wait()
}

// Close closes all logins and waits for the sites' goroutines. The context passed to [New]
// must have ended. Without a call to Clean the agents keep running until their lease expires.
func (p *Provisioner) Close() {
	p.Halt()
	for _, s := range p.Sites() {
		s.close()
	}
}

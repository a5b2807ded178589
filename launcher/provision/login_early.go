package provision

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/sitefiles"
	"github.com/zorilla-grid/zorilla/launcher/sites"
)

// CheckStorage returns an error unless a job can use the files of the named site. The site must be in list, be remote,
// and have a hub from the start of the run.
func CheckStorage(list []*sites.Site, name string) error {
	i := slices.IndexFunc(list, func(s *sites.Site) bool { return s.Name == name })
	switch {
	case i < 0:
		return hint.Errorf(fmt.Errorf("the file does not exist, and the run has no site %s", name), "add --site %s", name)
	case !IsRemote(list[i]):
		return hint.Errorf(fmt.Errorf("site %s is this machine", name), "write the path without %s:", name)
	case !TraitsOf(list[i]).HubFromStart:
		return hint.Errorf(fmt.Errorf("site %s cannot read or write files for a run, because it has no hub when the run begins", name),
			"use a path on this machine or at another site")
	}
	return nil
}

// AskFiles answers a query about the files of one of the provisioner's sites, over the site's login.
func (p *Provisioner) AskFiles(ctx context.Context, q sitefiles.Query) (sitefiles.Reply, error) {
	var list []*sites.Site
	for _, r := range p.Requests() {
		list = append(list, r.Site)
	}
	if err := CheckStorage(list, q.Site); err != nil {
		return sitefiles.Reply{}, err
	}

	p.mu.Lock()
	conn := p.logins[q.Site]
	p.mu.Unlock()
	return sitefiles.Answer(ctx, conn, q)
}

// EarlyLogins are the logins that are made to examine the files of a job before its session exists. The session then takes
// them over, so that the user answers each prompt once. A nil EarlyLogins has no logins. It is safe for concurrent use.
type EarlyLogins struct {
	template gat.SiteConfig

	mu     sync.Mutex
	logins map[string]*earlyLogin // by site name
}

// NewEarlyLogins returns an empty set of logins. The caller must close it.
func NewEarlyLogins(access sites.Access) *EarlyLogins {
	return &EarlyLogins{template: access.Config(), logins: make(map[string]*earlyLogin)}
}

// AskFiles answers a query about the files of one of the listed sites. It logs in if necessary.
func (e *EarlyLogins) AskFiles(ctx context.Context, list []*sites.Site, q sitefiles.Query) (sitefiles.Reply, error) {
	if err := CheckStorage(list, q.Site); err != nil {
		return sitefiles.Reply{}, err
	}

	site := list[slices.Index(sites.Names(list), q.Site)]
	switch {
	case site.Kind.ShellByJob && q.Optional: // its commands need a job, which must be in the ledger of a run
		return sitefiles.Reply{Skipped: true}, nil
	case site.Kind.ShellByJob:
		return sitefiles.Reply{}, hint.Errorf(fmt.Errorf("site %s can list its files only in a session", site.Name),
			"run zorilla up --site %s first", site.Name)
	}

	conn, err := e.open(site)
	if err != nil {
		return sitefiles.Reply{}, err
	}
	return sitefiles.Answer(ctx, conn, q)
}

func (e *EarlyLogins) open(site *sites.Site) (_ *gat.Site, err error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if l := e.logins[site.Name]; l != nil {
		return l.conn, nil
	}

	cfg := site.LoginConfig(e.template)
	cfg.PollEvery, cfg.Grace = TraitsOf(site).polling(0)
	l := &earlyLogin{owner: cfg}
	cfg.Observe = l.observe
	cfg.Polls = l
	if cfg.Ask != nil {
		cfg.Ask = l.ask
	}
	if l.conn, err = gat.NewSite(cfg); err != nil {
		return nil, err
	}
	e.logins[site.Name] = l
	return l.conn, nil
}

// take returns the early login to the site that cfg describes, which from then on uses the callbacks of cfg. If there is
// none, it returns a new site. The caller must close the result.
func (e *EarlyLogins) take(cfg gat.SiteConfig) (*gat.Site, error) {
	if e == nil {
		return gat.NewSite(cfg)
	}
	e.mu.Lock()
	l := e.logins[cfg.Name]
	delete(e.logins, cfg.Name)
	e.mu.Unlock()
	if l == nil {
		return gat.NewSite(cfg)
	}

	l.mu.Lock()
	l.owner = cfg
	pending := l.pending
	l.mu.Unlock()
	for _, op := range pending {
		l.observe(op)
	}
	return l.conn, nil
}

// Close closes the logins that no session has taken over.
func (e *EarlyLogins) Close() {
	if e == nil {
		return
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	for _, l := range e.logins {
		l.conn.Close()
	}
	clear(e.logins)
}

// maxEarlyOperations limits the operations of an early login that are kept for the session's receipt.
const maxEarlyOperations = 4096

// An earlyLogin passes the callbacks of a login to its current owner.
type earlyLogin struct {
	conn *gat.Site

	mu      sync.Mutex
	owner   gat.SiteConfig
	pending []gat.Operation // the operations from before the owner had an observer
}

func (l *earlyLogin) config() gat.SiteConfig {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.owner
}

func (l *earlyLogin) observe(op gat.Operation) {
	l.mu.Lock()
	report := l.owner.Observe
	if report == nil && len(l.pending) < maxEarlyOperations {
		l.pending = append(l.pending, op)
	}
	l.mu.Unlock()

	if report != nil {
		report(op)
	}
}

func (l *earlyLogin) ask(ctx context.Context, site, question string, secret bool) (string, error) {
	return l.config().Ask(ctx, site, question, secret)
}

// Poll implements [gat.Polls].
func (l *earlyLogin) Poll(ctx context.Context, key string, every time.Duration, ask func(context.Context) ([]byte, error)) ([]byte, time.Time, error) {
	if polls := l.config().Polls; polls != nil {
		return polls.Poll(ctx, key, every, ask)
	}
	now := time.Now()
	answer, err := ask(ctx)
	return answer, now, err
}

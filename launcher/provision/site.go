package provision

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/backoff"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// Bounds on what is done for one site.
const (
	maxReason   = 600 // bytes of why something is left, which each host may add to
	maxRestarts = 3   // of pilots and hubs that died, for each host
)

// A Site is one site's part in a session: its login, the hosts used there, and
// how many pilots are wanted, submitted and up.
type Site struct {
	p       *Provisioner
	cfg     *Config
	deps    *Deps
	survey  *host.Survey
	site    *sites.Site
	traits  Traits
	request sites.PilotRequest
	driver  driver
	number  int // of the site in the session, from 0
	gat     *gat.Site
	wg      sync.WaitGroup // what was started for the site beside Run

	earlier *record.SavedSite // nil: no earlier launcher has made anything here
	awayAt  atomic.Int64      // see wasAway; seconds since 1970

	installer *host.Installer
	logs      logFetcher

	most      atomic.Int64 // workers that its pilots may have, see TellBound; 0: no bound is known
	slowSetup atomic.Bool  // see noteSlowSetup

	// mu guards what follows. Its holder waits for nothing: see the package comment.
	mu        sync.Mutex
	status    record.SiteChanged
	sent, got int64
	hosts     []*siteHost            // where something was or may have been made
	starts    map[uint32]*pilotStart // of pilots, by their numbers
	resting   []*siteHost            // one for each pilot that is to come again when there is work
	needsUser bool                   // they cannot before somebody logs in again
	looked    error                  // why the first look at a host of unknown kind failed
	asked     time.Time              // when the first of them was told to do something
	answered  bool                   // one of them has done something
	deploying int                    // things under way that may bring pilots
	joined    int                    // pilots that have ever been up
	lastJoin  time.Time              // of the newest of them
	gaveUp    int                    // pilots that never came up
	err       error                  // why the site failed
	unclean   error                  // why something may have stayed behind
	finishing bool
	remains   []core.Remains // on nodes of a cluster
	again     chan struct{}  // closed, and replaced, when somebody logged in again
}

// newSite returns a site that has not started. Survey is nil if its hosts are not asked for paths.
func newSite(p *Provisioner, request sites.PilotRequest, number int, login *gat.Site, survey *host.Survey) *Site {
	site := request.Site
	r := &Site{
		p:         p,
		cfg:       &p.cfg,
		deps:      &p.deps,
		site:      site,
		traits:    TraitsOf(site),
		request:   request,
		earlier:   p.deps.Earlier[site.Name],
		number:    number,
		gat:       login,
		survey:    survey,
		deploying: 1,
		again:     make(chan struct{}),
		starts:    make(map[uint32]*pilotStart),
		status:    record.SiteChanged{Site: site.Name, Wanted: request.Count()},
	}
	r.installer = host.NewInstaller(host.InstallConfig{ID: r.cfg.Session, Ledger: r.deps.Run.Ledger, Pilots: r.deps.Binaries, Survey: survey, Log: r.deps.Log}, installSite{r})
	r.logs.r = r
	r.driver = kindOf(r.site).newDriver(r)
	return r
}

// look finds out whether the site's host has a queueing system. It must return before any
// other method is called. Sized gets the site as it was found, and decides what to ask of it.
func (r *Site) look(ctx context.Context, sized func(*sites.Site) sites.PilotRequest) {
	r.state(record.SiteConnecting)
	_, err := r.Record(record.KindLogin, "", record.What{URLs: urlTexts(r.site.URLs)})
	if err == nil {
		err = r.gat.Login(ctx)
	}
	if err != nil {
		r.looked = err
		return
	}
	site, err := r.site.Looked(ctx, r.gat)
	if err != nil {
		r.looked = err
		return
	}
	request := sized(site)
	r.mu.Lock() // other sites read r.site
	r.site, r.traits, r.request = site, TraitsOf(site), request
	r.status.Wanted = r.request.Count()
	r.driver = kindOf(r.site).newDriver(r)
	r.mu.Unlock()
}

// Spec is the site as the sites file has it.
func (r *Site) Spec() *sites.Site { return r.site }

// Name is the site's.
func (r *Site) Name() string { return r.site.Name }

// Paid reports whether the site's pilots cost money.
func (r *Site) Paid() bool { return r.traits.Paid }

// Traits returns the properties of the site as it was detected.
func (r *Site) Traits() Traits { return r.traits }

// Request returns the pilots that are requested at the site.
func (r *Site) Request() sites.PilotRequest { return r.request }

// Most is how many workers the site's pilots may have; 0 when no bound is known.
func (r *Site) MaxWorkers() int { return int(r.most.Load()) }

// lease is how long workers at the site go on without a sign of life from us.
func (r *Site) lease() time.Duration { return r.cfg.leaseAt(r.site) }

// patience is how long everything else lives there without one.
func (r *Site) patience() time.Duration { return r.cfg.agentLeaseAt(r.site) }

// Nudge makes the site check soon whether more pilots are wanted.
func (r *Site) Nudge() { r.driver.nudge() }

// run brings the site up and tells how that went.
func (r *Site) run(ctx context.Context) {
	err := r.deploy(ctx)
	r.survey.Done(r.site.Name)
	r.update(func() {
		r.deploying--
		if err != nil && ctx.Err() == nil && !r.finishing {
			r.err = err
		}
	})
	if err != nil && ctx.Err() == nil {
		r.change(func(c *record.SiteChanged) { c.State, c.Error = record.SiteFailed, err.Error() })
	}
}

// deploy waits until the site is wanted and brings it up.
func (r *Site) deploy(ctx context.Context) error {
	if r.looked != nil {
		return r.looked
	}
	if r.deps.Earlier != nil && r.Paid() {
		return gat.SiteErrorf(r.site.Name, "its cap was for the launcher that died, so nothing more is rented")
	}
	if r.traits.Deferred && r.earlier == nil {
		if !backoff.Sleep(ctx, r.site.After) {
			return ctx.Err()
		}
		for {
			short, changed := r.deps.Demand.Short()
			if short {
				break
			}
			select {
			case <-changed:
			case <-ctx.Done():
				return ctx.Err()
			}
		}
	}
	r.TellBound()
	if _, err := r.Record(record.KindLogin, "", record.What{URLs: urlTexts(r.site.URLs), Hosts: r.site.Hosts, Path: r.site.Scratch}); err != nil {
		return err
	}
	return r.driver.deploy(ctx)
}

// change changes the site's status and emits it.
func (r *Site) change(f func(*record.SiteChanged)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	f(&r.status)
	r.deps.Events.Emit(r.status) // under the lock, so that the last event has the latest status
}

// changeIfNew is like change, but emits nothing if the status stays the same.
func (r *Site) changeIfNew(f func(*record.SiteChanged)) {
	r.mu.Lock()
	defer r.mu.Unlock()
	old := r.status
	if f(&r.status); r.status != old {
		r.deps.Events.Emit(r.status)
	}
}

// update runs f under the site's lock. Then it tells the jobs that the answer of MayGrow
// or Failure may have changed.
func (r *Site) update(f func()) {
	r.mu.Lock()
	f()
	r.mu.Unlock()
	r.deps.Observer.Changed()
}

func (r *Site) warn(text string) { r.deps.Events.Emit(record.Warned{Site: r.site.Name, Text: text}) }

// needed reports whether the session still has use for the site's pilots.
func (r *Site) needed() bool { return !r.ending() && !r.deps.Demand.Over() }

func (r *Site) state(state record.SiteState) {
	r.change(func(c *record.SiteChanged) { c.State = state })
}

// Record writes down what is about to be made.
func (r *Site) Record(kind record.Kind, host string, what record.What) (int, error) {
	return r.deps.Run.Ledger.Make(record.Made{Site: r.site.Name, Host: host, Kind: kind, Local: !r.traits.Remote, What: what})
}

// PilotUp counts a pilot that joined.
func (r *Site) PilotUp(p wire.Peer) {
	if p.Offer.Slots == 0 {
		return // it only came to say why there is no pilot
	}
	r.mu.Lock()
	r.joined, r.lastJoin = r.joined+1, time.Now()
	if s := r.starts[p.Start]; s != nil {
		s.join()
	}
	if h := r.hostOf(p); h != nil && !r.finishing {
		r.wg.Go(func() { h.bypassHub(h.life()) })
	}
	r.mu.Unlock()
	if text := freeText(p.Offer, r.deps.Demand.Workload().Cores, r.runsTasks()); text != "" {
		r.deps.Events.Emit(record.Noted{Site: r.site.Name, Text: text})
	}
	r.driver.pilotUp(p)
}

// countUp adds a pilot to the status of a site.
func countUp(c *record.SiteChanged, p wire.Peer) {
	c.State = record.SiteUp
	c.Up++
	c.Slots += int(p.Offer.Slots)
}

// PilotDown counts a pilot that is gone, and has another one started in its
// place while the job goes on.
func (r *Site) PilotDown(p wire.Peer, reason wire.Reason) {
	if p.Offer.Slots == 0 {
		if err := host.Denied(r.site.Name, p.Name, reason, 0); err != nil {
			r.driver.pilotDenied(p, err)
		}
		return
	}
	r.change(func(c *record.SiteChanged) {
		c.Up = max(0, c.Up-1)
		c.Slots = max(0, c.Slots-int(p.Offer.Slots))
	})
	if r.needed() && !r.unneeded(reason) {
		r.p.deploys.Go(func() { r.logs.fetch(r.p.work) })
	}
	r.driver.pilotDown(p, reason)
}

func goneText(p wire.Peer, reason wire.Reason) string {
	return fmt.Sprintf("a pilot on %s is gone (%s)", p.Name, cmp.Or(format.Reason(reason), "no reason known"))
}

// hostOf returns the host on which a pilot was started, or nil. The lock is held.
func (r *Site) hostOf(p wire.Peer) *siteHost {
	if s := r.starts[p.Start]; s != nil {
		return s.h
	}
	for _, h := range r.hosts { // an earlier launcher has started it
		if h.Hostname == p.Name && h.pilots > 0 {
			return h
		}
	}
	return nil
}

// Behind returns the name of a node's host; it is empty for the host that is logged in to.
func (r *Site) Behind(p wire.Peer) string {
	if p.Role == wire.RoleHub {
		return ""
	}
	name, _ := r.driver.hostOf(p)
	return name
}

// showFailure tells why a pilot has not joined.
func (r *Site) showFailure(err error) {
	r.change(func(c *record.SiteChanged) {
		if c.Up == 0 {
			c.State = record.SiteFailed
		}
		c.Error = err.Error()
	})
}

// MayGrow reports whether more pilots may still come up.
func (r *Site) MayGrow() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return !r.finishing && (r.deploying > 0 || r.driver.mayGrow())
}

// Failure is why the site gave less than it should.
func (r *Site) Failure() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.err
}

// UncleanReason says why something may have stayed behind; nothing when the site is clean.
func (r *Site) UncleanReason() string {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.unclean == nil {
		return ""
	}
	return format.Shortened(format.OneLine(r.unclean), maxReason)
}

// moved counts bytes to and from the site.
func (r *Site) moved(sent, got int) {
	r.mu.Lock()
	r.sent += int64(sent)
	r.got += int64(got)
	r.mu.Unlock()
}

// Transferred is how much has moved to and from the site.
func (r *Site) Transferred() record.Transferred {
	r.mu.Lock()
	defer r.mu.Unlock()
	return record.Transferred{Site: r.site.Name, Up: r.sent, Down: r.got}
}

// redial logs in again to a site that was lost, and to hosts behind it that need
// the user for it too.
func (r *Site) redial(ctx context.Context) error {
	lost := r.gat.Detached()
	select {
	case <-r.gat.Broken():
		lost = true
	default:
	}
	if lost {
		if err := r.gat.Login(ctx); err != nil {
			return err
		}
	}
	r.mu.Lock()
	hosts := slices.Clone(r.hosts)
	r.mu.Unlock()
	var errs []error
	for _, h := range hosts {
		if h.Gat != r.gat && h.Gat.Detached() {
			lost = true
			errs = append(errs, h.Gat.Login(ctx))
		}
	}
	if lost {
		r.mu.Lock()
		close(r.again)
		r.again, r.needsUser = make(chan struct{}), false
		r.mu.Unlock()
	}
	return errors.Join(errs...)
}

// loggedIn returns a channel that is closed when somebody has logged in again.
func (r *Site) loggedIn() <-chan struct{} {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.again
}

// detached tells the user that the connection to the site is lost, and how to bring it back.
func (r *Site) detached(err error, lost time.Time) {
	text := format.OneLine(err)
	if errors.Is(err, gat.ErrDetached) || r.gat.Detached() {
		text = fmt.Sprintf("\"zorilla attach %s\" brings it back, its login needs you; what runs there goes on until %s",
			r.cfg.Session, lost.Add(r.lease()).Format("15:04"))
	}
	r.changeIfNew(func(c *record.SiteChanged) { c.State, c.Error = record.SiteDetached, text })
}

func urlTexts(urls []*url.URL) []string {
	var texts []string
	for _, u := range urls {
		texts = append(texts, u.String())
	}
	return texts
}

// runsTasks reports whether the workers run the tasks of a sweep. Only sweeps can be taken over.
func (r *Site) runsTasks() bool { return r.cfg.Needs.Elastic || r.deps.Earlier != nil }

// freeText describes the free part of a host that other users also use, for workers with the
// given number of cores. It returns "" if the whole host is free.
func freeText(o wire.Offer, cores int, tasks bool) string {
	free, all, what := o.Slots-o.Busy, o.Slots, "slots"
	if o.Slots == o.Cores {
		what = "cores"
	}
	each := uint32(1)
	if cores > 0 {
		each = max(1, (uint32(cores)*o.Slots+o.Cores-1)/max(1, o.Cores))
	}
	switch {
	case o.Busy == 0:
		return ""
	case free < each:
		return fmt.Sprintf(`%d of %d %s are free, others use the rest: it waits until there are more; use = "all" in a sites file takes them`, free, all, what)
	}
	one := "worker"
	if tasks {
		one = "task"
	}
	return fmt.Sprintf("%d of %d %s are free: %d %s at a time", free, all, what, free/each, format.Plural(int(free/each), one))
}

package provision

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/internal/command"
	"github.com/zorilla-grid/zorilla/launcher/internal/sleep"
	"github.com/zorilla-grid/zorilla/launcher/progress"
	"github.com/zorilla-grid/zorilla/launcher/provision/cloud"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// maxRestarts is how often a step, a hub or a pilot is tried again at a site that has never worked.
const maxRestarts = 3

// maxSweepDeaths replaces maxRestarts for the pilots of a sweep. It needs three deaths to name a task that kills its pilots,
// or more if they have many slots.
const maxSweepDeaths = 7

// A Site is one site in a running session. It holds the state that all kinds of sites have, and
// leaves the rest to its driver. Its methods are safe for concurrent use.
type Site struct {
	owner *Provisioner
	cfg   *Config
	deps  *Deps

	request sites.PilotRequest
	config  *sites.Site // the site's configuration; the same as request.Site
	traits  Traits
	number  int                 // the site's position in the session, from 0
	earlier *record.EarlierSite // the resources that a previous launcher of the session created at this site; nil if there are none

	log       *slog.Logger
	status    *reporter
	ledger    siteLedger
	login     *login
	tokens    *admission
	installer *host.Installer
	cleaner   *cleaner
	nodeFiles *nodeFiles
	logs      *logFetcher
	driver    driver

	work      context.Context // ends with that of the provisioner, or when the site is dropped and done
	halt      context.CancelFunc
	cleaning  chan struct{} // semaphore that is held during a cleanup
	windsDown atomic.Bool   // see [Site.beginDrop]
	hostsSeen sync.Map      // see [Site.hostNames]

	wg             sync.WaitGroup // goroutines that monitor the site's hub and pilots
	maxWorkers     atomic.Int64
	hubLifetime    atomic.Int64                       // see [Site.HubLifetime]
	replacingHubs  atomic.Int32                       // the number of dead hubs whose replacements have not joined yet
	searches       atomic.Int32                       // the number of unfinished calls of [siteHost.search]
	seeksHub       atomic.Bool                        // see [cloudDriver.seekEarlierHub]
	deserted       atomic.Bool                        // see [Site.Deserted]
	hubConnections atomic.Int32                       // the launcher's open connections to the site's hubs
	progressed     atomic.Bool                        // NoteProgress was called since the driver last checked
	progressedOn   sync.Map                           // the hosts of those calls, as keys
	notedRuns      sync.Map                           // the runs that [Site.noteWaitingResults] has reported, as keys
	probed         atomic.Bool                        // see [Site.probe]
	onlyAdds       atomic.Bool                        // see [Site.GrowsOnlyForSweeps]
	standsBy       atomic.Bool                        // see [Site.standBy]
	risk           atomic.Pointer[string]             // see [Site.Risk]
	publicPort     atomic.Int32                       // 0, portOpen or portFailed
	queues         atomic.Pointer[queueLimits]        // nil until the site's scheduler has described its queues
	advised        atomic.Pointer[sites.PilotRequest] // the size of pilots that a hint suggests for getting more; nil means that of [Site.sized]
	enlarged       atomic.Pointer[sites.PilotRequest] // see [Site.allowed]; nil until the user asks for more pilots
	fitted         atomic.Pointer[sites.PilotRequest] // see [Site.sized]; nil until the site's scheduler has described its nodes

	hasEarlierPilots atomic.Bool // see [Site.HasEarlierPilots]

	limitNotice limitNotice // used only by [Provisioner.Tick]

	// mu guards the following fields, and the mutable fields of the site's [siteHost] values and of a
	// [hostsDriver].
	mu        sync.Mutex
	hosts     []*siteHost // the hosts on which resources may have been created
	deploying int         // operations in progress that may start pilots
	joined    int         // pilots that have ever joined
	err       error       // why the site has failed
	finishing bool

	hubReplacedAt time.Time                              // when the successor of a dead hub has joined
	creations     map[context.Context]context.CancelFunc // see [Site.beginCreation]
}

// newSite returns a site that has not started any pilots yet. Any check for a scheduler must have
// finished.
func newSite(p *Provisioner, pending *pendingSite) *Site {
	config := pending.request.Site
	s := &Site{
		owner:     p,
		cfg:       &p.cfg,
		deps:      &p.deps,
		request:   pending.request,
		config:    config,
		traits:    TraitsOf(config),
		number:    pending.number,
		earlier:   p.deps.Earlier[config.Name],
		log:       p.deps.Log.With("site", config.Name),
		status:    pending.login.status,
		ledger:    pending.ledger,
		login:     pending.login,
		cleaning:  make(chan struct{}, 1),
		deploying: 1,
		creations: make(map[context.Context]context.CancelFunc),
	}

	s.work, s.halt = context.WithCancel(p.work)
	s.tokens = &admission{Signer: p.deps.Signer, site: config.Name, node: p.deps.Node, keys: p.deps.Keys, log: s.log}
	s.installer = host.NewInstaller(host.InstallConfig{
		Session:     p.cfg.Session,
		Site:        config,
		Lease:       p.cfg.dirLeaseAt(config),
		LoginHub:    s.traits.Hub,
		LoginPilots: s.traits.LoginRunsPilots,
		Placement:   p.cfg.Placement,
		Ledger:      s.ledger,
		Binaries:    p.deps.Binaries,
		Survey:      pending.survey,
		Progress:    installProgress{s.login},
		Probed:      s.noteWaitingResults,
		Retry:       s.login.retry,
		Log:         s.log,
	})

	s.login.mayHaveWork.Store(s.earlier != nil)
	s.cleaner = newCleaner(s)
	s.nodeFiles = newNodeFiles(s.ledger)
	s.logs = &logFetcher{site: s}
	s.driver = kindOf(config).newDriver(s)
	return s
}

// Name returns the site's name.
func (s *Site) Name() string { return s.config.Name }

// Traits returns the properties of the site. They reflect a scheduler that the first login found.
func (s *Site) Traits() Traits { return s.traits }

// Request returns the pilots that are requested at the site, and its configuration.
func (s *Site) Request() sites.PilotRequest { return s.request }

// Paid reports whether the site's pilots cost money.
func (s *Site) Paid() bool { return s.traits.Paid }

// Deadline returns when the host of the site's hub ends, together with the results that it holds. It is zero if there
// is no such time.
func (s *Site) Deadline() time.Time {
	if d, ok := s.driver.(interface{ deadline() time.Time }); ok {
		return d.deadline()
	}
	return time.Time{}
}

// Renting describes the instances that the site is about to rent. It is zero unless the site is a cloud.
func (s *Site) Renting() cloud.Renting {
	if d, ok := s.driver.(interface{ renting() cloud.Renting }); ok {
		return d.renting()
	}
	return cloud.Renting{}
}

// ReportTraffic emits the bytes that were sent to the site and received from it, if they have changed.
func (s *Site) ReportTraffic() { s.status.emitTransferred() }

// Nudge makes the site check soon whether more pilots are wanted.
func (s *Site) Nudge() { s.driver.nudge() }

// MayGrow reports whether more pilots may still join.
func (s *Site) MayGrow() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.finishing || s.isDropped() {
		return false
	}
	return s.deploying > 0 || s.driver.mayGrow()
}

// Failure returns why the site has supplied fewer pilots than requested, or nil.
func (s *Site) Failure() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.err
}

// PilotUp counts a pilot that has joined.
func (s *Site) PilotUp(p wire.Peer) {
	if p.Offer.Slots == 0 {
		return // the pilot has joined only to report why it cannot work
	}
	s.login.mayHaveWork.Store(true)
	s.noteHost(p.Name)
	s.status.note(freeText(s.Name(), p.Offer, s.deps.Demand.Workload().MinCores, s.runsTasks()))
	s.driver.pilotUp(p)
}

// PilotDown counts a pilot that has left. The site replaces it while there is work.
func (s *Site) PilotDown(p wire.Peer, reason wire.Reason) {
	if p.Offer.Slots == 0 {
		err := host.Denied(s.Name(), p.Name, reason, 0)
		if e, ok := errors.AsType[*gat.Error](err); ok && s.Paid() && reason.Code == wire.ReasonMissingProgram {
			e.Hint = command.WithHint(reason.Name) // an instance has no environment modules
		}
		if err != nil {
			s.driver.pilotDenied(p, err)
		}
		return
	}

	s.status.change(func(c *record.SiteChanged) { countDown(c, p) })
	if s.needed() && !s.leftIdle(reason) && !s.isDropped() {
		s.owner.spawn(s.logs.fetch)
	}
	s.driver.pilotDown(p, reason)
}

// NoteProgress records that a task has ended on a host, so that lost pilots are replaced without a delay. It does not block.
func (s *Site) NoteProgress(host string) {
	s.progressed.Store(true)
	if s.traits.Scheduler == "" {
		s.progressedOn.Store(host, true)
	}
}

// maxDeaths returns how often pilots may die soon after their start, before a site that has never worked is given up.
func (s *Site) maxDeaths() int {
	if s.runsTasks() {
		return maxSweepDeaths
	}
	return maxRestarts
}

// countsAllDeaths reports whether maxDeaths applies even after the site has worked, until a pilot ends normally. A sweep
// finds the tasks that kill their pilots, but a single job would be restarted for ever.
func (s *Site) countsAllDeaths() bool { return !s.runsTasks() && !s.waitsForWork() }

// Behind returns the name of the host on which a node runs. It is empty for the host that the launcher
// logs in to.
func (s *Site) Behind(p wire.Peer) string {
	if p.Role == wire.RoleHub {
		return s.HubInstance()
	}
	name, _ := s.driver.hostName(p)
	return name
}

// HubInstance returns the ID of the instance that runs the site's hub, or "" if the site rents no hosts.
func (s *Site) HubInstance() string {
	if d, ok := s.driver.(*cloudDriver); ok {
		return d.renter.Head()
	}
	return ""
}

// run starts the site's hub and pilots and reports the result. If detection, the error from checking for a
// scheduler, is not nil, run only reports that error.
func (s *Site) run(ctx context.Context, detection error) {
	err := detection
	if err == nil {
		err = s.deploy(progress.ForSite(ctx, s.Name()))
	}
	s.installer.EndSurvey()

	failed := err != nil && ctx.Err() == nil
	s.update(func() {
		s.deploying--
		if failed && !s.finishing {
			s.err = err
		}
	})

	switch {
	case err == nil && s.request.HubOnly:
		s.status.set(record.SiteUp)
	case failed && errors.Is(err, host.ErrSkipped):
		s.status.fail(record.SiteSkipped, s.status.failures(err))
	case failed:
		s.status.fail(record.SiteFailed, s.status.failures(err))
	}
}

// Reconnecting reports whether the site has worked for a previous launcher, and this one still tries to log in to it
// or waits for its pilots to join a new hub.
func (s *Site) Reconnecting() bool {
	if s.seeksHub.Load() { // also if the cloud has "failed" because it rents no further instances
		return true
	}
	hadLogin := s.earlier != nil && s.traits.Remote
	if !hadLogin || s.Failure() != nil {
		return false
	}
	return !s.login.begun.Load() || s.hasNewHub()
}

// Deserted reports whether the site has no hub, and this launcher has stopped waiting for the pilots of a previous one.
// It reports false during the search for their results.
func (s *Site) Deserted() bool { return s.deserted.Load() && !s.Searching() }

// deploy waits until the site is wanted, and then starts its driver.
func (s *Site) deploy(ctx context.Context) error {
	if s.owner.isUnused(s.Name()) {
		return nil // the site has no results
	}
	if s.traits.Deferred && s.earlier == nil {
		if err := s.standBy(ctx); err != nil {
			return err
		}
	}

	s.awaitEarlyCleanups(ctx)
	s.UpdateLimit()
	if err := s.ledger.addLogin(s.config); err != nil {
		return err
	}
	s.wg.Go(func() { s.watchSilence(s.owner.life) })
	return s.driver.deploy(ctx)
}

// standBy waits until the other sites leave work for this one. It fails if the site must no longer be rented.
func (s *Site) standBy(ctx context.Context) error {
	s.standsBy.Store(true)
	defer s.standsBy.Store(false)

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	if s.Paid() {
		stop := context.AfterFunc(s.owner.renting, func() { cancel(context.Cause(s.owner.renting)) })
		defer stop()
	}

	if awaitShortage(ctx, s.deps.Demand, s.owner.sleeps.Watch(), s.Name(), s.request.After) != nil {
		return context.Cause(ctx)
	}
	return nil
}

// awaitShortage waits for the given time, and then until the jobs that may run at a site want more workers
// than fit on the running pilots. After the launcher has slept, it first gives the other sites time to report,
// because they may have done the work.
func awaitShortage(ctx context.Context, demand Demand, sleeps *sleep.Watcher, site string, after time.Duration) error {
	due := time.Now().Add(after)
	for {
		short, changed := demand.Short(site)

		slept := sleeps.Slept() > 0
		now := time.Now()
		if slept && due.Sub(now) < wakeHubWait {
			due = now.Add(wakeHubWait)
		}

		pause := time.Second
		if now.Before(due) {
			pause = min(pause, due.Sub(now))
		} else if short {
			return nil
		}
		select {
		case <-changed:
		case <-timing.After(ctx, pause):
		case <-ctx.Done():
			return ctx.Err()
		}
	}
}

// update runs f under the site's lock. It then notifies the observer that the result of MayGrow or Failure
// may have changed.
func (s *Site) update(f func()) {
	s.mu.Lock()
	f()
	s.mu.Unlock()
	s.deps.Observer.Changed()
}

// giveUp marks the site as failed, so that it gets no more pilots. Its running pilots continue.
func (s *Site) giveUp(err error) {
	s.update(func() { s.err = err })
	s.status.fail(record.SiteFailed, s.status.line(err))
	s.driver.stop(err)
}

// endOutage gives up the site and its unreachable pilots, because the launcher has waited long enough.
func (s *Site) endOutage(cause error) {
	s.giveUp(gat.SiteErrorf(s.Name(), "the connection was lost for longer than %v: %w", s.login.maxOutage, cause))
	s.deps.Node.Do(func(now mono.Instant, n *core.Node) { n.Expect(now, s.Name(), 0) })
}

// reportGone notifies the launcher's node that a hub or pilot is certainly dead.
func (s *Site) reportGone(id wire.NodeID, reason wire.Reason) {
	s.deps.Node.Do(func(now mono.Instant, n *core.Node) { n.Gone(now, id, reason) })
}

// ending reports whether the cleanup has begun.
func (s *Site) ending() bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.finishing
}

// needed reports whether the session still has a use for the site's pilots.
func (s *Site) needed() bool { return !s.ending() && !s.deps.Demand.Over() }

// waitsForWork reports whether pilots wait for more work, leave when none arrives, and are started again
// on demand.
func (s *Site) waitsForWork() bool { return s.cfg.Idle > 0 }

// leftIdle reports whether a pilot has left for lack of work, which is not a loss.
func (s *Site) leftIdle(reason wire.Reason) bool {
	if !s.waitsForWork() {
		return false
	}
	return reason.Code == wire.ReasonNoWork || reason.Code == wire.ReasonLeaseOver || s.deps.Demand.Workload().Jobs == 0
}

// runsTasks reports whether the workers run the tasks of a sweep. After a takeover, the saved job says so.
func (s *Site) runsTasks() bool { return s.cfg.Needs.Elastic || (s.earlier != nil && s.earlier.Sweep) }

// addHost registers a host for the cleanup.
func (s *Site) addHost(h *siteHost) {
	s.login.noteUse()
	s.mu.Lock()
	defer s.mu.Unlock()
	s.hosts = append(s.hosts, h)
}

func (s *Site) allHosts() []*siteHost {
	s.mu.Lock()
	defer s.mu.Unlock()
	return slices.Clone(s.hosts)
}

// fileName makes a name in the session's directory unique to this site. Two sites share that
// directory if they are queues of one cluster.
func (s *Site) fileName(pattern string, args ...any) string {
	name := fmt.Sprintf(pattern, args...)
	if s.number == 0 {
		return name
	}
	return fmt.Sprintf("%d-%s", s.number, name)
}

// close closes the site's logins and waits for its goroutines.
func (s *Site) close() {
	s.closeLogins()
	s.wg.Wait()
}

// closeLogins closes the logins to the site and to its hosts. It may be called more than once.
func (s *Site) closeLogins() {
	for _, h := range s.allHosts() {
		if h.Gat != s.login.Site {
			h.Gat.Close()
		}
	}
	s.login.Close()
}

func goneText(p wire.Peer, reason wire.Reason) string {
	return fmt.Sprintf("a pilot on %s is gone (%s)", p.Name, cmp.Or(format.Reason(reason), "reason unknown"))
}

// maxErrorText is the maximum length in bytes of an error message in an event. The limit is needed because
// each failed host can add to the message.
const maxErrorText = 2500

// shortLine returns an error as one failure, on one line of limited length.
func shortLine(err error) hint.Failures {
	return format.ShortenedFailures(format.Flattened(err), maxErrorText)
}

// freeText describes the free part of a host that other users also use, for workers with the
// given number of cores. It returns "" if the whole host is free.
func freeText(site string, o wire.Offer, cores int, tasks bool) string {
	free := o.Slots - o.Busy
	all := o.Slots
	what := "slots"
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
		return fmt.Sprintf("%d of %d %s are free, so one worker runs at the lowest priority unless you add --set %s.use=all", free, all, what, site)
	}

	one := "worker"
	if tasks {
		one = "task"
	}
	return fmt.Sprintf("%d of %d %s are free: %d %s at a time", free, all, what, free/each, format.Plural(int(free/each), one))
}

// UseAllHint returns the hint for a site whose hosts are busy with other users' programs.
func UseAllHint(site string) string {
	return fmt.Sprintf("add --set %s.use=all to use all cores of this site at normal priority", site)
}

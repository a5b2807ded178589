package provision

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/boot"
)

// hostsKind is the kind of site that has no scheduler: one host that the launcher logs in to, or several
// hosts reached through that host.
type hostsKind struct{}

func (hostsKind) traits(site *sites.Site) Traits {
	return Traits{
		Remote:          true,
		Shell:           true,
		MayQueue:        site.MayHaveScheduler,
		Hub:             !site.NoHub,
		HubFromStart:    !site.NoHub && site.After == 0,
		LoginRunsPilots: len(site.Hosts) == 0,
		Managed:         true,
		Deferred:        site.After > 0,
		pollEvery:       hostsPollEvery(site),
		pollGrace:       1,
	}
}

// hostsPollEvery returns how often a host is asked for the states of its hub and pilot processes. It
// returns 0, for the backend's slower default, if the login may still find a scheduler.
func hostsPollEvery(site *sites.Site) time.Duration {
	if site.MayHaveScheduler {
		return 0
	}
	return 5 * time.Second
}

// size leaves the request unchanged, because pilots offer all resources that their hosts have.
func (hostsKind) size(*sites.PilotRequest, sizing) {}

func (hostsKind) configure(rec *boot.Record, cfg *Config, site *sites.Site) {
	rec.Free = rec.Role == wire.RolePilot && !site.UseAll
	rec.BesidePilots = rec.Role == wire.RoleHub && len(site.Hosts) == 0
	if rec.Role == wire.RoleHub && len(site.Hosts) > 0 {
		rec.Program = cfg.BinaryName
	}
}

func (hostsKind) describe(p *sitePlanner) error {
	p.step("log in with %s", p.logins())
	if p.traits.MayQueue {
		p.mainStep("check for a scheduler; if there is one, submit pilots to it instead of the steps below")
	}
	if !p.traits.LoginRunsPilots {
		p.step("log in from there to %s", hostsText(p.Hosts))
		p.runs(relayScriptName)
	}

	p.step("upload %s to %s on each host; remove the run's files at the end%s", p.binaryText(), p.scratch(), p.keptText())
	p.runs(loginScripts...)

	switch {
	case !p.traits.Hub:
		p.mainStep("start %s without a hub; this machine connects to pilots over the login", p.pilotsText())
		p.port("none permanently; connections use Unix sockets in the run's directory")
	case !p.traits.LoginRunsPilots:
		p.mainStep("start a hub on the login host at the lowest priority, and %s on the hosts behind it", p.pilotsText())
		p.port("one TCP port of the hub, on the address that faces the hosts, for their pilots and the download of the pilot binary")
		p.hub(1)
	default:
		p.mainStep("start a hub at the lowest priority, and %s", p.pilotsText())
		p.port("none permanently; connections use Unix sockets in the run's directory, reached over the login")
		p.port("one TCP port of the hub, for a few seconds, when a node of another site connects directly")
		p.hub(0)
	}

	p.port("%s", directPort)
	p.leases()
	return nil
}

// hostsText names up to four hosts, and abbreviates a longer list.
func hostsText(hosts []string) string {
	if len(hosts) <= 4 {
		return strings.Join(hosts, ", ")
	}
	return fmt.Sprintf("%s, %s ... %s (%d hosts)", hosts[0], hosts[1], hosts[len(hosts)-1], len(hosts))
}

func (hostsKind) newDriver(s *Site) driver { return newHostsDriver(s) }

// A hostsDriver starts pilots over logins, and replaces those that are lost.
type hostsDriver struct {
	*Site
	bypassWarning sync.Once // see [hostsDriver.warnOfBypassedHub]
	noteSlowJoin  func()
	began         time.Time   // the zero of the clock of the hosts' paces
	loginsNeedHub atomic.Bool // the login to a host behind the login host runs through the hub

	// The site's mutex guards the following fields.
	starts    map[uint32]*pilotStart // the pilots that were started, by pilotStart.number
	missed    int                    // number of started pilots that never joined
	worked    bool                   // a task has ended, or a pilot has run for a while
	stopped   bool                   // the site has failed, and gets no more pilots
	lastJoin  time.Time              // when the newest pilot joined
	idleHosts []*siteHost            // the host of each pilot that exited for lack of work and is started again when there is work
	dormant   bool                   // a pilot exited while the session had no job, and none has joined since
	userLogin <-chan struct{}        // if not nil, idle pilots are not restarted until the user logs in again, which closes this channel
}

func newHostsDriver(s *Site) *hostsDriver {
	return &hostsDriver{Site: s, began: time.Now(), noteSlowJoin: slowJoinNote(s), starts: make(map[uint32]*pilotStart)}
}

// deploy logs in, uploads the pilot binary, and starts the hub and the pilots.
func (d *hostsDriver) deploy(ctx context.Context) error {
	d.status.set(record.SiteConnecting)
	if err := d.login.begin(ctx); err != nil {
		return err
	}

	head := newSiteHost(d.Site, &host.Host{Name: d.Name(), Gat: d.login.Site}, remoteMaintainer{})
	head.upWithHub = true
	if err := head.prepare(ctx, nil); err != nil {
		return err
	}

	d.status.set(record.SiteStarting)
	if !d.traits.Hub {
		if d.traits.LoginRunsPilots {
			return d.startPilots(ctx, head, d.request.Count())
		}
		return d.deployBehind(ctx, head)
	}

	if err := d.admitPilots(ctx, head); err != nil {
		return err
	}
	if d.request.HubOnly {
		return head.startHub(ctx, !d.traits.LoginRunsPilots)
	}
	if d.traits.LoginRunsPilots {
		return d.deployBesideHub(ctx, head)
	}
	if err := head.startHub(ctx, true); err != nil {
		return err
	}
	return d.deployBehind(ctx, head)
}

// idleJoins is how many times each pilot may be started and join again after it has exited for lack of
// work, or a task has killed it.
const idleJoins = 1000

// newPilotToken returns a join token that admits all pilots of the site and their replacements.
func (d *hostsDriver) newPilotToken() wire.Token {
	if d.waitsForWork() || d.runsTasks() {
		return newToken(wire.RolePilot, idleJoins*d.request.Count())
	}
	return newToken(wire.RolePilot, joinsPerPilot*d.request.Count())
}

// admitPilots chooses the join token of the site's pilots, and makes it valid at the hub on the login
// host, head.
func (d *hostsDriver) admitPilots(ctx context.Context, head *siteHost) error {
	t := d.newPilotToken()
	if d.earlier != nil && len(d.earlier.PilotTokens) > 0 {
		// Reuse the previous launcher's token, because running pilots renew their certificates with it.
		t = d.earlier.PilotTokens[0]
	}
	head.pilotToken = t
	if err := d.admitViaPublicHubs(t); err != nil {
		return err
	}
	return d.tokens.atHub(ctx, func() []wire.Token { return []wire.Token{t} })
}

// deployBesideHub starts the hub and the pilots on the login host. The pilots wait for the hub, so both
// can start concurrently.
func (d *hostsDriver) deployBesideHub(ctx context.Context, head *siteHost) error {
	head.besideHub = true
	head.bulk = true
	if d.login.Attended() && d.earlier == nil {
		// Start the pilots before the hub. A login that prompts the user has only one connection, and the
		// server may allow only one SSH session on it. The session to the hub remains open, so it must be
		// opened last.
		if err := d.startPilots(ctx, head, d.request.Count()); err != nil {
			return err
		}
		return head.startHub(ctx, false)
	}

	hub := make(chan error, 1)
	go func() { hub <- head.startHub(ctx, false) }()
	err := d.startPilots(ctx, head, d.request.Count())
	return errors.Join(<-hub, err)
}

// pilotsPerHost returns the number of pilots on each host that runs any.
func (d *hostsDriver) pilotsPerHost() int {
	return max(1, d.request.Count()/max(1, len(d.config.Hosts)))
}

// deployBehind starts pilots on the hosts behind the login host. It fails only if all hosts fail.
func (d *hostsDriver) deployBehind(ctx context.Context, head *siteHost) error {
	var wg sync.WaitGroup
	var mu sync.Mutex
	var errs []error
	semaphore := make(chan struct{}, host.MaxHosts)

	for _, name := range d.config.Hosts {
		wg.Go(func() {
			semaphore <- struct{}{}
			release := sync.OnceFunc(func() { <-semaphore })
			defer release()
			h, err := d.prepareBehind(ctx, head, name)
			if err == nil {
				if d.earlier != nil {
					// Free the semaphore early, so that other hosts need not wait until this host's pilots
					// have reconnected.
					release()
				}
				err = d.startPilots(ctx, h, d.pilotsPerHost())
			}
			if err != nil && ctx.Err() == nil {
				report := d.status.warn
				if errors.Is(err, host.ErrSkipped) {
					report = d.status.note
				}
				report(format.OneLine(err))

				mu.Lock()
				errs = append(errs, err)
				mu.Unlock()
			}
		})
	}

	wg.Wait()
	if len(errs) == len(d.config.Hosts) {
		return errors.Join(errs...)
	}
	return ctx.Err()
}

// prepareBehind logs in to a host behind the login host, and prepares it for pilots.
func (d *hostsDriver) prepareBehind(ctx context.Context, head *siteHost, name string) (*siteHost, error) {
	inner, err := d.loginBehind(ctx, head, name)
	if err != nil && broken(head.Host) && ctx.Err() == nil {
		// The connection to the login host has failed, not the host behind it. Wait until it works again,
		// and retry.
		ping := func() error {
			_, err := head.Script(ctx, ":", nil)
			return err
		}
		if d.login.retry(ctx, head.Host, "logging in to "+name, ping) == nil {
			inner, err = d.loginBehind(ctx, head, name)
		}
	}

	if err != nil {
		d.installer.SkipSurvey()
		return nil, err
	}

	h := newSiteHost(d.Site, &host.Host{Name: inner.Name(), Behind: name, Gat: inner}, head.maintainer)
	return h, h.prepare(ctx, head)
}

// loginBehind logs in to a host behind the login host. If the server does not forward connections, it
// connects through the hub or through a relay command on the login host.
func (d *hostsDriver) loginBehind(ctx context.Context, head *siteHost, name string) (*gat.Site, error) {
	inner, err := d.login.Inner(ctx, name, nil)
	if !errors.Is(err, gat.ErrForwarding) {
		return inner, err
	}
	if head.hubID().IsZero() {
		return d.login.Inner(ctx, name, host.RelayThrough(d.login.Site))
	}
	d.loginsNeedHub.Store(true)
	return d.login.Inner(ctx, name, head.dialThroughHub)
}

// capacity computes how many workers fit on the site's pilots from the cores that the hosts reported when
// they were probed.
func (d *hostsDriver) capacity(fit func(cores int) int) (workers int, known bool) {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, h := range d.hosts {
		if !h.hasPilot {
			continue
		}
		if h.Cores <= 0 {
			return 0, false
		}
		workers += d.pilotsPerHost() * fit(h.Cores)
	}
	return workers, workers > 0
}

// finish ends the pilots and cleans the hosts. It first asks the hub and the pilots to leave, unless the hub
// is needed to reach the hosts. The cleanup of each host then signals its pilots after leaveTimeout.
func (d *hostsDriver) finish(ctx context.Context, failed bool) {
	d.cleaner.run(ctx, failed, func(ctx context.Context, _ func()) error {
		if !d.loginsNeedHub.Load() {
			d.retire(ctx)
		}
		return nil
	})
}

package provision

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"path"
	"strings"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/boot"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// fileName makes a name in the session's directory unique to this site. Two sites share that
// directory when they are queues of one cluster.
func (r *Site) fileName(name string, args ...any) string {
	name = fmt.Sprintf(name, args...)
	if r.number == 0 {
		return name
	}
	return fmt.Sprintf("%d-%s", r.number, name)
}

// hubSocket is the name of the hub's socket.
func (r *Site) hubSocket() string { return r.fileName("hub.sock") }

// pilotSocket is the name of the socket of one of a host's pilots.
func (r *Site) pilotSocket(number int) string { return r.fileName("pilot-%d.sock", number) }

// hostsKind is a host that the launcher logs in to, or several hosts behind it.
type hostsKind struct{}

func (hostsKind) traits(site *sites.Site) Traits {
	return Traits{
		Remote:          true,
		Shell:           true,
		MayQueue:        site.Look,
		Hub:             !site.NoHub,
		HubFromStart:    !site.NoHub && site.After == 0,
		LoginRunsPilots: len(site.Hosts) == 0,
		Managed:         true,
		Deferred:        site.After > 0,
		pollEvery:       hostsPollEvery(site),
		pollGrace:       1,
	}
}

// hostsPollEvery returns how often a shell is asked for the states of agents. If the login may
// find a scheduler, the backend's slower default applies.
func hostsPollEvery(site *sites.Site) time.Duration {
	if site.Look {
		return 0
	}
	return 5 * time.Second
}

// size changes nothing: pilots offer what their hosts have.
func (hostsKind) size(*sites.PilotRequest, sizing) {}

func (hostsKind) configure(rec *boot.Record, _ *Config, site *sites.Site) {
	rec.Free = rec.Role == wire.RolePilot && !site.UseAll
}

func (hostsKind) describe(p *sitePlanner) error {
	p.step("log in by %s", p.logins())
	if p.traits.MayQueue {
		p.step("see whether it has a queueing system: then pilots go through that, and all below is for a host without")
	}
	if !p.traits.LoginRunsPilots {
		p.step("log in from there to %s", hostsText(p.Hosts))
		p.runs(relayScriptName)
	}
	p.step("bring %s to %s of each host, removed at the end%s", p.binaryText(), p.scratch(), p.keptText())
	p.runs(loginScripts...)
	switch {
	case !p.traits.Hub:
		p.step("no hub; %s that wait to be called over the login", p.pilotsText())
		p.port("none that stays open: sockets in that directory")
	case !p.traits.LoginRunsPilots:
		p.step("a hub on the host logged in to, at the lowest priority, and %s on the hosts", p.pilotsText())
		p.port("one TCP port of the hub, on the address that leads to the hosts, for them")
		p.hub(1)
	default:
		p.step("a hub, at the lowest priority, and %s there", p.pilotsText())
		p.port("none that stays open: sockets in that directory, reached over the login")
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

func (hostsKind) newDriver(s *Site) driver { return hostsSite{s} }

// A hostsSite is hosts over a login: the one logged in to, or those behind it.
type hostsSite struct{ r *Site }

// deploy logs in, brings the pilot binary, starts the hub and the pilots.
func (s hostsSite) deploy(ctx context.Context) error {
	r := s.r
	r.deps.Binaries.Prefetch(host.UsualPlatform)
	r.state(record.SiteConnecting)
	if err := r.gat.Login(ctx); err != nil {
		return err
	}
	head := &siteHost{r: r, Host: &host.Host{Name: r.site.Name, Gat: r.gat}, upkeep: s, upWithHub: true}
	if err := head.prepare(ctx); err != nil {
		return err
	}
	r.state(record.SiteStarting)
	if !r.traits.Hub {
		if r.traits.LoginRunsPilots {
			return head.startPilots(ctx, r.request.Count())
		}
		return head.deployInner(ctx)
	}
	if err := head.useTokens(ctx); err != nil {
		return err
	}
	if !r.traits.LoginRunsPilots {
		if err := head.startHub(ctx, true); err != nil {
			return err
		}
		return head.deployInner(ctx)
	}
	// The pilots wait for the hub by themselves: start both at once.
	head.hubs = []string{"unix:" + path.Join(head.SessionDir(r.cfg.Session), r.hubSocket())}
	head.bulk = true
	if r.gat.Attended() && r.earlier == nil {
		// There is one connection, on which the server may allow one session only: that
		// to the hub, which stays.
		if err := head.startPilots(ctx, r.request.Count()); err != nil {
			return err
		}
		return head.startHub(ctx, false)
	}
	hub := make(chan error, 1)
	go func() { hub <- head.startHub(ctx, false) }()
	err := head.startPilots(ctx, r.request.Count())
	return errors.Join(<-hub, err)
}

func (s hostsSite) hostOf(p wire.Peer) (name string, cleaned bool) {
	s.r.mu.Lock()
	defer s.r.mu.Unlock()
	if h := s.r.hostOf(p); h != nil {
		name = h.Behind
	}
	return name, true
}

func (s hostsSite) mayGrow() bool {
	r := s.r
	return r.status.Submitted > r.joined+r.gaveUp || r.mayWake()
}

func (s hostsSite) pilotUp(p wire.Peer) { s.r.change(func(c *record.SiteChanged) { countUp(c, p) }) }

func (s hostsSite) pilotDown(p wire.Peer, reason wire.Reason) {
	unneeded := s.r.unneeded(reason)
	s.r.mu.Lock()
	defer s.r.mu.Unlock()
	if started := s.r.starts[p.Start]; started != nil && started.replaced {
		return
	}
	if h := s.r.hostOf(p); h != nil && unneeded && s.r.status.State != record.SiteFailed {
		s.r.resting = append(s.r.resting, h)
	} else {
		s.r.replacePilot(h, goneText(p, reason))
	}
}

func (s hostsSite) pilotDenied(p wire.Peer, err error) {
	r := s.r
	r.update(func() {
		r.err = err
		if started := r.starts[p.Start]; started != nil && started.awaited() {
			started.missed = true // so its end is no news
			r.gaveUp++
		}
	})
	r.showFailure(err)
}

func (s hostsSite) giveUp(error) {
	r := s.r
	r.update(func() {
		r.gaveUp, r.resting = max(r.gaveUp, r.status.Submitted-r.joined), nil
		for _, started := range r.starts {
			started.missed = !started.joined
		}
	})
}

// drain does nothing: pilots end when their hosts are cleaned.
func (hostsSite) drain(context.Context) error { return nil }

// room counts the cores that the hosts reported when they were probed.
func (s hostsSite) room(fit func(cores int) int) (workers int, known bool) {
	r := s.r
	each := r.request.Count() / max(1, len(r.site.Hosts))
	r.mu.Lock()
	defer r.mu.Unlock()
	for _, h := range r.hosts {
		switch {
		case h.seen < 0:
			return 0, false
		case h.seen > 0:
			workers += max(1, each) * fit(h.seen)
		}
	}
	return workers, workers > 0
}

// halt ends the lines of setup that may still run.
func (s hostsSite) halt(ctx context.Context, h *siteHost) (clean bool, err error) {
	if ids := h.submitted(); len(s.r.site.Setup) > 0 && len(ids) > 0 {
		return false, h.Gat.Cancel(ctx, ids...)
	}
	return false, nil
}

// deployInner brings up the pilots on the hosts behind the site's own.
func (h *siteHost) deployInner(ctx context.Context) error {
	r := h.r
	per := max(1, r.request.Count()/len(r.site.Hosts))
	var wg sync.WaitGroup
	var mu sync.Mutex
	var errs []error
	semaphore := make(chan struct{}, host.MaxHosts)
	for _, name := range r.site.Hosts {
		wg.Go(func() {
			semaphore <- struct{}{}
			release := sync.OnceFunc(func() { <-semaphore })
			defer release()
			if err := h.deployBehind(ctx, name, per, release); err != nil && ctx.Err() == nil {
				r.warn(format.OneLine(err))
				mu.Lock()
				errs = append(errs, err)
				mu.Unlock()
			}
		})
	}
	wg.Wait()
	if len(errs) == len(r.site.Hosts) {
		return errors.Join(errs...)
	}
	return ctx.Err()
}

// deployBehind brings up the pilots of one host behind the site's own.
func (h *siteHost) deployBehind(ctx context.Context, name string, pilots int, release func()) error {
	r := h.r
	inner, err := h.loginBehind(ctx, name)
	if err != nil && broken(h.Host) && ctx.Err() == nil {
		// It was the way there that failed.
		if r.retry(ctx, h.Host, "the login to "+name, func() error { _, err := h.Script(ctx, ":", nil); return err }) == nil {
			inner, err = h.loginBehind(ctx, name)
		}
	}
	if err != nil {
		r.survey.Failed(r.site.Name)
		return err
	}
	behind := &siteHost{r: r, Host: &host.Host{Name: inner.Name(), Behind: name, Gat: inner}, upkeep: h.upkeep}
	if err := behind.prepare(ctx); err != nil {
		return err
	}
	if !h.hubID().IsZero() && behind.From != "" {
		address, err := h.listenAt(ctx, behind.From)
		if err != nil {
			r.deps.Log.Info("the hub does not listen", "site", r.site.Name, "address", behind.From, "error", err)
		} else {
			behind.hubs = []string{"tcp:" + address}
			behind.token = h.token
			h.noteListening(address)
		}
	}
	if r.earlier != nil {
		release() // other hosts need not wait for its pilots to return
	}
	return behind.startPilots(ctx, pilots)
}

// loginBehind logs in to a host behind this one.
func (h *siteHost) loginBehind(ctx context.Context, name string) (*gat.Site, error) {
	inner, err := h.r.gat.Inner(ctx, name, nil)
	if errors.Is(err, gat.ErrForwarding) {
		dial := host.RelayThrough(h.r.gat)
		if !h.hubID().IsZero() {
			dial = h.dialThrough()
		}
		inner, err = h.r.gat.Inner(ctx, name, dial)
	}
	return inner, err
}

// prepare registers a new host for the clean-up and equips it.
func (h *siteHost) prepare(ctx context.Context) error {
	r := h.r
	r.add(h)
	if err := r.installer.Equip(ctx, h.Host, r.site.Keep); err != nil {
		r.survey.Failed(r.site.Name)
		return err
	}
	return r.installer.HasPaths(ctx, h.Host)
}

// add makes a host known to the final clean-up.
func (r *Site) add(h *siteHost) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.hosts) == 0 {
		r.asked = time.Now()
	}
	r.hosts = append(r.hosts, h)
}

// useTokens has the hub admit the site's pilots by a token.
func (h *siteHost) useTokens(ctx context.Context) error {
	r := h.r
	t := r.pilotToken()
	if r.earlier != nil && len(r.earlier.PilotTokens) > 0 {
		t = r.earlier.PilotTokens[0] // its pilots renew their certificates by it
	}
	h.token = &t
	if err := r.admitAnywhere(t); err != nil {
		return err
	}
	return r.deps.Node.Call(ctx, func(now time.Duration, n *core.Node) { n.Admit(now, r.site.Name, []wire.Token{t}) })
}

func (r *Site) pilotToken() wire.Token {
	if r.waitsForWork() {
		return newToken(wire.RolePilot, sessionJoins*r.request.Count())
	}
	return newToken(wire.RolePilot, 3*r.request.Count()+maxRestarts)
}

// tokenLife is how long a join token is good for at most; it ends with the run.
const tokenLife = 30 * 24 * time.Hour

func newToken(role wire.Role, joins int) wire.Token {
	secret := make([]byte, 32)
	rand.Read(secret)
	return wire.Token{Name: rand.Text()[:12], Secret: secret, Role: role, Joins: uint32(joins), TTL: tokenLife}
}

// admit lets this node's own signer admit the site's agents by a token.
func (r *Site) admit(t wire.Token) error {
	return r.deps.Signer.AddToken(ca.Token{Name: t.Name, Secret: t.Secret, Role: t.Role, Site: r.site.Name, Joins: int(t.Joins)})
}

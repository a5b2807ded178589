package provision

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"io"
	"path"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/launcher/bundle"
	"github.com/zorilla-grid/zorilla/launcher/host"
	"github.com/zorilla-grid/zorilla/launcher/runs"
	"github.com/zorilla-grid/zorilla/launcher/words"
	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/bootrecord"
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

// A hostsSite is hosts over a login: the one logged in to, or those behind it.
type hostsSite struct{ r *Site }

// deploy logs in, brings the pilot binary, starts the hub and the pilots.
func (s hostsSite) deploy(ctx context.Context) error {
	r := s.r
	r.s.Pilots.Prefetch(usualPlatform)
	r.state("connecting")
	if err := r.gat.Login(ctx); err != nil {
		return err
	}
	head := &siteHost{Host: &host.Host{Name: r.site.Name, Gat: r.gat}, upkeep: s, upWithHub: true}
	if err := r.prepare(ctx, head); err != nil {
		return err
	}
	r.state("starting")
	if r.site.NoHub {
		if len(r.site.Hosts) == 0 {
			return r.startPilots(ctx, head, r.site.PilotCount())
		}
		return r.deployInner(ctx, head)
	}
	if err := r.useTokens(ctx, head); err != nil {
		return err
	}
	if len(r.site.Hosts) > 0 {
		if err := r.startHub(ctx, head, true); err != nil {
			return err
		}
		return r.deployInner(ctx, head)
	}
	// The pilots wait for the hub by themselves: start both at once.
	head.hubs = []string{"unix:" + path.Join(head.SessionDir(r.s.ID), r.hubSocket())}
	head.bulk = true
	if r.gat.Attended() {
		// There is one connection, on which the server may allow one session only: that
		// to the hub, which stays.
		if err := r.startPilots(ctx, head, r.site.PilotCount()); err != nil {
			return err
		}
		return r.startHub(ctx, head, false)
	}
	hub := make(chan error, 1)
	go func() { hub <- r.startHub(ctx, head, false) }()
	err := r.startPilots(ctx, head, r.site.PilotCount())
	return errors.Join(<-hub, err)
}

func (s hostsSite) configure(boot *bootrecord.Record) {
	if site := s.r.site; boot.Role == "pilot" {
		boot.Free = !site.UseAll
		boot.KeepFiles, boot.KeepPackages = site.Keep, site.Keep && s.r.s.Installed != ""
	}
}

func (s hostsSite) hostOf(p wire.Peer) (name string, cleaned bool) {
	s.r.mu.Lock()
	defer s.r.mu.Unlock()
	if h := s.r.hostNamed(p.Name); h != nil {
		name = h.Behind
	}
	return name, true
}

func (s hostsSite) mayGrow() bool {
	r := s.r
	return r.status.Submitted > r.joined+r.gaveUp
}

func (s hostsSite) pilotUp(p wire.Peer) { s.r.change(func(c *runs.SiteChanged) { countUp(c, p) }) }

func (s hostsSite) pilotDown(p wire.Peer, reason string) {
	s.r.mu.Lock()
	defer s.r.mu.Unlock()
	s.r.replacePilot(s.r.hostNamed(p.Name), goneText(p, reason))
}

func (s hostsSite) pilotDenied(err error) { s.r.pilotFailed(err) }

func (s hostsSite) giveUp(error) {
	r := s.r
	r.update(func() { r.gaveUp = max(r.gaveUp, r.status.Submitted-r.joined) })
}

// nudge does nothing: deploy starts all pilots.
func (hostsSite) nudge() {}

// drain does nothing: pilots end when their hosts are cleaned.
func (hostsSite) drain(context.Context) error { return nil }

// room counts the cores that the hosts reported when they were probed.
func (s hostsSite) room(fit func(cores int) int) (workers int, known bool) {
	r := s.r
	each := r.site.PilotCount() / max(1, len(r.site.Hosts))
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
	if ids := s.r.submitted(h); len(s.r.site.Setup) > 0 && len(ids) > 0 {
		return false, h.Gat.Cancel(ctx, ids...)
	}
	return false, nil
}

// deployInner brings up the pilots on the hosts behind the site's own.
func (r *Site) deployInner(ctx context.Context, head *siteHost) error {
	per := max(1, r.site.PilotCount()/len(r.site.Hosts))
	var wg sync.WaitGroup
	var mu sync.Mutex
	var errs []error
	semaphore := make(chan struct{}, maxParallel)
	for _, name := range r.site.Hosts {
		wg.Go(func() {
			semaphore <- struct{}{}
			defer func() { <-semaphore }()
			if err := r.deployBehind(ctx, head, name, per); err != nil && ctx.Err() == nil {
				r.warn(words.OneLine(err))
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
func (r *Site) deployBehind(ctx context.Context, head *siteHost, name string, pilots int) error {
	inner, err := r.loginBehind(ctx, head, name)
	if err != nil && broken(head.Host) && ctx.Err() == nil {
		// It was the way there that failed.
		if r.retry(ctx, head.Host, "the login to "+name, func() error { _, err := head.Script(ctx, ":", nil); return err }) == nil {
			inner, err = r.loginBehind(ctx, head, name)
		}
	}
	if err != nil {
		r.s.Survey.Failed(r.site.Name)
		return err
	}
	h := &siteHost{Host: &host.Host{Name: inner.Name(), Behind: name, Gat: inner}, upkeep: head.upkeep}
	if err := r.prepare(ctx, h); err != nil {
		return err
	}
	if !r.hubOf(head).IsZero() && h.From != "" {
		address, err := r.listenAt(ctx, head, h.From)
		if err != nil {
			r.s.Log.Info("the hub does not listen", "site", r.site.Name, "address", h.From, "error", err)
		} else {
			h.hubs = []string{"tcp:" + address}
			h.token = head.token
			r.noteListening(head, address)
		}
	}
	return r.startPilots(ctx, h, pilots)
}

// loginBehind logs in to a host behind the site's own.
func (r *Site) loginBehind(ctx context.Context, head *siteHost, name string) (*gat.Site, error) {
	inner, err := r.gat.Inner(ctx, name, nil)
	if errors.Is(err, gat.ErrForwarding) {
		dial := host.RelayThrough(r.gat)
		if !r.hubOf(head).IsZero() {
			dial = r.dialThrough(head)
		}
		inner, err = r.gat.Inner(ctx, name, dial)
	}
	return inner, err
}

// prepare registers a new host for the clean-up and equips it.
func (r *Site) prepare(ctx context.Context, h *siteHost) error {
	r.add(h)
	if err := r.equip(ctx, h.Host, r.site.Keep); err != nil {
		r.s.Survey.Failed(r.site.Name)
		return err
	}
	return r.hasPaths(ctx, h.Host)
}

// equip finds scratch space on a host and brings the pilot binary there. With keep the binary
// outlives the session.
func (r *Site) equip(ctx context.Context, h *host.Host, keep bool) error {
	if h.Behind == "" {
		r.state("probing")
	}
	if err := r.lookAt(ctx, h, r.site.Scratch); err != nil {
		return err
	}
	return r.bring(ctx, h, keep)
}

// lookAt probes a host and makes the session's directory there, below scratch if that is set.
func (r *Site) lookAt(ctx context.Context, h *host.Host, scratch string) error {
	h.Scratch = scratch
	seq, err := r.Record(runs.KindDir, h.Behind, runs.What{Path: h.Scratch})
	if err != nil {
		return err
	}
	digests := make(map[string]string)
	if b := r.atHand(ctx, usualPlatform); b != nil {
		digests[usualPlatform] = b.Digest
	}
	if err := r.retry(ctx, h, "the look at "+h.Name, func() error { return h.Look(ctx, r.s.ID, r.patience(), digests) }); err != nil {
		return err
	}
	r.heard()
	if err := r.s.Run.Ledger.Confirm(seq, func(w *runs.What) { w.Path = h.SessionDir(r.s.ID) }); err != nil {
		return err
	}
	r.change(func(c *runs.SiteChanged) { c.Platform = h.Platform })
	return r.permitted(h)
}

// usualPlatform is the one that hosts are taken for before they are looked at.
const usualPlatform = "linux/amd64"

// bring uploads the pilot binary to a host, unless an earlier run has left it there.
func (r *Site) bring(ctx context.Context, h *host.Host, keep bool) error {
	if h.Kept != "" {
		h.Binary = h.Kept
		return nil
	}
	b, err := r.s.Pilots.Find(ctx, h.Platform)
	if err != nil {
		return fmt.Errorf("site %s: %w", h.Name, err)
	}
	if keep && h.Platform != usualPlatform {
		// Whether this one is kept there has not been asked yet.
		if err := h.Look(ctx, r.s.ID, r.patience(), map[string]string{h.Platform: b.Digest}); err != nil {
			return err
		}
		if h.Kept != "" {
			h.Binary = h.Kept
			return nil
		}
	}
	if keep {
		what := runs.What{Path: path.Join(h.Base, "pilot-"+b.Digest), Digest: b.Digest, Keep: true}
		if _, err := r.Record(runs.KindBinary, h.Behind, what); err != nil {
			return err
		}
	}
	if h.Behind == "" {
		r.state("uploading")
	}
	data, err := readBinary(b)
	if err != nil {
		return err
	}
	if h.Behind != "" {
		select {
		case r.uploads <- struct{}{}:
			defer func() { <-r.uploads }()
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return r.retry(ctx, h, "the upload of the pilot to "+h.Name, func() error {
		return h.Put(ctx, r.s.ID, r.patience(), data, keep, func(n int) { r.moved(n, 0) })
	})
}

// atHand returns the pilot binary, or nil if it is still being built.
func (r *Site) atHand(ctx context.Context, platform string) *bundle.Binary {
	ctx, cancel := context.WithTimeout(ctx, 200*time.Millisecond)
	defer cancel()
	b, err := r.s.Pilots.Find(ctx, platform)
	if err != nil {
		return nil
	}
	return b
}

func readBinary(b *bundle.Binary) (host.PilotBinary, error) {
	f, err := b.Open()
	if err != nil {
		return host.PilotBinary{}, err
	}
	defer f.Close()
	raw, err := io.ReadAll(f)
	return host.PilotBinary{Raw: raw, Digest: b.Digest, Gzip: b.Gzip}, err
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
func (r *Site) useTokens(ctx context.Context, h *siteHost) error {
	t := r.pilotToken()
	h.token = &t
	if err := r.admitAnywhere(t); err != nil {
		return err
	}
	return r.s.Agent.Call(ctx, func(now time.Duration, n *core.Node) { n.Admit(now, r.site.Name, []wire.Token{t}) })
}

func (r *Site) pilotToken() wire.Token {
	return newToken(wire.RolePilot, 3*r.site.PilotCount()+maxRestarts)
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
	return r.s.Signer.AddToken(ca.Token{Name: t.Name, Secret: t.Secret, Role: t.Role, Site: r.site.Name, Joins: int(t.Joins)})
}

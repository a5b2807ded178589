package provision

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/backoff"
	"github.com/zorilla-grid/zorilla/launcher/format"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// Times of connections to agents over a login.
const (
	attachTimeout = 30 * time.Second // from a command's start to a link

	// startPatience is for an agent that was just started to answer.
	startPatience = 15 * time.Second

	// returnPatience is for the pilots of a hub that died to find the one in its
	// place: they look for it at least every 10 s.
	returnPatience = 15 * time.Second
)

// redialBackoff paces the attempts to connect to a host again.
var redialBackoff = backoff.Policy{First: 500 * time.Millisecond, Max: 10 * time.Second}

// stayAttached keeps a connection to an agent's socket over the login to its host. It sends
// nil to up when the connection is made, or the error that prevents it.
func (h *siteHost) stayAttached(ctx context.Context, socket string, up chan<- error) {
	r := h.r
	began, wait := time.Now(), redialBackoff.First
	lost := time.Time{} // when the last connection ended
	var last wire.NodeID
	for ctx.Err() == nil {
		again := r.loggedIn()
		closed := make(chan error, 4)
		peer, err := h.attach(ctx, socket, closed)
		if err == nil {
			wait, last = redialBackoff.First, peer.ID
			if socket == r.hubSocket() {
				h.setHub(peer.ID)
				if r.request.PublicPort != 0 {
					r.wg.Go(func() { h.openToAll(ctx) })
				}
			}
			r.change(func(c *record.SiteChanged) {
				if c.State == record.SiteDetached || c.State == record.SiteStarting && socket == r.hubSocket() && c.Submitted == 0 && h.upWithHub {
					c.State, c.Error = record.SiteUp, ""
				}
			})
			r.driver.nudge()
			select {
			case up <- nil:
			default:
			}
			r.wg.Go(func() { h.bypassHub(ctx) })
			if err = r.whileAttached(ctx, peer, closed); ctx.Err() != nil {
				return
			}
			lost = time.Now()
			r.deps.Log.Info("connection lost", "site", r.site.Name, "host", h.Hostname, "error", err)
		} else {
			r.deps.Log.Info("not attached", "site", r.site.Name, "host", h.Hostname, "error", err)
		}
		if r.ending() || ctx.Err() != nil || r.earlier != nil && !r.needed() {
			return
		}
		dead := socket == r.hubSocket() && h.hubEnded.Load() == h.hubStarted.Load()
		if errors.Is(err, errNoAgent) && last.IsZero() && time.Since(began) < startPatience && !dead {
			// The previous agent's socket is still there.
			if !backoff.Sleep(ctx, wait) {
				return
			}
			continue
		}
		if !last.IsZero() && socket == r.hubSocket() {
			r.awayAt.Store(time.Now().Unix())
		}
		tell := func(err error) {
			select {
			case up <- err: // once; later ones find the buffer full or unread
			default:
			}
		}
		if errors.Is(err, errNoAgent) {
			tell(h.agentDied(ctx, socket, last))
			return
		}
		if !last.IsZero() || !broken(h.Host) || time.Since(began) > r.lease() {
			tell(err)
		}
		if !lost.IsZero() {
			if time.Since(lost) > r.lease() {
				r.giveUp(gat.SiteErrorf(r.site.Name, "the connection was lost for longer than the lease of %v: %w", r.lease(), err))
				return
			}
			r.detached(err, lost)
		}
		select {
		case <-time.After(wait):
		case <-again:
			wait = redialBackoff.First
			continue
		case <-ctx.Done():
			return
		}
		wait = redialBackoff.Next(wait)
	}
}

// admitEvery is how often a hub is offered admission again: it takes it in the last
// half of the 24 hours for which it may admit pilots.
const admitEvery = time.Hour

// whileAttached waits for the end of a connection and returns its reason.
// Meanwhile it sees to it that a hub can go on admitting pilots.
func (r *Site) whileAttached(ctx context.Context, peer transport.Peer, closed <-chan error) error {
	offer := time.NewTicker(admitEvery)
	defer offer.Stop()
	for {
		select {
		case err := <-closed:
			return err
		case <-ctx.Done():
			return ctx.Err()
		case <-offer.C:
			if peer.Role != wire.RoleHub {
				continue
			}
			if err := r.deps.Links.OfferAdmission(ctx, peer.ID); err != nil {
				r.deps.Log.Info("hub not admitted again", "site", r.site.Name, "error", err)
			}
		}
	}
}

// errNoAgent matches errors of attach that say that nobody listens on the socket.
var errNoAgent = errors.New("no agent answers")

// attach connects this node to an agent through a bridge that is run over the
// login. Streams that carry much get connections of their own.
func (h *siteHost) attach(ctx context.Context, socket string, closed chan<- error) (transport.Peer, error) {
	tctx, cancel := context.WithTimeout(ctx, attachTimeout)
	defer cancel()
	return h.bridge(ctx, tctx, socket, transport.Options{Admit: true, Path: wire.PathSSH, More: h.dialBulk(socket), OnClose: func(err error) { closed <- err }})
}

// bridge connects this node to an agent's socket by a command that is run over
// the login. tctx bounds the making of the connection, ctx its life.
func (h *siteHost) bridge(ctx, tctx context.Context, socket string, o transport.Options) (transport.Peer, error) {
	r := h.r
	// The command outlives this call: it ends with the connection.
	cctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(tctx, cancel)
	p, err := h.Gat.Run(cctx, gat.Command{Argv: []string{h.Binary, "attach", path.Join(h.SessionDir(r.cfg.Session), socket)}})
	if err != nil {
		cancel()
		return transport.Peer{}, err
	}
	conn := host.NewBridgeConn(p, r.moved)
	onClose := o.OnClose
	o.OnClose = func(err error) {
		cancel()
		if onClose != nil {
			onClose(err)
		}
	}
	peer, err := r.deps.Links.Connect(tctx, conn, transport.Local, o)
	if err != nil {
		if conn.NoAgent() {
			err = errNoAgent
		}
		conn.Close()
		cancel()
		return peer, gat.SiteErrorf(r.site.Name, "attach to %s: %w", socket, err)
	}
	stop()
	return peer, nil
}

// broken reports whether there is no login to a host at present.
func broken(h *host.Host) bool {
	select {
	case <-h.Gat.Broken():
		return true
	default:
		return false
	}
}

// agentDied tells that an agent does not listen any more, and starts a hub again. Its error
// says why there is none.
func (h *siteHost) agentDied(ctx context.Context, socket string, dead wire.NodeID) error {
	r := h.r
	if !dead.IsZero() {
		r.deps.Node.Do(func(now time.Duration, n *core.Node) { n.Gone(now, dead, wire.Reason{Code: wire.ReasonKilled}) })
	}
	if socket != r.hubSocket() {
		return errNoAgent // PilotDown handles the loss
	}
	if err := r.Failure(); gat.ClassOf(err) == gat.Denied {
		return err // another one would be denied too
	}
	r.mu.Lock()
	h.forgive()
	again := h.hubRestarts < maxRestarts
	h.hubRestarts++
	r.mu.Unlock()
	if !again {
		err := gat.SiteErrorf(r.site.Name, "the hub on %s died %d times", h.Hostname, maxRestarts+1)
		r.giveUp(err)
		return err
	}
	r.warn(fmt.Sprintf("the hub on %s is gone; starting another", h.Hostname))
	err := h.revive(ctx, func() error { return h.startHub(ctx, true) })
	if err != nil {
		r.giveUp(err)
		return err
	}
	r.change(func(c *record.SiteChanged) {
		if c.State == record.SiteDetached || c.State == record.SiteProbing || c.State == record.SiteUploading {
			c.State, c.Error = record.SiteUp, ""
		}
	})
	// The pilots behind the hub know the addresses of the dead one.
	for _, address := range h.hubAddresses() {
		if _, err := h.listenAt(ctx, address); err != nil {
			r.warn(fmt.Sprintf("the new hub on %s does not listen where the dead one did: %v", h.Hostname, err))
		}
	}
	r.expect(returnPatience)
	return nil
}

// expect gives the site's pilots that cannot be reached a time to come back.
func (r *Site) expect(within time.Duration) {
	r.deps.Node.Do(func(now time.Duration, n *core.Node) { n.Expect(now, r.site.Name, within) })
}

func (h *siteHost) setHub(id wire.NodeID) {
	h.r.mu.Lock()
	defer h.r.mu.Unlock()
	h.hub = id
}

// hubID returns the hub on the host; another one takes the place of one that died.
func (h *siteHost) hubID() wire.NodeID {
	h.r.mu.Lock()
	defer h.r.mu.Unlock()
	return h.hub
}

// hubLinked returns a host's hub as long as there is a connection to the site. The host may be nil.
func (r *Site) hubLinked(h *siteHost) wire.NodeID {
	r.mu.Lock()
	defer r.mu.Unlock()
	if h == nil || r.status.State == record.SiteDetached {
		return wire.NodeID{}
	}
	return h.hub
}

// noteListening notes addresses at which pilots call the hub on the host.
func (h *siteHost) noteListening(addresses ...string) {
	h.r.mu.Lock()
	defer h.r.mu.Unlock()
	for _, a := range addresses {
		if !slices.Contains(h.listening, a) {
			h.listening = append(h.listening, a)
		}
	}
}

// hubAddresses returns the addresses at which pilots call the hub on the host.
func (h *siteHost) hubAddresses() []string {
	h.r.mu.Lock()
	defer h.r.mu.Unlock()
	return slices.Clone(h.listening)
}

// giveUp gives the site up.
func (r *Site) giveUp(err error) {
	r.update(func() { r.err = err })
	r.change(func(c *record.SiteChanged) { c.State, c.Error = record.SiteFailed, format.OneLine(err) })
	r.driver.giveUp(err)
	r.expect(0)
}

func (r *Site) ending() bool {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.finishing
}

// dialThrough opens connections from the host of a hub.
func (h *siteHost) dialThrough() gat.DialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		return h.r.deps.Hubs.Dial(ctx, h.hubID(), address)
	}
}

// listenAt has a hub listen for the site's pilots.
func (h *siteHost) listenAt(ctx context.Context, address string) (string, error) {
	return h.listenOn(ctx, wire.Listen{Host: address})
}

// listenOn has a hub listen where the site's pilots can reach it, and returns where.
func (h *siteHost) listenOn(ctx context.Context, want wire.Listen) (string, error) {
	address, err := h.r.deps.Hubs.Listen(ctx, h.hubID(), want)
	if err == nil {
		h.r.deps.Run.Operations.Listen(h.r.site.Name, h.Behind, address)
	}
	return address, err
}

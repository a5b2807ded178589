package provision

import (
	"context"
	"errors"
	"fmt"
	"net"
	"slices"
	"syscall"
	"time"

	"github.com/zorilla-grid/zorilla/gat"
	"github.com/zorilla-grid/zorilla/gat/x/errno"
	"github.com/zorilla-grid/zorilla/gat/x/hint"
	"github.com/zorilla-grid/zorilla/launcher/provision/host"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// rejoinTimeout is how long the pilots of a dead hub have to connect to its replacement. They try at least
// every 10 s.
const rejoinTimeout = 15 * time.Second

// startHub starts the host's hub and maintains a connection to it. If wait is set, it returns when the hub
// has joined.
func (h *siteHost) startHub(ctx context.Context, wait bool) error {
	s := h.site
	var err error
	if s.earlier != nil && !h.triedOldHub.Swap(true) {
		err = h.adoptHub()
	} else {
		err = h.newHub(ctx)
	}
	if err != nil {
		return err
	}

	up := make(chan error, 1)
	s.wg.Go(func() { h.maintainConnection(h.life(), h.hubSocket(), up) })
	if !wait {
		return nil
	}

	select {
	case err := <-up:
		return err
	case <-ctx.Done():
		return ctx.Err()
	}
}

func (h *siteHost) newHub(ctx context.Context) error {
	s := h.site
	t := newToken(wire.RoleHub, maxRestarts+1)
	if err := s.tokens.atLauncher(t); err != nil {
		return err
	}

	rec := s.cfg.bootRecord(&s.request, wire.RoleHub)
	rec.Socket, rec.Publish = h.hubSocket(), h.publish
	p, err := h.startAgent(ctx, record.KindHub, rec, t)
	if err != nil {
		return err
	}

	s.wg.Go(func() { h.watchHub(h.life(), p) })
	return nil
}

// adoptHub prepares the connection to the hub that a previous launcher of the session started. If that hub
// is dead, it is later replaced like any other dead hub.
func (h *siteHost) adoptHub() (err error) {
	s := h.site
	h.addHubAddresses(s.earlier.Addresses...)
	for _, t := range s.earlier.HubTokens {
		err = errors.Join(err, s.tokens.atLauncher(t))
	}
	return err
}

// watchHub reports a hub that exits before the session ends.
func (h *siteHost) watchHub(ctx context.Context, p agentProcess) {
	s := h.site
	status, ok := h.awaitExit(ctx, p)
	if !ok || s.ending() {
		return
	}
	h.hubEnded.Store(int32(p.number))
	output := h.lastOutput(ctx, p)
	if err := host.Denied(s.Name(), h.Hostname, output.Reason, status.Exit); err != nil {
		s.giveUp(err)
	} else if output.Text != "" {
		s.status.warn(fmt.Sprintf("the hub on %s exited: %s", h.Hostname, output.Text))
	}
}

// replaceHub starts a hub to replace one that has died. If it cannot, the site fails.
func (h *siteHost) replaceHub(ctx context.Context) error {
	s := h.site
	if err := s.Failure(); gat.ClassOf(err) == gat.Denied {
		return err // the host denied the hub, and would deny a replacement too
	}

	s.mu.Lock()
	losses := h.recentLosses()
	losses.hubs++
	tooMany := losses.hubs > maxRestarts
	s.mu.Unlock()
	if tooMany {
		err := gat.SiteErrorf(s.Name(), "the hub on %s died %d times", h.Hostname, maxRestarts+1)
		s.giveUp(err)
		return err
	}

	s.status.warn(fmt.Sprintf("the hub on %s is gone; starting another", h.Hostname))
	if err := h.restartAgent(ctx, func() error { return h.startHub(ctx, true) }); err != nil {
		s.giveUp(err)
		return err
	}

	s.status.change(func(c *record.SiteChanged) {
		if c.State == record.SiteDetached || c.State == record.SiteProbing || c.State == record.SiteUploading {
			c.State = record.SiteUp
			c.SetFailures(nil)
		}
	})

	// Make the new hub listen on the addresses of the dead one, because the pilots know no others.
	s.mu.Lock()
	addresses := slices.Clone(h.hubAddresses)
	s.mu.Unlock()
	for _, address := range addresses {
		if _, err := h.listen(ctx, wire.Listen{Host: address}); err != nil {
			s.status.warn(fmt.Sprintf("the new hub on %s cannot listen on the address of the previous hub: %v", h.Hostname, err))
		}
	}

	s.expectPilots(rejoinTimeout)
	return nil
}

func (h *siteHost) setHub(id wire.NodeID) {
	s := h.site
	s.mu.Lock()
	defer s.mu.Unlock()
	h.hub = id
}

// hubID returns the host's current hub, or zero.
func (h *siteHost) hubID() wire.NodeID {
	s := h.site
	s.mu.Lock()
	defer s.mu.Unlock()
	return h.hub
}

// addHubAddresses records addresses at which pilots connect to the hub, so that a replacement listens
// there too.
func (h *siteHost) addHubAddresses(addresses ...string) {
	s := h.site
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, a := range addresses {
		if !slices.Contains(h.hubAddresses, a) {
			h.hubAddresses = append(h.hubAddresses, a)
		}
	}
}

// listen asks the hub to listen for pilots, and returns the address.
func (h *siteHost) listen(ctx context.Context, want wire.Listen) (string, error) {
	s, deps := h.site, h.site.deps
	address, err := deps.Hubs.Listen(ctx, h.hubID(), want)
	if err == nil {
		deps.Run.Operations.Listen(s.Name(), h.Behind, address)
	}
	return address, err
}

// dialThroughHub opens a connection from the hub's host. It is a [gat.DialFunc].
func (h *siteHost) dialThroughHub(ctx context.Context, _, address string) (net.Conn, error) {
	deps := h.site.deps
	return deps.Hubs.Dial(ctx, h.hubID(), address)
}

// listenPublicly makes the hub listen for pilots of all sites. It warns if the launcher cannot
// reach that port.
func (h *siteHost) listenPublicly(ctx context.Context) {
	s := h.site
	port, address := s.request.PublicPort, s.config.Public
	_, err := h.listen(ctx, wire.Listen{Public: port})
	if err != nil {
		s.publicPort.Store(portFailed)
		err = fmt.Errorf("the hub on %s cannot listen on port %d for other sites: %w", h.Hostname, port, err)
		err = hint.Errorf(err, "choose another port with --set %s.public=HOST:PORT", s.Name())
	} else if address != "" { // test the public port; a cloud site has no configured address, and the session opens its firewall itself
		s.publicPort.Store(portOpen)
		err = host.DialPublic(ctx, s.deps.Login.Dial, address)
		if errno.Is(err, syscall.ECONNREFUSED) {
			err = fmt.Errorf("%s refuses connections, although the hub on %s listens on port %d: a firewall rejects them, or the name belongs to another host", address, h.Hostname, port)
		}
	}

	if err != nil && ctx.Err() == nil && !s.ending() {
		s.status.warnOf(s.request.Located(err))
	}
}

package session

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/backoff"
	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/gat/x/timing"
	"github.com/zorilla-grid/zorilla/launcher/provision"
	"github.com/zorilla-grid/zorilla/launcher/sites"
	"github.com/zorilla-grid/zorilla/launcher/software"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// Bounds on waiting for a hub.
const (
	hubTimeout  = 10 * time.Minute // timeout for a hub's answer; long, because a login may wait for the user
	callTimeout = 10 * time.Second
	retryEvery  = 50 * time.Millisecond
)

// Hubs gives access to the hubs of a session. See [Session.Hubs].
type Hubs struct {
	agent   *agent.Agent
	sites   []*sites.Site
	failure func(site string) error // returns why the hub of a site will not come up, or nil
}

// Await waits until the hub of a site is up, and returns its ID.
func (h Hubs) Await(ctx context.Context, site string) (hub wire.NodeID, err error) {
	for range hubTimeout / retryEvery { // count the polls, because this machine may sleep
		var known []wire.Peer
		if err := errors.Join(h.failure(site), h.agent.Call(ctx, func(_ mono.Instant, n *core.Node) { known = n.Peers() })); err != nil {
			return hub, err
		}
		for _, p := range known {
			if p.Role == wire.RoleHub && p.Site == site {
				return p.ID, nil
			}
		}

		if !backoff.Sleep(ctx, retryEvery) {
			return hub, ctx.Err()
		}
	}
	return hub, errors.New("timed out waiting for the site's hub to start")
}

// Download downloads url and returns the path of the local file. If this machine cannot reach the server,
// Download tries through each site's hub in turn. A hub only relays the connection: TLS and the hash check
// happen on this machine. The begin function is called with the name of each site that is tried, and with
// "" for this machine.
func (h Hubs) Download(ctx context.Context, url, sha256 string, begin func(site string)) (string, error) {
	file, failed := software.Download(ctx, "", url, sha256, nil, func() { begin("") })
	if !errors.Is(failed, software.ErrUnreachable) {
		return file, failed
	}

	for _, s := range h.sites {
		if provision.CheckStorage(h.sites, s.Name) != nil || ctx.Err() != nil {
			continue
		}
		hub, err := h.Await(ctx, s.Name)
		if err == nil {
			file, err = software.Download(ctx, "", url, sha256, h.dialFrom(hub), func() { begin(s.Name) })
		}
		if err == nil {
			return file, nil
		}
		failed = fmt.Errorf("%w; from site %s: %w", failed, s.Name, err)
	}
	return "", failed
}

func (h Hubs) dialFrom(hub wire.NodeID) software.Dial {
	return func(ctx context.Context, _, address string) (net.Conn, error) {
		ctx, cancel := timing.WithTimeout(ctx, callTimeout)
		defer cancel()
		return provision.HubClient{Endpoint: h.agent}.Dial(ctx, hub, address)
	}
}

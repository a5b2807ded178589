package transport

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/transport/throttle"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// Reasons why a node does not forward a stream.
var (
	errBadSource = errors.New("the stream's source is missing or is the relay itself")
	errHopLimit  = errors.New("the stream has reached its hop limit")
	errRouteLoop = errors.New("the stream's route has a loop")
	errNoRelay   = errors.New("this node relays for no other node")
	errNoSigner  = errors.New("this hub cannot admit nodes and has no route to the launcher")
)

// closeDelay is how long the multiplexer may take to close after its underlying connection broke.
const closeDelay = 100 * time.Millisecond

// A relay forwards the streams of other nodes. It is safe for concurrent use.
type relay struct {
	self     *credentials
	router   *router
	throttle *throttle.Throttle // may be nil
	improve  func(wire.NodeID)  // requests a direct connection to a node; see [Endpoint.Improve]
}

// forward forwards a stream towards its destination.
func (r *relay) forward(ctx context.Context, from *carrier, in pipe, o *wire.Open) error {
	to, out, err := r.openNextHop(ctx, from, o)
	if err != nil {
		return err
	}
	defer r.router.resetWithTransit(o, from, to, in, out)()

	_ = in.SetDeadline(time.Time{})
	r.splice(ctx, in, out, isBulk(o.Stream))
	return nil
}

// openNextHop opens the next hop of a stream. If the chosen neighbour turns out to be gone, it tries another
// route.
func (r *relay) openNextHop(ctx context.Context, from *carrier, o *wire.Open) (*carrier, pipe, error) {
	for {
		to, next, err := r.router.next(o, from.currentPeer().ID)
		if err != nil {
			return nil, nil, err
		}
		if o.Stream == wire.StreamSwarm {
			if err := r.refuseDetour(next, from.currentPeer(), to.currentPeer()); err != nil {
				return nil, nil, err
			}
		}
		out, err := to.forward(ctx, next)
		if err == nil || !to.closesSoon(ctx) {
			if err != nil {
				err = fmt.Errorf("forward a stream to %s: %w", to.currentPeer().ID.Short(), err)
			}
			return to, out, err
		}
	}
}

// refuseDetour rejects a stream of peer-to-peer file distribution that would pass through the launcher or
// a third site, because that distribution exists to spare their bandwidth. A hub that rejects a stream
// tries to get a direct path for the next one.
func (r *relay) refuseDetour(o *wire.Open, from, via Peer) error {
	self, _ := r.self.get()
	switch {
	case self.Role == wire.RoleLauncher && from.Path == wire.PathLocal: // a pilot on the user's machine has no other route
		return nil
	case self.Role == wire.RoleLauncher: // the launcher carries no such stream, so refuse it below
	case via.ID == o.Dst || slices.Contains(o.Hubs, via.ID):
		return nil
	case len(o.Hubs) > 0:
		r.improve(o.Hubs[0])
	case via.Role == wire.RoleLauncher:
		r.improve(o.Dst)
	default:
		return nil
	}

	return errors.New("the two sites have no direct connection, and files are not relayed through the launcher or a third site")
}

// closesSoon reports whether the connection c has closed after an operation on it failed. It waits up to
// closeDelay, which is enough if the connection is broken. A closed connection is no longer chosen for
// routes.
func (c *carrier) closesSoon(ctx context.Context) bool {
	timer := time.NewTimer(closeDelay)
	defer timer.Stop()
	select {
	case <-c.mux.Session.CloseChan():
		return true
	case <-ctx.Done():
	case <-timer.C:
	}
	return false
}

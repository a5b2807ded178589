package transport

import (
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"slices"
	"sync"
	"time"

	"github.com/zorilla-grid/zorilla/overlay/ca"
	"github.com/zorilla-grid/zorilla/overlay/transport/mux"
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

// SetDefaultRoute sets the node through which streams go if they have no other route. The zero ID means
// none.
func (e *Endpoint) SetDefaultRoute(via wire.NodeID) {
	e.mu.Lock()
	defer e.mu.Unlock()

	if !via.IsZero() && via != e.fallback {
		e.avoidLocked(e.fallback)
	}
	e.fallback = via
}

// closeDelay is how long the multiplexer may take to close after its underlying connection broke.
const closeDelay = 100 * time.Millisecond

// relay forwards a stream towards its destination.
func (e *Endpoint) relay(ctx context.Context, from *carrier, in pipe, o *wire.Open) error {
	to, out, err := e.openNextHop(ctx, from, o)
	if err != nil {
		return err
	}
	defer e.resetWithTransit(o, from, to, in, out)()

	_ = in.SetDeadline(time.Time{})
	e.splice(ctx, in, out, isBulk(o.Stream))
	return nil
}

// openNextHop opens the next hop of a stream. If the chosen neighbour turns out to be gone, it tries another
// route.
func (e *Endpoint) openNextHop(ctx context.Context, from *carrier, o *wire.Open) (*carrier, pipe, error) {
	for {
		to, next, err := e.next(o, from.currentPeer().ID)
		if err != nil {
			return nil, nil, err
		}
		if o.Stream == wire.StreamSwarm {
			if err := e.refuseDetour(next, from.currentPeer(), to.currentPeer()); err != nil {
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
func (e *Endpoint) refuseDetour(o *wire.Open, from, via Peer) error {
	self, _ := e.self()
	switch {
	case self.Role == wire.RoleLauncher && from.Path == wire.PathLocal: // a pilot on the user's machine has no other route
		return nil
	case self.Role == wire.RoleLauncher:
	case via.ID == o.Dst || slices.Contains(o.Hubs, via.ID):
		return nil
	case len(o.Hubs) > 0:
		e.Improve(o.Hubs[0])
	case via.Role == wire.RoleLauncher:
		e.Improve(o.Dst)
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

// next returns the connection on which a neighbour's stream continues, and the first frame to send there.
// A hub of the destination that has no connection to it removes itself from the stream's list of hubs, so
// that each is tried once. Only the first hub fills in that list if the opener left it empty.
func (e *Endpoint) next(o *wire.Open, from wire.NodeID) (*carrier, *wire.Open, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.identity == nil {
		return nil, nil, ErrNotAdmitted
	}
	self := e.identity.ID
	switch {
	case o.Src.IsZero() || o.Src == self:
		// The next node would mistake the stream for one that this node has opened.
		return nil, nil, errBadSource
	case o.Hops == 0:
		return nil, nil, errHopLimit
	case slices.Contains(o.Route, self) || slices.Contains(o.Route, from):
		return nil, nil, errRouteLoop
	}
	hubs := o.Hubs
	if len(hubs) == 0 && o.Hops == wire.MaxHops {
		hubs = e.hubTable.get(o.Dst)
	}
	if slices.Contains(hubs, self) {
		hubs = slices.DeleteFunc(slices.Clone(hubs), func(id wire.NodeID) bool { return id == self })
	}
	w, ok := e.nextHopLocked(search{dst: o.Dst, kind: o.Stream, previous: from, src: o.Src, hubs: hubs, route: o.Route, hops: int(o.Hops) - 1})
	if !ok {
		return nil, nil, fmt.Errorf("%w from %s to %s", ErrNoRoute, self.Short(), o.Dst.Short())
	}
	next := *o
	next.Hops--
	next.Hubs, next.Route = w.hubs, w.route
	return w.carrier, &next, nil
}

// pipeJoin forwards a request to join the session towards a node that can issue certificates. It copies
// opaque bytes in both directions, within the limits of one join.
func (e *Endpoint) pipeJoin(ctx context.Context, in net.Conn, previous wire.NodeID, hops uint8, answer func(error)) error {
	select {
	case e.joins <- struct{}{}:
		defer func() { <-e.joins }()
	default:
		err := fmt.Errorf("%w: too many concurrent requests to join the session (limit %d)", ErrRefused, ca.MaxJoins)
		answer(err)
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, ca.JoinTimeout)
	defer cancel()
	out, err := e.offerJoin(ctx, previous, hops)
	answer(err)
	if err != nil {
		return err
	}
	defer out.Close()
	defer in.Close()
	defer context.AfterFunc(ctx, func() { in.Close(); out.Reset() })()
	limited := ca.LimitJoin(in)
	var wg sync.WaitGroup
	wg.Go(func() {
		_, _ = io.Copy(onlyWriter{out}, onlyReader{limited})
		_ = out.Close()
	})
	_, err = io.Copy(onlyWriter{limited}, onlyReader{out})
	in.Close()
	wg.Wait()
	return err
}

// offerJoin opens a stream for a request to join the session. The stream goes to the launcher if there is
// a direct connection to it, and over the default route otherwise.
func (e *Endpoint) offerJoin(ctx context.Context, previous wire.NodeID, hops uint8) (*mux.Stream, error) {
	by, o := e.nextHopToSigner(previous, hops)
	if by == nil {
		return nil, fmt.Errorf("%w: %w", ErrRefused, errNoSigner)
	}
	out, err := by.mux.OpenStream()
	if err != nil {
		return nil, err
	}
	defer context.AfterFunc(ctx, out.Reset)()
	if err := offerStream(out, o); err != nil {
		out.Reset()
		return nil, err
	}
	return out, nil
}

// nextHopToSigner returns the connection on which a request to join the session continues, and the first
// frame to send there. A neighbour serves or forwards the request itself. If the default route's node is
// farther away, the request is routed to it like any other stream.
func (e *Endpoint) nextHopToSigner(previous wire.NodeID, hops uint8) (*carrier, *wire.Open) {
	if hops == 0 {
		return nil, nil
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	o := &wire.Open{Stream: wire.StreamJoin, Hops: hops - 1}
	for id, n := range e.nodes {
		if c := n.carrier(false); c != nil && c.peer.Role == wire.RoleLauncher && id != previous {
			return c, o
		}
	}
	w, ok := e.nextHopLocked(search{dst: e.fallback, kind: wire.StreamJoin, previous: previous, hubs: e.hubTable.get(e.fallback), hops: int(hops) - 1})
	if !ok {
		return nil, nil
	}
	if len(w.route) > 0 || len(w.hubs) > 0 && w.carrier.peer.ID != e.fallback {
		o.Dst, o.Src, o.Hubs, o.Route = e.fallback, e.identity.ID, w.hubs, w.route
	}
	return w.carrier, o
}

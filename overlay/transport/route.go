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

// SetDefaultRoute says by which node all streams without another way go; the
// zero identity means none.
func (e *Endpoint) SetDefaultRoute(via wire.NodeID) {
	e.mu.Lock()
	defer e.mu.Unlock()
	e.fallback = via
}

// endsWithin is how long a carrier takes to end after its connection broke.
const endsWithin = 100 * time.Millisecond

// relay passes a stream on towards its destination.
func (e *Endpoint) relay(ctx context.Context, from *carrier, in pipe, o *wire.Open) error {
	out, err := e.passOn(ctx, from, o)
	if err != nil {
		return err
	}
	_ = in.SetDeadline(time.Time{})
	e.splice(ctx, in, out, isBulk(o.Stream))
	return nil
}

// passOn opens the next leg of a stream. A neighbour that turns out to be gone
// is no reason to refuse: there may be another way.
func (e *Endpoint) passOn(ctx context.Context, from *carrier, o *wire.Open) (pipe, error) {
	for {
		to, next, err := e.next(o, from.known().ID)
		if err != nil {
			return nil, err
		}
		if o.Stream == wire.StreamSwarm {
			if err := e.refuseDetour(next, from.known(), to.known()); err != nil {
				return nil, err
			}
		}
		out, err := to.pass(ctx, next)
		if err == nil || !to.ending(ctx) {
			if err != nil {
				err = fmt.Errorf("pass a stream on to %s: %w", to.known().ID.Short(), err)
			}
			return out, err
		}
	}
}

// refuseDetour keeps a swarm stream off the lines of home and of third sites, which a swarm is there to spare. A
// hub that refuses tries to get a direct way for the next time.
func (e *Endpoint) refuseDetour(o *wire.Open, from, via Peer) error {
	self, _ := e.self()
	switch {
	case self.Role == wire.RoleLauncher && from.Path == wire.PathLocal: // a pilot at home has no other way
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
	return errors.New("the two sites do not reach each other, and files do not go through home or a third site")
}

// ending reports whether a carrier on which something has failed has ended, as
// it does within a moment when its connection is broken. It is no way then.
func (c *carrier) ending(ctx context.Context) bool {
	moment := time.NewTimer(endsWithin)
	defer moment.Stop()
	select {
	case <-c.mux.Session.CloseChan():
		return true
	case <-ctx.Done():
	case <-moment.C:
	}
	return false
}

// next returns by which carrier a stream from a neighbour goes on, and its
// first frame there. A hub of the destination which has no carrier to it takes
// itself off the list, so that a stream tries each once. Only the first hub
// adds what the opener did not know.
func (e *Endpoint) next(o *wire.Open, from wire.NodeID) (*carrier, *wire.Open, error) {
	e.mu.Lock()
	defer e.mu.Unlock()
	if e.identity == nil {
		return nil, nil, ErrNotAdmitted
	}
	self := e.identity.ID
	switch {
	case o.Src.IsZero() || o.Src == self:
		// The next node would take the stream for this node's own.
		return nil, nil, errors.New("a stream of nobody cannot be passed on")
	case o.Hops == 0:
		return nil, nil, errors.New("too many hubs")
	case slices.Contains(o.Route, self) || slices.Contains(o.Route, from):
		return nil, nil, errors.New("the route leads back")
	}
	hubs := o.Hubs
	if len(hubs) == 0 && o.Hops == wire.MaxHops {
		hubs = e.hubTable.get(o.Dst)
	}
	if slices.Contains(hubs, self) {
		hubs = slices.DeleteFunc(slices.Clone(hubs), func(id wire.NodeID) bool { return id == self })
	}
	w, ok := e.wayLocked(search{dst: o.Dst, kind: o.Stream, not: from, src: o.Src, hubs: hubs, route: o.Route, hops: int(o.Hops) - 1})
	if !ok {
		return nil, nil, fmt.Errorf("%w from %s to %s", ErrNoRoute, self.Short(), o.Dst.Short())
	}
	next := *o
	next.Hops--
	next.Hubs, next.Route = w.hubs, w.route
	return w.by, &next, nil
}

// pipeJoin passes a join on to a node nearer to the signer, opaque bytes in
// both directions, within the limits of one join.
func (e *Endpoint) pipeJoin(ctx context.Context, in net.Conn, not wire.NodeID, hops uint8, answer func(error)) error {
	select {
	case e.joins <- struct{}{}:
		defer func() { <-e.joins }()
	default:
		err := fmt.Errorf("%w: %d joins at once", ErrRefused, ca.MaxJoins)
		answer(err)
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, ca.JoinTimeout)
	defer cancel()
	out, err := e.offerJoin(ctx, not, hops)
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

// offerJoin opens a join stream to the launcher, if there is a carrier to it,
// or by the default route.
func (e *Endpoint) offerJoin(ctx context.Context, not wire.NodeID, hops uint8) (*mux.Stream, error) {
	by, o := e.signerward(not, hops)
	if by == nil {
		return nil, fmt.Errorf("%w: this hub cannot admit and nobody who can is in reach", ErrRefused)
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

// signerward returns by which carrier a join goes on and its first frame there.
// A neighbour serves it or passes it on itself; to a default route that is
// farther away the join goes as any stream does.
func (e *Endpoint) signerward(not wire.NodeID, hops uint8) (*carrier, *wire.Open) {
	if hops == 0 {
		return nil, nil
	}
	e.mu.Lock()
	defer e.mu.Unlock()
	o := &wire.Open{Stream: wire.StreamJoin, Hops: hops - 1}
	for id, n := range e.nodes {
		if c := n.carrier(false); c != nil && c.peer.Role == wire.RoleLauncher && id != not {
			return c, o
		}
	}
	w, ok := e.wayLocked(search{dst: e.fallback, kind: wire.StreamJoin, not: not, hubs: e.hubTable.get(e.fallback), hops: int(hops) - 1})
	if !ok {
		return nil, nil
	}
	if len(w.route) > 0 || len(w.hubs) > 0 && w.by.peer.ID != e.fallback {
		o.Dst, o.Src, o.Hubs, o.Route = e.fallback, e.identity.ID, w.hubs, w.route
	}
	return w.by, o
}

package transport

import (
	"context"

	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// A transit is a period in which streams between other nodes may run through a neighbouring launcher.
//
// The connections of a suspended launcher stall for a long time before they are closed. If the node has
// another way to leave its site, it ends the transit as soon as routes avoid the launcher. That resets the
// streams of the transit, and their owners reopen them on the new routes.
type transit struct {
	ctx context.Context
	end context.CancelFunc
}

func newTransit(ctx context.Context) transit {
	ctx, cancel := context.WithCancel(ctx)
	return transit{ctx, cancel}
}

// isTransit reports whether a stream that passes the neighbour via on its way to or from the node far belongs to
// the transit. Its owner must be able to reopen it without loss.
func isTransit(kind wire.StreamKind, via Peer, far wire.NodeID) bool {
	reopens := kind == wire.StreamLink || kind == wire.StreamRoster || kind == wire.StreamNetwork
	return reopens && via.Role == wire.RoleLauncher && via.ID != far
}

// transitContext returns the context of the current transit.
func (r *router) transitContext() context.Context {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.transit.ctx
}

// avoidLocked ends the transit if the node id, which routes no longer use, is a neighbouring launcher. It reports
// whether it did.
func (r *router) avoidLocked(id wire.NodeID) bool {
	c := r.carriers.pick(id, false)
	if c == nil || c.currentPeer().Role != wire.RoleLauncher {
		return false
	}

	r.transit.end()
	r.transit = newTransit(r.ctx)
	return true
}

// resetWithTransit arranges for a relayed stream to be reset when the transit ends, if it belongs to it. Only
// the side away from the launcher is reset, which cannot block; the relay then resets the other. The returned
// function cancels the arrangement.
func (r *router) resetWithTransit(o *wire.Open, from, to *carrier, in, out pipe) (stop func() bool) {
	switch {
	case isTransit(o.Stream, to.currentPeer(), o.Dst):
		return context.AfterFunc(r.transitContext(), in.Reset)
	case isTransit(o.Stream, from.currentPeer(), o.Src):
		return context.AfterFunc(r.transitContext(), out.Reset)
	}
	return func() bool { return false }
}

package transport

import (
	"context"
	"time"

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
func (e *Endpoint) transitContext() context.Context {
	e.mu.Lock()
	defer e.mu.Unlock()
	return e.transit.ctx
}

// avoidLocked ends the transit if the node id, which routes no longer use, is a neighbouring launcher.
func (e *Endpoint) avoidLocked(id wire.NodeID) {
	c := e.neighbourLocked(id, search{})
	if c == nil || c.peer.Role != wire.RoleLauncher {
		return
	}

	e.transit.end()
	e.transit = newTransit(e.ctx)
	for _, n := range e.nodes {
		for _, l := range n.links {
			if l.inTransit {
				_ = l.raw.SetReadDeadline(time.Now()) // a reset could block on the stalled connection
			}
		}
	}
}

// resetWithTransit arranges for a relayed stream to be reset when the transit ends, if it belongs to it. Only
// the side away from the launcher is reset, which cannot block; the relay then resets the other. The returned
// function cancels the arrangement.
func (e *Endpoint) resetWithTransit(o *wire.Open, from, to *carrier, in, out pipe) (stop func() bool) {
	switch {
	case isTransit(o.Stream, to.currentPeer(), o.Dst):
		return context.AfterFunc(e.transitContext(), in.Reset)
	case isTransit(o.Stream, from.currentPeer(), o.Src):
		return context.AfterFunc(e.transitContext(), out.Reset)
	}
	return func() bool { return false }
}

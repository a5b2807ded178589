package daemon

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
)

// guestStreams are the kinds of streams that a guest serves. Each gives access only to the session's own workers and
// files. A guest does not send its log, and holds no results.
var guestStreams = []wire.StreamKind{
	wire.StreamFetch,
	wire.StreamSwarm,
	wire.StreamPlatform,
	wire.StreamAccess,
	wire.StreamNetwork,
	wire.StreamTail,
	wire.StreamReplica,
	wire.StreamVersions,
}

// restrictGuest changes the configuration of a guest's endpoint, so that no peer can use the guest's network or store
// files on it. The guest then connects only to the hubs of its boot record.
func (n *node) restrictGuest(cfg *transport.Config) {
	cfg.Network = nil
	cfg.NoRelay = true
	n.agent.Rosters().Private = true
	n.replicas.Handle(cfg.Handlers, n.answerAsGuest)
	maps.DeleteFunc(cfg.Handlers, func(kind wire.StreamKind, _ transport.Handler) bool { return !slices.Contains(guestStreams, kind) })
}

var errGuestHoldsNothing = errors.New("a guest holds no checkpoints of other nodes")

// answerAsGuest answers the orders that drop the checkpoints of a guest's own workers, and refuses all others.
func (n *node) answerAsGuest(ctx context.Context, from transport.Peer, m wire.Message) (wire.VersionReply, error) {
	order, ok := m.(*wire.Replicate)
	if !ok || order.Depot != nil {
		return wire.VersionReply{}, errGuestHoldsNothing
	}
	return n.replicas.HandleRequest(ctx, from, m)
}

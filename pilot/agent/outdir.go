package agent

import (
	"context"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/staging"
)

// serveReader lets the hub that writes a job's output directory fetch the results that this node has.
func (a *Agent) serveReader(ctx context.Context, from transport.Peer, m *wire.AllowReader) *wire.Accepted {
	allowed := false
	if a.Call(ctx, func(_ mono.Instant, n *core.Node) { allowed = n.AllowReader(from.ID, m) }) != nil || !allowed {
		return nil
	}
	return new(wire.Accepted)
}

// HubsOf returns the hubs that are known to relay to a node.
func (a *Agent) HubsOf(id wire.NodeID) []wire.NodeID { return a.ep.HubsOf(id) }

// ResultsFrom returns a request, without a set, for the results of a job that a node holds. That may be this node.
// Otherwise it first tries to connect to the holder and its hubs, so that the files do not pass through the launcher.
func (a *Agent) ResultsFrom(ctx context.Context, job wire.JobID, holder wire.NodeID, hubs []wire.NodeID) staging.Request {
	if holder == a.ep.ID() {
		request := staging.LocalRequest(ctx, a.library.Lookup)
		request.Job = job
		return request
	}

	if len(hubs) > 0 && hubs[0] != a.ep.ID() {
		a.ep.SetHubs(holder, hubs)
		a.ep.Approach(ctx, hubs[0], directWait)
	}
	a.ep.Approach(ctx, holder, directWait)
	return staging.Request{
		Job:     job,
		Holders: []wire.NodeID{holder},
		Log:     a.log,
		Open: func(ctx context.Context, holder wire.NodeID) (staging.Stream, error) {
			return a.OpenStream(ctx, holder, wire.StreamFetch)
		},
	}
}

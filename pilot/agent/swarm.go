package agent

import (
	"context"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/staging"
	"github.com/zorilla-grid/zorilla/staging/swarm"
)

// directWait is how long a pilot dials a neighbour at its site without an answer, before it goes through the
// hub on the head node.
const directWait = time.Second

// Swarms returns the agent's state in peer-to-peer file distribution. A swarm is a group of nodes that
// exchange the chunks of one file set.
func (a *Agent) Swarms() *swarm.Node { return a.swarms }

// Offer serves a file set to the pilots of a job that the agent manages. Each pilot downloads the files
// from this node, or exchanges chunks with other pilots in a swarm.
func (a *Agent) Offer(job wire.JobID, set *staging.Set) {
	a.library.Add(job, set)
	a.swarms.Offer(job, set)
}

// JoinSwarm is [swarm.Node.Join] over the agent's network.
func (a *Agent) JoinSwarm(ctx context.Context, c swarm.Config) *swarm.Member {
	c.Log = a.log

	c.Hub = func(ctx context.Context) wire.NodeID {
		var hub wire.NodeID
		if a.Call(ctx, func(_ mono.Instant, n *core.Node) { hub = n.Hub() }) != nil {
			return wire.NodeID{}
		}
		return hub
	}

	c.Open = func(ctx context.Context, to wire.Neighbour) (staging.Stream, error) {
		if !to.Hub.IsZero() {
			a.ep.SetHubs(to.ID, []wire.NodeID{to.Hub})
		}
		if to.ID != c.Origin && to.Site == c.Site {
			a.ep.Approach(ctx, to.ID, directWait)
		}
		s, err := a.ep.OpenStream(ctx, to.ID, wire.StreamSwarm)
		// Prepare a direct connection for the retry: the sites' hubs may not reach each other.
		if err != nil && to.ID != c.Origin {
			a.ep.Approach(ctx, to.ID, 0)
		}
		return s, err
	}
	return a.swarms.Join(ctx, c)
}

// ServeSwarm answers the requests for files on a stream that begins with a [wire.SwarmJoin].
func (a *Agent) ServeSwarm(ctx context.Context, s *transport.Stream) {
	from := s.Peer()
	granted := func(job wire.JobID) bool {
		shared := false
		return a.Call(ctx, func(_ mono.Instant, n *core.Node) { shared = n.MayRead(job, from.ID) }) == nil && shared
	}
	if err := a.swarms.Serve(ctx, s, swarm.Peer{ID: from.ID, Site: from.Site}, granted); err != nil && ctx.Err() == nil {
		a.log.Debug("cannot serve a swarm", "peer", from.ID.Short(), "error", err)
	}
}

// AskSiteFile asks a hub about an input that is stored at its site.
func (a *Agent) AskSiteFile(ctx context.Context, hub wire.NodeID, m *wire.SiteFileWanted) (*wire.SiteFile, error) {
	return transport.Call[wire.SiteFile](ctx, a.ep, hub, wire.StreamSiteFile, m)
}

// OpenExport opens a stream to download the copy of an input that a hub serves. The launcher relays the stream only if
// detour is set.
func (a *Agent) OpenExport(ctx context.Context, hub wire.NodeID, f *wire.SiteFile, detour bool) (staging.Stream, error) {
	kind := wire.StreamSwarm
	if detour {
		kind = wire.StreamSiteCopy
	}
	s, err := transport.Send(ctx, a.ep, hub, kind, &wire.SwarmJoin{Job: f.Key, Root: f.Root, Fetch: true})
	if err != nil {
		a.ep.Approach(ctx, hub, 0)
		return nil, err
	}
	return s, nil
}

package runner

import (
	"context"
	"errors"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/launcher/results"
	"github.com/zorilla-grid/zorilla/launcher/session"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/staging"
)

// holders gives access to the pilots and hubs that store a job's results until they are downloaded. It
// implements [results.Holders].
type holders struct {
	*agent.Agent
	session *session.Session
}

func (h holders) OpenFetch(ctx context.Context, node wire.NodeID) (staging.Stream, error) {
	return h.OpenStream(ctx, node, wire.StreamFetch)
}

func (h holders) ExpectResults() { h.session.ExpectResults() }

func (h holders) Locate(ctx context.Context, node wire.NodeID) (results.Location, error) {
	var peer wire.Peer
	var silent bool
	if err := h.Call(ctx, func(_ mono.Instant, n *core.Node) {
		peer = n.Describe(node)
		silent = n.IsSilent(node)
	}); err != nil {
		return results.Location{}, err
	}

	if wire.IsGuest(peer.Site) {
		return results.Location{}, errors.New("a guest stores no results after the run")
	}
	site := h.session.Site(peer.Site)
	if site == nil {
		return results.Location{}, results.ErrNodeGone
	}

	heldOn, heldIn := site.HeldAt(peer)
	traits := site.Traits()
	servesQueue := peer.Role == wire.RoleHub && traits.Scheduler != ""
	return results.Location{
		Role:   peer.Role,
		Site:   site.Request().Site,
		Silent: silent,
		Local:  !traits.Remote,
		InJob:  peer.Job != "" || servesQueue,
		Dir:    site.LocalDir(),
		HeldOn: heldOn,
		HeldIn: heldIn,

		HasHosts:    !traits.LoginRunsPilots,
		HubInstance: site.HubInstance(),
		HubDeadline: site.Deadline(),
	}, nil
}

var _ results.Holders = holders{}

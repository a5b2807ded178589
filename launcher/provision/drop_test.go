package provision_test

import (
	"context"
	"io"
	"testing"
	"time"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/launcher/record"
	"github.com/zorilla-grid/zorilla/overlay/transport"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/core"
)

// idleNode is like [node], but answers each call as a launcher without peers or jobs.
type idleNode struct{ node }

func (idleNode) Call(_ context.Context, f func(mono.Instant, *core.Node)) error {
	var cfg core.Config
	cfg.ID = wire.NodeID{1}
	cfg.Role = wire.RoleLauncher
	now := mono.At(time.Second)
	f(now, core.New(cfg, now))
	return nil
}

// hubLinks is like [links], but reports each agent as a hub.
type hubLinks struct{ links }

func (l hubLinks) Connect(ctx context.Context, conn io.ReadWriteCloser, kind transport.CarrierKind, o transport.Options) (transport.Peer, error) {
	peer, err := l.links.Connect(ctx, conn, kind, o)
	peer.Role = wire.RoleHub
	return peer, err
}

// A dropped site is not cleaned up while its hub has the only copy of a checkpoint.
func TestDroppedSiteKeepsNeededHub(t *testing.T) {
	inWorld(t, func(t *testing.T, w *world) {
		site, _ := w.hostSite("lab")
		w.node = idleNode{}
		w.links = hubLinks{}
		w.needsHubs = true
		w.start(site)
		pass(time.Second)

		w.p.Drop("lab")
		pass(5 * time.Minute)
		if w.last(wire.RoleHub).ctx.Err() != nil {
			t.Fatal("the hub has ended while it was needed")
		}

		w.locked(func() { w.needsHubs = false })
		pass(time.Minute)
		w.want("lab", record.SiteClean, 0)
		w.endClean()
	})
}

package results

import (
	"context"
	"sync"
	"testing"

	"github.com/zorilla-grid/zorilla/gat/x/mono"
	"github.com/zorilla-grid/zorilla/overlay/hostile"
	"github.com/zorilla-grid/zorilla/overlay/wire"
	"github.com/zorilla-grid/zorilla/pilot/agent"
	"github.com/zorilla-grid/zorilla/pilot/core"
	"github.com/zorilla-grid/zorilla/pilot/host/system"
)

func TestHostileHubOfSiteDir(t *testing.T) {
	peer := hostile.NewPeer(t)
	a := agent.New(system.Real{}, nil, nil)
	ctx, cancel := context.WithCancel(t.Context())
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() { a.Run(ctx, peer.Victim, agent.Member(system.Real{}, peer.Identity)) })
	if err := a.Call(ctx, func(mono.Instant, *core.Node) {}); err != nil { // the agent runs
		t.Fatal(err)
	}

	d := NewSiteDir(SiteConfig{Job: wire.JobID{1}, Agent: a})
	defer d.Close()
	peer.Refuses(t, func() error {
		_, err := d.send(ctx, peer.ID, &wire.OutRequest{End: &wire.EndOut{Key: wire.JobID{2}}})
		return err
	})
}

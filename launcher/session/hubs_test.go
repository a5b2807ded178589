package session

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

func TestHostileHub(t *testing.T) {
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
	e := &export{agent: a, hub: peer.ID, request: *hostile.Message[*wire.Export](t)}
	peer.Refuses(t, func() error {
		_, err := e.ask(ctx)
		return err
	}, wire.KindExported)
}
